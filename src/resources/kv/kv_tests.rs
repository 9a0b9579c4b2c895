//! Tests the limits, leases and history of a `kv` store.

use super::history::GRACE;
use super::query_answers::UNDONE_CHANGES_MAX;
use super::*;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use margay_machine::testing::Host;
use margay_machine::{Command, Decode, Encode, Rules, SessionId};

const SECOND: Duration = Duration::from_secs(1);
pub(super) const ALL: Keys<'static> = Keys::From(b"");

pub(super) fn encoded(value: &impl Encode) -> Vec<u8> {
    let mut bytes = Vec::new();
    value.encode(&mut bytes);
    bytes
}

pub(super) fn put<'a>(key: &'a [u8], value: Option<&'a [u8]>, lease: Option<i64>) -> Txn<'a> {
    Step::Put(Put { key, value, lease }).into()
}

pub(super) fn branch(compares: Vec<Compare<'_>>, then_steps: u32, else_steps: u32) -> Txn<'_> {
    Step::If {
        compares,
        then_steps,
        else_steps,
    }
    .into()
}

/// A store with one session.
pub(super) struct Store {
    pub(super) host: Host<Kv>,
    pub(super) session: SessionId,
}

impl Store {
    pub(super) fn new() -> Self {
        Self::limited(Limits::default().bytes_max, 0)
    }

    pub(super) fn limited(bytes_max: u64, history_bytes_max: u64) -> Self {
        Self::with(Limits {
            bytes_max,
            history_bytes_max,
            ..Limits::default()
        })
    }

    fn with(limits: Limits) -> Self {
        let mut host = Host::with_options(&encoded(&limits));
        Self {
            session: host.open(),
            host,
        }
    }

    pub(super) fn call<C: Command<Kv>>(&mut self, command: &C) -> C::Output {
        self.host.call(self.session, command)
    }

    pub(super) fn put(&mut self, key: &[u8], value: &[u8]) -> u64 {
        self.call(&Txn::put(key, value)).unwrap().revision
    }

    /// Puts the keys `0..count`, with empty values, and attaches them to `lease`.
    fn fill(&mut self, count: usize, lease: i64) {
        let keys: Vec<_> = (0..count).map(usize::to_be_bytes).collect();
        for keys in keys.chunks(STEPS_MAX) {
            let puts = keys.iter().map(|key| put(key, Some(b""), Some(lease)));
            self.call(&puts.fold(Txn::default(), Txn::and)).unwrap();
        }
    }

    pub(super) fn grant(&mut self, id: i64, ttl_seconds: u64) -> Lease {
        self.call(&Grant { id, ttl_seconds }).unwrap()
    }

    pub(super) fn status(&self) -> Standing {
        self.host.query(self.session, &Status, |it| it)
    }

    /// Reads the first page of all keys, and returns its values concatenated.
    fn values(&self, at: At) -> Result<Vec<u8>, Refused> {
        self.host.query(
            self.session,
            &Range {
                at,
                ..Range::new(ALL)
            },
            |page| {
                Ok(page?
                    .pairs
                    .iter()
                    .flat_map(|it| it.value)
                    .copied()
                    .collect())
            },
        )
    }
}

pub(super) const fn absent(key: &[u8], position: Position) -> Pair<'_> {
    Pair {
        key,
        position,
        created: 0,
        version: 0,
        lease: 0,
        value: b"",
        value_bytes: 0,
    }
}

#[test]
fn each_limit_of_a_transaction_refuses_it_whole() {
    let mut store = Store::new();
    store.grant(1, 60);
    store.fill(KEYS_AT_ONCE_MAX, 1);
    let (key, before) = ([b'k'; KEY_BYTES_MAX + 1], store.status());
    let reads = Txn {
        steps: vec![Step::Read(0); STEPS_MAX],
    };
    let of_none = Compare::new(Keys::One(b"none"), Field::Version(0), Relation::Equal);
    for txn in [
        Txn::put(&key, b""),
        reads.clone(),
        put(b"one more", Some(b""), Some(1)),
        branch(vec![of_none], 0, 0).and(Txn::delete(ALL)),
        branch(
            vec![of_none, Compare::new(ALL, Field::Lease(1), Relation::Equal)],
            0,
            0,
        ),
    ] {
        assert_eq!(
            store.call(&Txn::put(b"first", b"").and(txn)),
            Err(Refused::TooLarge)
        );
        assert_eq!(store.status(), before);
    }
    assert_eq!(store.call(&reads).unwrap().steps.len(), STEPS_MAX);
    assert_eq!(
        store.call(&Txn::delete(ALL)).unwrap().changes as usize,
        KEYS_AT_ONCE_MAX
    );
    store.put(&key[1..], b"");
}

