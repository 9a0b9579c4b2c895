//! Tests which entries a feed sends next, after requests, pieces and answers.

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

fn feed_of(append: AppendEntries) -> Feed {
    Feed::new(TO, append, Growth::new(append.last, 0))
}

/// A feed that has sent two pieces: up to 20 and up to 30.
fn under_way() -> Feed {
    let mut feed = feed_of(request(10, 100));
    feed.on_sent(position(20));
    feed.on_sent(position(30));
    feed
}

fn next_of(feed: &Feed) -> Option<(u64, u64)> {
    let next = feed.next()?;
    Some((next.previous.index.number(), next.last.number()))
}

#[test]
fn what_is_under_way_is_not_sent_again() {
    let mut feed = under_way();
    assert!(feed.concerns(&request(20, 110)));
    feed.ask(request(20, 110));
    assert_eq!(next_of(&feed), Some((30, 110)));
    feed.ask(request(30, 120));
    assert_eq!(next_of(&feed), Some((30, 120)));
    assert!(
        !feed.concerns(&request(30, 120)),
        "the feed has nothing to add"
    );
}

#[test]
fn a_follower_that_does_not_get_along_is_sent_everything_again() {
    let mut feed = under_way();
    feed.ask(request(20, 110));
    feed.ask(request(20, 110));
    assert_eq!(next_of(&feed), Some((20, 110)));
    feed.ask(request(5, 110));
    assert_eq!(next_of(&feed), Some((5, 110)));
}

/// The answer arrived late, after the feed had started over.
#[test]
fn what_was_answered_is_not_sent_again() {
    let mut feed = under_way();
    feed.ask(request(10, 100));
    assert_eq!(next_of(&feed), Some((10, 100)));
    feed.ask(request(30, 110));
    assert_eq!(next_of(&feed), Some((30, 110)));
}

/// The sizes are known, so each request begins where the previous one ended.
#[test]
fn requests_in_a_row_are_fed_as_one() {
    let sized = |previous, last| AppendEntries {
        may_shorten: false,
        ..request(previous, last)
    };
    let mut feed = feed_of(sized(10, 40));
    feed.is_waiting = true;
    assert!(feed.concerns(&sized(40, 70)));
    feed.ask(sized(40, 70));
    assert_eq!(next_of(&feed), None, "one read at a time");
    feed.is_waiting = false;
    assert_eq!(next_of(&feed), Some((10, 70)));
}

/// When many groups write, a piece contains only a few entries of each. The core counts the entries that it requested,
/// and requests no more until the last piece is acknowledged.
#[test]
fn what_the_core_counts_is_sent_in_however_many_pieces() {
    let counted = AppendEntries {
        may_shorten: false,
        ..request(0, 1_000)
    };
    let mut feed = feed_of(counted);
    for last in 1..1_000 {
        feed.on_sent(position(last));
        assert_eq!(next_of(&feed), Some((last, 1_000)));
    }
}

#[test]
fn a_feed_waits_when_enough_is_under_way() {
    let mut feed = feed_of(request(0, 1_000));
    let pieces = FEED_PIECES_MAX as u64;
    (1..=pieces).for_each(|last| feed.on_sent(position(last)));
    assert_eq!(next_of(&feed), None);
    feed.ask(request(2, 1_000));
    assert_eq!(next_of(&feed), Some((pieces, 1_000)));
    feed.on_sent(position(pieces + 1));
    feed.on_sent(position(pieces + 2));
    assert_eq!(next_of(&feed), None);
}
