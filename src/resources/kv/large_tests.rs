//! Tests the large operations that version 3 of the `kv` machine allows, such as deleting any number of keys. The
//! machine does such work in *slices*, between which it can pause and be called again.

use super::history::GRACE;
use super::kv_tests::{ALL, Store, encoded, put};
use super::transaction::SLICE_KEYS;
use super::*;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use margay_machine::testing::Host;

/// A number of keys that exceeds the limit of a plain `Txn`, and is an exact multiple of the keys in a slice.
const MANY: usize = KEYS_AT_ONCE_MAX + SLICE_KEYS;

impl Store {
    fn wide(&mut self, txn: Txn<'_>) -> Result<Committed, Refused> {
        self.call(&As(Caller::Anonymous, Transaction::from(txn)))
    }

    /// Uploads a transaction in pieces, and runs it. Returns its output, completed with the results of all steps.
    fn upload(&mut self, txn: Txn<'_>) -> Result<Committed, Refused> {
        let mut ticket = 0;
        for piece in encoded(&Transaction::from(txn)).chunks(100_000) {
            ticket = self.call(&Upload(ticket, piece))?;
        }
        let mut output = self.call(&As(Caller::Anonymous, Uploaded(ticket, true)))?;
        self.host.rebuild();
        while let Ok(later @ [_, ..]) = self
            .host
            .query(
                self.session,
                &LaterSteps(ticket, output.steps.len() as u64),
                |it| it,
            )
            .as_deref()
        {
            output.steps.extend(later);
        }
        Ok(output)
    }

    fn with_many(count: usize) -> Self {
        let (mut store, keys) = (
            Self::new(),
            Vec::from_iter((0..count).map(usize::to_be_bytes)),
        );
        store.grant(1, 60);
        store
            .upload(
                keys.iter()
                    .map(|key| put(key, Some(b"v"), Some(1)))
                    .fold(Txn::default(), Txn::and),
            )
            .unwrap();
        store
    }

    fn positions(&self, revision: u64) -> Vec<Position> {
        let (mut query, mut all) = (Changes::new(ALL, Position::new(revision, 0)), Vec::new());
        while query.from.revision <= self.status().revision {
            query.from = self.host.query(self.session, &query, |page| {
                all.extend(
                    page.as_ref()
                        .unwrap()
                        .changes
                        .iter()
                        .map(|it| it.pair.position),
                );
                page.unwrap().next
            });
        }
        all
    }

    fn situation(&self) -> Situation {
        self.host.query(self.session, &Overview, |it| it)
    }
}

#[test]
fn any_number_of_keys_is_deleted_in_one_revision() {
    let ways: [fn(&mut Store); 3] = [
        |store| assert_eq!(store.wide(Txn::delete(ALL)).unwrap().steps.len(), 1),
        |store| assert_eq!(store.call(&Revoke(1)), Ok(3)),
        |store| store.host.pass(Duration::from_secs(61)),
    ];
    for (count, delete) in [MANY, MANY + 1]
        .into_iter()
        .flat_map(|count| ways.map(|it| (count, it)))
    {
        let mut store = Store::with_many(count);
        store.call(&Listen(true));
        delete(&mut store);
        assert_eq!((store.status().revision, store.status().keys), (3, 0));
        assert!(
            store
                .positions(3)
                .into_iter()
                .eq((0..).take(count).map(|it| Position::new(3, it)))
        );
        assert_eq!(store.host.events(store.session), [Moved(3)]);
        store.host.rebuild();
    }
}

/// The lease's timer fires at the log entry of the put. All keys of the lease must be deleted before the put runs.
#[test]
fn a_command_waits_for_a_timer_that_pauses() {
    let mut store = Store::with_many(MANY);
    store.host.advance(Duration::from_secs(61));
    assert_eq!(store.put(&0_usize.to_be_bytes(), b""), 4);
    assert_eq!(store.status().keys, 1);
}

#[test]
fn a_comparison_looks_at_each_of_any_number_of_keys() {
    let mut store = Store::with_many(MANY);
    let compares = vec![Compare::new(ALL, Field::Value(b"v"), Relation::Equal); 2];
    let txn = Txn::when(
        compares,
        Txn::default(),
        Txn::delete(ALL).and(Txn::put(b"a", b"")),
    );
    assert_eq!(store.wide(txn.clone()).unwrap().steps, [1]);
    assert_eq!(store.call(&txn), Err(Refused::TooLarge));
    store.put(&SLICE_KEYS.to_be_bytes(), b"other");
    assert_eq!(
        store.wide(txn).unwrap().steps,
        [0, u32::try_from(MANY).unwrap(), 1]
    );
}