#[test]
fn a_renewal_moves_the_end_of_a_lease() {
    let mut store = Store::new();
    assert_eq!(
        store.call(&Grant::new(TTL_SECONDS_MAX + 1)),
        Err(Refused::TtlTooLong)
    );
    let long = store.grant(0, TTL_SECONDS_MAX).id;
    assert!(long > 0);
    store.grant(-1, 5);
    store.host.pass(SECOND * 4);
    assert_eq!(store.call(&Renew(vec![-1, 7])).unwrap().ttl_seconds, [5, 0]);
    store.host.pass(SECOND * 4);
    assert_eq!(
        store.call(&Renew(vec![-1; RENEWALS_MAX + 1])),
        Err(Refused::TooLarge)
    );
    assert_eq!(store.call(&Remaining(-1)).remaining_seconds, Some(1));
    store.host.pass(SECOND);
    assert_eq!(
        store
            .host
            .query(store.session, &Leases(i64::MIN), |ids| ids),
        [long]
    );
    assert_eq!(store.call(&Remaining(-1)).remaining_seconds, None);
    let largest = store.call(&Renew(vec![long; RENEWALS_MAX])).unwrap();
    assert_eq!(largest.ttl_seconds, [TTL_SECONDS_MAX; RENEWALS_MAX]);
    store
        .host
        .pass(Duration::from_nanos(margay_machine::TIMER_NS_MAX));
    assert_eq!(store.status().leases, 0);
}

#[test]
fn a_lease_ends_in_one_revision_in_the_order_of_its_keys() {
    let mut store = Store::new();
    assert_eq!(store.grant(1, 0).ttl_seconds, TTL_SECONDS_MIN);
    for key in [b"c", b"a", b"d", b"b"] {
        store.call(&put(key, Some(key), Some(1))).unwrap();
    }
    let revision = store.put(b"d", b"free");
    store.host.query(store.session, &Attached(1, b"b"), |keys| {
        assert_eq!(keys, [b"b", b"c"])
    });
    store.host.pass(SECOND);
    assert_eq!(store.status().keys, 4);
    store.host.pass(SECOND);
    let deletions = [(b"a", 0), (b"b", 1), (b"c", 2)]
        .map(|(key, at)| absent(key, Position::new(revision + 1, at)));
    store.host.query(
        store.session,
        &Changes::new(ALL, Position::after(revision)),
        |page| {
            assert!(page.unwrap().changes.iter().map(|it| it.pair).eq(deletions));
        },
    );
}

#[test]
fn more_leases_end_together_than_one_call_of_the_timer_takes() {
    let mut store = Store::new();
    store.grant(1, 2);
    store.grant(2, 2);
    store.fill(KEYS_AT_ONCE_MAX / 8, 1);
    store.host.pass(SECOND * 2);
    assert_eq!(store.status().leases, 1);
    store.host.pass(SECOND);
    assert_eq!(store.status().leases, 0);
}

