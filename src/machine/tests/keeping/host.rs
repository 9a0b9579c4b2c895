//! The host with kept entries: what keeps nothing, raised versions, binaries that cannot rebuild, and tearing down.

use core::assert_matches;
use margay_machine::testing;
use margay_machine::{
    Answers, Apply, ApplyKept, ClientId, Code, CommandHeader, Commit, Context, Encode, Host,
    HostError, Index, Input, Keep, KeepingEntry, Limits, Live, LogTime, Machine, Never, Open,
    OperationId, Operations, Registry, Residual, Rules, SequenceNumber, SessionId, Settings,
    StopReason, Stopped, Term, kept, operations,
};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::BTreeMap;

const NAME: &str = "store";
const TERM: Term = Term::new(1);
/// `reinstate` panics at this key.
const POISON: u64 = 666;

thread_local! {
    static DROPPED_COUNT: Cell<usize> = const { Cell::new(0) };
}

#[derive(Serialize, Deserialize)]
struct Put(u64);

/// The version that has put it.
struct Value(u32);

impl Drop for Value {
    fn drop(&mut self) {
        DROPPED_COUNT.set(DROPPED_COUNT.get() + 1);
    }
}

/// A binary with the versions `OLDEST..=NEWEST`.
#[derive(Default)]
struct Store<const OLDEST: u32, const NEWEST: u32> {
    values: kept::Map<u64, Value>,
    is_raised: bool,
}
type First = Store<1, 1>;
type Both = Store<1, 2>;
type Second = Store<2, 2>;
operations! { First { kept 1 Put; residual } }
operations! { Both { kept 1 Put; residual } }
operations! { Second { kept 1 Put; residual } }

impl<const OLDEST: u32, const NEWEST: u32> Machine for Store<OLDEST, NEWEST> {
    type Options = ();
    type Event = Never;
    const VERSION: u32 = NEWEST;
    const VERSION_OLDEST: u32 = OLDEST;

    fn new((): ()) -> Self {
        Self::default()
    }

    fn on_raise(&mut self, (): ()) {
        self.is_raised = true;
    }
}

impl<const OLDEST: u32, const NEWEST: u32> ApplyKept<Put> for Store<OLDEST, NEWEST> {
    type Output = ();

    fn apply(&mut self, commit: Commit<Put>, keep: Keep<'_>, context: &mut Context<Self>) {
        let value = keep.with(Value(context.version()));
        self.values.insert(commit.command.0, value);
    }

    fn reinstate(&mut self, live: Live<'_, Put>, keep: Keep<'_>) {
        assert!(live.command.0 != POISON, "a bad key");
        let value = keep.with(Value(live.version));
        self.values.insert(live.command.0, value);
    }
}

impl<const OLDEST: u32, const NEWEST: u32> Residual for Store<OLDEST, NEWEST> {
    type Frozen = bool;

    fn freeze(&self) -> bool {
        self.is_raised
    }

    fn restore((): (), is_raised: bool) -> Self {
        let values = kept::Map::new();
        Self { values, is_raised }
    }
}

/// The same command, whose entry is not kept.
struct Plain;
operations! { Plain { command 1 Put; residual } }

impl Machine for Plain {
    type Options = ();
    type Event = Never;

    fn new((): ()) -> Self {
        Self
    }
}

impl Apply<Put> for Plain {
    type Output = ();

    fn apply(&mut self, _: Commit<Put>, _: &mut Context<Self>) {}
}

impl Residual for Plain {
    type Frozen = bool;

    fn freeze(&self) -> bool {
        false
    }

    fn restore((): (), _: bool) -> Self {
        Self
    }
}

fn binary<M: Operations>() -> Registry {
    Registry::new().machine::<M>(NAME)
}

/// A host of version 1 with one session, and the commands of its log.
struct Group {
    host: Host,
    session: SessionId,
    log: BTreeMap<Index, Vec<u8>>,
}

impl Group {
    fn new<M: Operations>() -> Self {
        let host = Host::of_version(&binary::<M>(), (NAME, 1), &[], Limits::default());
        let mut group = Self {
            host: host.expect("it has version 1"),
            session: SessionId::new(2),
            log: BTreeMap::new(),
        };
        group.raise(1);
        group.apply(Input::Open(&Open::new(ClientId::new([1; 16]), 1, 5_000)));
        group
    }

    fn raise(&mut self, version: u32) {
        let settings = self.host.raised_settings(Rules::NEWEST, version);
        let settings = settings.expect("something is raised");
        self.apply(Input::Raise(Settings::decode(&settings).expect("settings")));
    }

    fn apply(&mut self, input: Input<'_>) {
        let index = self.host.applied_index().next();
        let applied = (self.host).apply(index, LogTime::ZERO, TERM, input, &mut Answers::new());
        applied.expect("the host goes on");
    }

    fn append(&mut self, sequence: u64, key: u64) -> Index {
        let sequence = SequenceNumber::new(sequence);
        let header = CommandHeader::new(self.session, sequence, sequence, OperationId::new(1));
        let mut payload = header.bytes().to_vec();
        Put(key).encode(&mut payload);
        let index = self.host.applied_index().next();
        self.log.insert(index, payload);
        index
    }

    fn try_put(&mut self, sequence: u64, key: u64) -> Result<Code, Stopped> {
        let (index, mut answers) = (self.append(sequence, key), Answers::new());
        self.host
            .apply_keeping(&entry(&self.log, index), &mut answers)?;
        let answer = answers.iter().next().expect("a command is answered");
        Ok(answer.code)
    }

    fn put(&mut self, sequence: u64, key: u64) -> Code {
        self.try_put(sequence, key).expect("the host goes on")
    }

