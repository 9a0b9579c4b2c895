//! Tests which entries a catch-up sends next, after requests, pieces and answers.

use super::*;
use margay_raft::Round;
use margay_types::Term;

const TO: ReplicaNumber = ReplicaNumber::new(2);

fn position(index: u64) -> Position {
    Position {
        term: Term::new(1),
        index: Index::new(index),
    }
}

/// A request for the entries after `previous`, up to `last`.
fn request(previous: u64, last: u64) -> AppendEntries {
    AppendEntries {
        term: Term::new(1),
        previous: position(previous),
        last: Index::new(last),
        may_shorten: true,
        commit_index: Index::ZERO,
        stable_index: Index::ZERO,
        round: Round(1),
    }
}

fn feed_of(append: AppendEntries) -> CatchUp {
    CatchUp::new(TO, append, LogGrowth::new(append.last, 0))
}

/// A catch-up that has sent two pieces: up to 20 and up to 30.
fn in_flight() -> CatchUp {
    let mut catch_up = feed_of(request(10, 100));
    catch_up.on_sent(position(20));
    catch_up.on_sent(position(30));
    catch_up
}

fn next_of(catch_up: &CatchUp) -> Option<(u64, u64)> {
    let next = catch_up.sendable_range()?;
    Some((next.previous.index.number(), next.last.number()))
}

#[test]
fn what_is_under_way_is_not_sent_again() {
    let mut catch_up = in_flight();
    assert!(catch_up.must_handle(&request(20, 110)));
    catch_up.on_request(request(20, 110));
    assert_eq!(next_of(&catch_up), Some((30, 110)));
    catch_up.on_request(request(30, 120));
    assert_eq!(next_of(&catch_up), Some((30, 120)));
    assert!(
        !catch_up.must_handle(&request(30, 120)),
        "the catch-up has nothing to add"
    );
}

#[test]
fn a_follower_that_does_not_get_along_is_sent_everything_again() {
    let mut catch_up = in_flight();
    catch_up.on_request(request(20, 110));
    catch_up.on_request(request(20, 110));
    assert_eq!(next_of(&catch_up), Some((20, 110)));
    catch_up.on_request(request(5, 110));
    assert_eq!(next_of(&catch_up), Some((5, 110)));
}

/// The answer arrived late, after the catch-up had started over.
#[test]
fn what_was_answered_is_not_sent_again() {
    let mut catch_up = in_flight();
    catch_up.on_request(request(10, 100));
    assert_eq!(next_of(&catch_up), Some((10, 100)));
    catch_up.on_request(request(30, 110));
    assert_eq!(next_of(&catch_up), Some((30, 110)));
}

/// The sizes are known, so each request begins where the previous one ended.
#[test]
fn requests_in_a_row_are_fed_as_one() {
    let sized = |previous, last| AppendEntries {
        may_shorten: false,
        ..request(previous, last)
    };
    let mut catch_up = feed_of(sized(10, 40));
    catch_up.is_waiting = true;
    assert!(catch_up.must_handle(&sized(40, 70)));
    catch_up.on_request(sized(40, 70));
    assert_eq!(next_of(&catch_up), None, "one read at a time");
    catch_up.is_waiting = false;
    assert_eq!(next_of(&catch_up), Some((10, 70)));
}

/// When many groups write, a piece contains only a few entries of each. The core counts the entries that it requested,
/// and requests no more until the last piece is acknowledged.
#[test]
fn what_the_core_counts_is_sent_in_however_many_pieces() {
    let counted = AppendEntries {
        may_shorten: false,
        ..request(0, 1_000)
    };
    let mut catch_up = feed_of(counted);
    for last in 1..1_000 {
        catch_up.on_sent(position(last));
        assert_eq!(next_of(&catch_up), Some((last, 1_000)));
    }
}

#[test]
fn a_catch_up_waits_when_enough_is_under_way() {
    let mut catch_up = feed_of(request(0, 1_000));
    let pieces = CATCH_UP_PIECES_MAX as u64;
    (1..=pieces).for_each(|last| catch_up.on_sent(position(last)));
    assert_eq!(next_of(&catch_up), None);
    catch_up.on_request(request(2, 1_000));
    assert_eq!(next_of(&catch_up), Some((pieces, 1_000)));
    catch_up.on_sent(position(pieces + 1));
    catch_up.on_sent(position(pieces + 2));
    assert_eq!(next_of(&catch_up), None);
}