#[test]
fn a_large_transaction_comes_in_two_pieces() {
    let mut store = Store::new();
    let value: Vec<u8> = (0..=250).collect::<Vec<u8>>().repeat(5_000);
    let bytes = encoded(&Txn::put(b"k", &value));
    let (first, rest) = bytes.split_at(700_000);
    let replaced = store.call(&Stage(first)).unwrap();
    store.call(&Stage(first)).unwrap();
    assert_eq!(store.call(&Staged(replaced, rest)), Err(Refused::NotStaged));
    let ticket = store.call(&Stage(first)).unwrap();
    assert_eq!(store.call(&Staged(ticket, rest)).unwrap().revision, 2);
    assert_eq!(store.call(&Staged(ticket, rest)), Err(Refused::NotStaged));

    let mut read = store.values(At::Now).unwrap();
    assert_eq!(read.len(), 128 << 10);
    for _ in 0..3 {
        let query = Value {
            key: b"k",
            position: Position::new(2, 0),
            offset: read.len() as u64,
        };
        store.host.query(store.session, &query, |piece| {
            read.extend_from_slice(piece.unwrap())
        });
    }
    assert!(read == value);

    let others = [(); STAGED_MAX].map(|()| store.host.open());
    for other in others {
        store.host.call(other, &Stage(b"")).unwrap();
    }
    assert_eq!(store.call(&Stage(b"")), Err(Refused::NotStaged));
    store.host.close(others[0]);
    store.call(&Stage(b"")).unwrap();
}

#[test]
fn one_page_counts_all_keys_unless_its_state_is_long_past() {
    let mut store = Store::new();
    store.fill(5_000, 0);
    let mut query = Range::new(ALL);
    (query.at, query.pairs_max) = (At::Revision(store.status().revision), 10);
    let counted = |store: &Store| {
        store.host.query(store.session, &query, |page| {
            page.map(|it| (it.pairs.len(), it.count, it.next.is_some()))
                .unwrap()
        })
    };
    assert_eq!(counted(&store), (10, 5_000, false));
    store.call(&Txn::delete(ALL)).unwrap();
    store.put(b"new", b"");
    assert_eq!(counted(&store), (10, 5_000, false));
    (0..UNDONE_CHANGES_MAX / 5_000).for_each(|_| store.fill(5_000, 0));
    assert_eq!(counted(&store), (10, 2_048, true));
}

#[test]
fn pages_of_a_pinned_state_add_up_to_it() {
    let mut store = Store::new();
    store.fill(2_100, 0);
    for key in b'a'..=b'f' {
        store.put(&[key], &vec![key; 120 << 10]);
    }
    let (mut at, mut next, mut counts) = (At::Now, Some(Vec::new()), Vec::new());
    while let Some(from) = next.take() {
        store.host.query(
            store.session,
            &Range {
                at,
                from: &from,
                ..Range::new(ALL)
            },
            |page| {
                let page = page.unwrap();
                counts.push(page.pairs.len());
                (at, next) = (At::Before(page.before), page.next.map(<[u8]>::to_vec));
            },
        );
        store.call(&Txn::delete(ALL)).unwrap();
    }
    assert_eq!(counts, [2_048, 52 + 5, 1]);

    let (mut from, mut counts) = (Position::default(), Vec::new());
    while from.revision <= store.status().revision {
        store
            .host
            .query(store.session, &Changes::new(ALL, from), |page| {
                let page = page.unwrap();
                counts.push(page.changes.len());
                from = page.next;
            });
    }
    assert_eq!(counts, [2_048, 52 + 5, 2_048, 59]);

    let revision = store.put(b"last", b"");
    store.call(&Compact(revision)).unwrap();
    store.host.pass(GRACE + SECOND);
    assert_eq!(
        store.status().history_bytes,
        0,
        "the timer goes on until all is reclaimed"
    );
}

#[test]
fn each_compaction_leaves_reads_under_way_a_whole_grace() {
    let mut store = Store::new();
    let [first, second, third] = [b"1", b"2", b"3"].map(|value| store.put(b"k", value));
    let replaced_by =
        |store: &Store, revision| store.values(At::Before(Position::new(revision, 0)));
    store.call(&Compact(second)).unwrap();
    assert_eq!(
        store.values(At::Revision(first)),
        Err(Refused::Compacted(second))
    );
    store.host.pass(GRACE - SECOND);
    assert_eq!(replaced_by(&store, first).unwrap(), b"");
    store.call(&Compact(third)).unwrap();
    store.host.pass(GRACE - SECOND);
    assert_eq!(replaced_by(&store, first), Err(Refused::Compacted(third)));
    assert_eq!(replaced_by(&store, second).unwrap(), b"1");
    store.host.pass(GRACE);
    assert_eq!(replaced_by(&store, second), Err(Refused::Compacted(third)));
    assert_eq!(replaced_by(&store, third).unwrap(), b"2");
}