    fn live(&self) -> Vec<u64> {
        let live = self.host.live().expect("the machine keeps entries");
        live.from(Index::ZERO).map(|it| it.index.number()).collect()
    }

    fn checkpoint(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.host.freeze().expect("it runs").encode(&mut bytes);
        bytes
    }

    fn restore<M: Operations>(&self) -> Result<Host, HostError> {
        Host::restore(&binary::<M>(), &self.checkpoint())
    }
}

fn entry(log: &BTreeMap<Index, Vec<u8>>, index: Index) -> KeepingEntry<'_> {
    KeepingEntry::decode((index, LogTime::ZERO, TERM), (7, 100), &log[&index]).expect("a command")
}

#[test]
fn a_duplicate_keeps_nothing_and_releases_nothing() {
    let mut group = Group::new::<First>();
    assert_eq!([group.put(1, 5), group.put(1, 5)], [Code::Output; 2]);
    assert_eq!((group.live(), group.host.released_bytes()), (vec![3], 0));
    group.put(2, 5);
    assert_eq!((group.live(), group.host.released_bytes()), (vec![5], 100));
}

#[test]
fn a_refused_command_keeps_nothing() {
    let mut group = Group::new::<First>();
    assert_eq!(group.put(2, 5), Code::NotNext);
    group.apply(Input::Close(group.session));
    assert_ne!(group.put(1, 5), Code::Output);
    assert_eq!(group.live(), []);
}

#[test]
fn a_skipped_command_keeps_nothing() {
    let mut group = Group::new::<First>();
    let index = group.append(1, 5);
    let input = Input::Command(entry(&group.log, index).command);
    let host = &mut group.host;
    host.apply_skipped(index, LogTime::ZERO, TERM, input, &mut Answers::new())
        .unwrap();
    assert_eq!(group.put(2, 6), Code::Output);
    assert_eq!(group.live(), [4]);
}

#[test]
fn a_raise_keeps_the_handles() {
    let mut host = testing::Host::<Both>::of_version(1, &[]);
    let session = host.open();
    host.call(session, &Put(1));
    let old = host.index();
    host.raise();
    host.call(session, &Put(2));
    assert_eq!(host.live(), [old, host.index()]);
    host.rebuild();
    let versions: Vec<u32> = host.machine().values.iter().map(|(_, it)| it.0).collect();
    assert_eq!((versions, host.machine().is_raised), (vec![1, 2], true));
}

#[test]
fn a_broken_rule_of_keeping_turns_its_test_red() {
    use margay_types::mutant::{self, Guard, Mutant};
    let test = "keeping::host::a_raise_keeps_the_handles";
    mutant::demand_noticed([Guard::of(Mutant::RaiseDropsHandles, test)]);
}

#[test]
fn a_binary_without_the_version_of_a_live_entry_refuses_until_that_is_released() {
    let mut group = Group::new::<Both>();
    group.put(1, 5);
    group.raise(2);
    group.put(2, 6);
    let refusal = HostError::Version {
        checkpoint: 1,
        binary: 2,
    };
    assert_eq!(group.restore::<Second>().err(), Some(refusal));
    group.put(3, 5);
    assert_eq!(group.restore::<Second>().err(), None);
}

#[test]
fn a_binary_that_does_not_keep_the_operation_refuses_its_checkpoint_and_its_entry() {
    let mut group = Group::new::<First>();
    group.put(1, 5);
    let refusal = group.restore::<Plain>().err();
    assert_matches!(refusal, Some(HostError::Version { .. }));
    assert!(refusal.unwrap().to_string().contains("does not keep"));
    let stopped = Group::new::<Plain>().try_put(1, 5).unwrap_err();
    assert_eq!(stopped.reason, StopReason::Unfit);
}

/// Both run side by side while a machine gets its first kept command, and their checkpoints are compared.
#[test]
fn before_the_first_kept_entry_a_checkpoint_is_that_of_a_binary_that_keeps_none() {
    let (old, new) = (Group::new::<Plain>(), Group::new::<Both>());
    assert_eq!(old.checkpoint(), new.checkpoint());
    assert_eq!(old.host.digest(), new.host.digest());
}

#[test]
fn a_panic_in_reinstate_names_the_entry() {
    let mut group = Group::new::<First>();
    group.put(1, 5);
    group.put(2, POISON);
    let mut host = group.restore::<First>().unwrap();
    assert!(host.freeze().is_err(), "it lacks its entries");
    host.reinstate(&entry(&group.log, Index::new(3))).unwrap();
    let poisoned = entry(&group.log, Index::new(4));
    let stopped = host.reinstate(&poisoned).unwrap_err();
    assert_eq!(stopped.reason, StopReason::Panicked);
    assert_eq!(stopped.index, poisoned.index);
    let said = &stopped.message;
    assert!(said.contains("a bad key") && said.contains("reinstate of entry 4"));
    assert_eq!(host.next_to_reinstate(), None);
    assert_eq!(host.live().unwrap().count(), 2, "nothing is released");
}

#[test]
fn a_machine_that_is_thrown_away_is_dropped_in_slices_and_releases_nothing() {
    let mut group = Group::new::<First>();
    (1..=25).for_each(|it| _ = group.put(it, it));
    DROPPED_COUNT.set(0);
    let mut remains = group.host.dismantle().unwrap();
    assert_eq!(DROPPED_COUNT.get(), 0);
    let slices = [(); 3].map(|()| (remains.drop_some(10), DROPPED_COUNT.get()));
    assert_eq!(slices, [(true, 10), (true, 20), (false, 25)]);
    assert_eq!((group.live().len(), group.host.released_bytes()), (25, 0));
}