#[test]
fn a_transaction_of_any_length_is_uploaded() {
    let (mut store, keys) = (
        Store::with_many(50_000),
        Vec::from_iter((0..100_000).map(usize::to_be_bytes)),
    );
    let deletions = |count| {
        keys[..count]
            .iter()
            .map(|it| Txn::delete(Keys::One(it)))
            .fold(Txn::default(), Txn::and)
    };
    assert_eq!(
        store.wide(deletions(DIRECT_STEPS_MAX + 1)),
        Err(Refused::TooLarge)
    );
    let refused = store.upload(deletions(100_000).and(put(b"a", Some(b""), Some(2))));
    assert_eq!(
        (refused, store.status().keys),
        (Err(Refused::NoLease), 50_000)
    );
    let output = store.upload(deletions(100_000)).unwrap();
    assert!(output.revision == 3 && output.steps == [[1; 50_000], [0; 50_000]].concat());
}

#[test]
fn uploads_share_a_limit_and_old_ones_make_way() {
    let (mut store, piece) = (Store::new(), vec![0; 1_000_000]);
    let fill = |store: &mut Store, count| {
        (0..count).try_fold(0, |ticket, _| store.call(&Upload(ticket, &piece)))
    };
    let whole = UPLOAD_BYTES_MAX / piece.len();
    assert_eq!(fill(&mut store, whole + 1), Err(Refused::TooLarge));
    fill(&mut store, whole).unwrap();
    store.session = store.host.open();
    assert_eq!(fill(&mut store, 1), Err(Refused::NotStaged));
    store.host.pass(Duration::from_secs(61));
    assert!(fill(&mut store, 1).is_ok());
}

#[test]
fn the_longest_keys_fit_into_pages() {
    let (mut store, value) = (Store::new(), vec![0; 135_000]);
    assert_eq!(
        store.wide(Txn::put(&vec![0; LONG_KEY_BYTES_MAX + 1], b"")),
        Err(Refused::TooLarge)
    );
    for byte in [1, 2, 3, 4, 1, 2, 3, 4] {
        store
            .wide(Txn::put(&vec![byte; LONG_KEY_BYTES_MAX], &value))
            .unwrap();
    }
    let mut changes = Changes::new(ALL, Position::new(6, 0));
    changes.has_previous = true;
    let range = store
        .host
        .query(store.session, &Range::new(ALL), |it| encoded(&it).len());
    let changes = store
        .host
        .query(store.session, &changes, |it| encoded(&it).len());
    assert!(
        [range, changes]
            .iter()
            .all(|it| (512 << 10..1 << 20).contains(it)),
        "{range} {changes}"
    );
}

#[test]
fn a_follower_gets_the_version_before_the_revision() {
    let mut store = Store::new();
    store.put(b"a", b"before");
    store
        .wide(
            Txn::put(b"a", b"within")
                .and(Txn::delete(ALL))
                .and(Txn::put(b"a", b"anew")),
        )
        .unwrap();
    let mut query = Changes::new(ALL, Position::new(3, 0));
    query.has_previous = true;
    store
        .host
        .query(store.session, &Follow(query), |(_, page)| {
            let previous = Vec::from_iter(
                page.unwrap()
                    .changes
                    .iter()
                    .map(|it| it.previous.map(|it| it.value)),
            );
            assert_eq!(previous, [Some(&b"before"[..]), Some(b"before"), None]);
        });
}

#[test]
fn a_pin_keeps_the_history_until_its_session_ends() {
    let mut store = Store::new();
    store.put(b"a", b"old");
    let reader = store.host.open();
    let pinned = store
        .host
        .call(reader, &As(Caller::Anonymous, Pin(true)))
        .unwrap();
    let revision = store.put(b"a", b"new");
    store.call(&Compact(revision)).unwrap();
    let can_read = |store: &Store| {
        store
            .host
            .query(store.session, &Changes::new(ALL, pinned.from), |it| {
                it.is_ok()
            })
    };
    store.host.pass(5 * GRACE);
    assert!(can_read(&store));
    store.host.close(reader);
    store.host.pass(GRACE);
    assert!(!can_read(&store));
}

#[test]
fn the_alarm_lasts_from_a_refused_put_until_there_is_room() {
    let mut store = Store::limited(10_000, 0);
    store.put(b"a", &[0; 9_000]);
    assert!(!store.situation().is_full);
    assert_eq!(store.wide(Txn::put(b"b", &[0; 2_000])), Err(Refused::Full));
    assert!(store.situation().is_full);
    store.host.alter(&Limits::default()).unwrap();
    assert!(!store.situation().is_full);
}

#[test]
fn an_older_store_has_its_bytes_until_it_is_raised() {
    let mut host = Host::of_version(2, &[]).rebuilding();
    let mut store = Store {
        session: host.open(),
        host,
    };
    store.put(b"a", b"kept");
    assert!(!store.situation().takes_callers);
    let (mut old, state) = (Vec::new(), &store.host.machine().state);
    state.write_old(2, &mut old);
    let first = (
        &state.history,
        &state.versions,
        &state.leases,
        state.id,
        state.era,
        state.has_timers,
    );
    assert_eq!(old, encoded(&(first, &state.listeners, &state.staged)));
    store.host.raise();
    assert!(store.situation().takes_callers);
    assert_eq!(store.wide(Txn::delete(ALL)).unwrap().changes, 1);
}