#[test]
fn a_store_that_nobody_compacts_does_it_by_itself() {
    let mut store = Store::limited(100_000, 0);
    for _ in 0..1_000 {
        store.put(b"leader", &[0; 250]);
        store.host.pass(SECOND);
    }
    let status = store.status();
    assert!(status.history_bytes < 35_000, "{status:?}");
    assert!(status.revision - status.compacted > 20, "{status:?}");
}

#[test]
fn a_full_store_refuses_puts_and_grants_only() {
    let mut store = Store::limited(1_500, u64::MAX);
    store.grant(1, 60);
    store.put(b"a", &[0; 800]);
    store.put(b"b", b"");
    assert_eq!(store.call(&Txn::put(b"c", b"")), Err(Refused::Full));
    assert_eq!(store.call(&Grant::new(60)), Err(Refused::Full));
    let txn = Txn::when(vec![], Txn::delete(Keys::One(b"b")), Txn::put(b"c", b""));
    let revision = store.call(&txn).unwrap().revision;
    assert!(store.status().bytes > 1_500);
    assert_eq!(store.call(&Renew(vec![1])).unwrap().ttl_seconds, [60]);
    assert_eq!(store.call(&Revoke(1)), Ok(revision));
    assert_eq!(store.call(&Compact(revision)), Ok(revision));
}

#[test]
fn a_store_that_is_full_of_history_gives_it_up_at_once() {
    let mut store = Store::limited(100_000, 0);
    for key in 0_u8.. {
        if store.call(&Txn::put(&[key], &[0; 300])).is_err() {
            break;
        }
    }
    store.call(&Txn::delete(ALL)).unwrap();
    assert_eq!(store.call(&Txn::put(b"a", b"")), Err(Refused::Full));
    store.host.pass(GRACE + SECOND);
    store.host.pass(GRACE + SECOND);
    store.put(b"a", b"");
}

/// A store normally compacts when its history exceeds a quarter of its size limit. This store would be full before
/// that.
#[test]
fn a_nearly_full_store_compacts_before_it_refuses() {
    let mut store = Store::limited(1_000_000, 0);
    store.put(b"large", &vec![0; 850_000]);
    for _ in 0..2_000 {
        store.put(b"leader", &[0; 250]);
        store.host.pass(SECOND);
    }
}

#[test]
fn a_store_frees_its_history_before_it_deletes_more_while_memory_is_tight() {
    let mut store = Store::new();
    let waits = |store: &Store, is_tight| {
        let shortage = margay_machine::Shortage::new(0).with_tight_memory(is_tight);
        margay_machine::Apply::needs_room(store.host.machine(), &Txn::delete(ALL), shortage)
    };
    store.fill(5_000, 0);
    assert!(!waits(&store, true));
    let revision = store.call(&Txn::delete(ALL)).unwrap().revision;
    assert!(waits(&store, true) && !waits(&store, false));
    store.call(&Compact(revision)).unwrap();
    store.host.pass(GRACE + SECOND);
    assert!(!waits(&store, true));
}

/// Freeing the deleted values must not wait for a later revision. Full nodes refuse puts, so there may be none.
#[test]
fn a_compaction_frees_a_large_deletion_of_its_own_revision() {
    let mut store = Store::new();
    for key in 0..20_u8 {
        store.put(&[key], &vec![0; 900_000]);
    }
    let state_bytes = |store: &Store| {
        margay_machine::Machine::fullness(store.host.machine())
            .unwrap()
            .state_bytes
    };
    for (keys, left) in [(Keys::Between(&[0], &[10]), 10), (ALL, 0)] {
        let revision = store.call(&Txn::delete(keys)).unwrap().revision;
        store.call(&Compact(revision)).unwrap();
        store.host.pass(GRACE + SECOND);
        assert_eq!(
            store.values(At::Revision(revision)).map(|it| it.is_empty()),
            Ok(left == 0)
        );
        assert_eq!(
            store.values(At::Before(Position::new(revision, 0))),
            Err(Refused::Compacted(revision + 1))
        );
        assert_eq!(store.host.machine().state.versions.past_bytes(), 0);
        assert_eq!(state_bytes(&store) / 900_000, left);
    }
    store.put(b"a", b"");
}

#[test]
fn a_limit_can_fall_below_what_is_in_use_and_rise_again() {
    let mut store = Store::new();
    let limits = |bytes_max| Limits {
        bytes_max,
        ..Limits::default()
    };
    store.put(b"a", &[0; 2_000]);
    store.host.alter(&limits(1_000)).unwrap();
    assert_eq!(store.call(&Txn::put(b"b", b"")), Err(Refused::Full));
    assert_eq!(store.status().keys, 1);
    store.host.alter(&limits(10_000)).unwrap();
    store.put(b"b", b"");
    assert!(
        store
            .host
            .alter(&Limits {
                first_revision: 9,
                ..limits(10_000)
            })
            .is_err()
    );
}

/// Compaction cannot go beyond the deletion, which is the last revision. If the deleted value still counted towards the
/// limit, the store would stay full for ever: no put would fit, and no key is left to delete.
#[test]
fn a_full_store_has_room_again_when_its_last_revision_deleted_everything() {
    for history_bytes_max in [0, u64::MAX] {
        let mut store = Store::limited(1_500, history_bytes_max);
        store.put(b"a", &[0; 1_200]);
        store.call(&Txn::delete(ALL)).unwrap();
        store.host.pass(GRACE * 2);
        store.put(b"a", b"");
        store.put(b"b", b"");
    }
}

#[test]
fn a_put_keeps_nothing_of_a_key_that_its_transaction_has_deleted() {
    let mut store = Store::new();
    store.grant(1, 60);
    store.call(&put(b"k", Some(b"old"), Some(1))).unwrap();
    let before = store.status();
    for keeping in [
        put(b"k", None, Some(1)),
        put(b"k", Some(b"new"), None),
        put(b"k", None, None),
    ] {
        assert_eq!(
            store.call(&Txn::delete(ALL).and(keeping)),
            Err(Refused::NoKey)
        );
        assert_eq!(store.status(), before);
    }
    let txn = Txn::delete(ALL)
        .and(Txn::put(b"k", b"new"))
        .and(put(b"k", None, None));
    assert_eq!(store.call(&txn).unwrap().changes, 3);
    store.call(&Revoke(1)).unwrap();
    assert_eq!(store.values(At::Now).unwrap(), b"new");
}

#[test]
fn a_kept_value_needs_room_though_the_same_transaction_has_put_it() {
    let mut store = Store::limited(3_000, 0);
    store.put(b"k", b"");
    let txn = Txn::put(b"k", &[0; 1_500]).and(put(b"k", None, None));
    assert_eq!(store.call(&txn), Err(Refused::Full));
}

#[test]
fn branches_of_wrong_lengths_end_with_the_transaction() {
    let mut store = Store::new();
    let never = || vec![Compare::new(ALL, Field::Version(0), Relation::Less)];
    for (head, steps) in [
        (branch(vec![], u32::MAX, u32::MAX), &[1, 1, 1][..]),
        (branch(vec![], 1, u32::MAX), &[1, 1]),
        (branch(never(), u32::MAX, u32::MAX), &[0]),
        (branch(never(), 1, u32::MAX), &[0, 1]),
        (branch(vec![], 1, 1).and(branch(never(), 9, 0)), &[1, 0]),
        (branch(vec![], 1, 9).and(branch(vec![], 1, 0)), &[1, 1, 1]),
    ] {
        let txn = head.and(Txn::put(b"a", b"")).and(Txn::put(b"b", b""));
        assert_eq!(store.call(&txn).unwrap().steps, steps, "{txn:?}");
    }
}

#[test]
fn a_listener_hears_of_each_revision_and_of_nothing_else() {
    let mut store = Store::new();
    let listener = store.host.open();
    assert_eq!(store.host.call(listener, &Listen(true)), 1);
    store.grant(1, 2);
    store.call(&Txn::delete(ALL)).unwrap();
    store.call(&put(b"k", Some(b""), Some(1))).unwrap();
    store.host.pass(SECOND * 2);
    assert_eq!(store.host.call(listener, &Listen(false)), 3);
    store.put(b"k", b"");
    assert_eq!(store.host.events(listener), [Moved(2), Moved(3)]);
    assert!(store.host.events(store.session).is_empty());
}

#[test]
fn a_recovery_moves_the_revision_above_all_lost_ones_and_compacts_it() {
    let mut store = Store::new();
    store.put(b"k", b"1");
    let seen = store.put(b"k", b"2");
    store.call(&Compact(seen - 1)).unwrap();
    let id = store.status().id;
    store.host.recover();
    store.session = store.host.open();
    let (status, revision) = (store.status(), 10_000_000_000_000);
    assert_eq!(
        (status.id, status.revision, status.compacted),
        (id, revision, revision)
    );
    assert_eq!(store.values(At::Revision(revision)).unwrap(), b"2");
    store.host.pass(SECOND);
    assert_eq!(store.status().history_bytes, 0);
    store.host.pass(GRACE);
    assert_eq!(
        store.values(At::Before(Position::after(seen))),
        Err(Refused::Compacted(revision))
    );
    assert_eq!(store.put(b"k", b"3"), revision + 1);
}

#[test]
fn a_store_that_was_saved_before_its_first_entry_is_moved_above_all_the_same() {
    let mut store = Store::new();
    store.host = Host::new();
    store.host.recover();
    store.session = store.host.open();
    assert_eq!(store.status().compacted, 10_000_000_000_000);
}

#[test]
fn a_store_can_begin_above_the_revisions_of_another() {
    let from = |first_revision| Limits {
        first_revision,
        ..Limits::default()
    };
    for wrong in [0, FIRST_REVISION_MAX + 1] {
        assert!(Limits::decode(&encoded(&from(wrong))).is_err());
    }
    let mut store = Store::with(from(FIRST_REVISION_MAX));
    assert_eq!(store.put(b"k", b"1"), FIRST_REVISION_MAX + 1);
    assert_eq!(
        store.values(At::Revision(7)),
        Err(Refused::Compacted(FIRST_REVISION_MAX))
    );
    store.host.recover();
    store.session = store.host.open();
    assert_eq!(
        store.put(b"k", b"2"),
        FIRST_REVISION_MAX + 10_000_000_000_000
    );
}

#[test]
fn the_changes_of_quiet_keys_are_found_without_reading_those_of_all_others() {
    let mut store = Store::new();
    let mut written = Vec::new();
    for txn in [
        Txn::put(b"qb", b"long"),
        Txn::put(b"qa", b"long"),
        Txn::delete(Keys::One(b"qb")),
    ] {
        store.fill(5_000, 0);
        written.push(store.call(&txn).unwrap().revision);
    }
    store.fill(5_000, 0);
    let last = store.status().revision;
    let read = |keys| {
        let mut query = Changes::new(keys, Position::default());
        query.value_bytes_max = 1;
        let (mut found, mut pages) = (Vec::new(), 0);
        while query.from.revision <= last {
            pages += 1;
            query.from = store.host.query(store.session, &query, |page| {
                let page = page.unwrap();
                assert!(page.changes.iter().all(|it| it.pair.value.len() <= 1));
                found.extend(page.changes.iter().map(|it| it.pair.position.revision));
                page.next
            });
        }
        (found, pages)
    };
    assert_eq!(read(Keys::Prefix(b"q")), (written, 1));
    assert_eq!(read(Keys::One(b"never")), (vec![], 1));
    assert_eq!(read(ALL).0.len(), 20_003);
}

#[test]
fn what_began_in_a_group_without_timers_ends_all_the_same() {
    let mut store = Store::new();
    store.host = Host::new();
    store.host.set_rules(Rules::FIRST);
    store.session = store.host.open();
    store.grant(1, 2);
    store.grant(2, 60);
    let revision = [b"1", b"2", b"3"].map(|value| store.put(b"k", value))[2];
    store.host.pass(SECOND * 2);
    store.call(&Compact(revision)).unwrap();
    assert_eq!(store.status().leases, 1);
    store.host.set_rules(Rules::NEWEST);
    store.host.open();
    store.host.pass(SECOND * 60);
    assert_eq!(
        (store.status().leases, store.status().history_bytes),
        (0, 0)
    );
}
