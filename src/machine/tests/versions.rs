//! What is in force in a group, whatever binary runs it: two versions of a machine under one name.
//!
//! Version 2 has another default, a new option, a new command, and counts otherwise; its state has one field more.

use margay_machine::testing::{self, Drawn, Random, Workload};
use margay_machine::{
    Answers, Code, CommandHeader, Host, HostError, Index, Input, Limits, LogTime, Open,
    OperationId, Refusal, Registry, Rules, SequenceNumber, SessionChange, SessionId, Settings,
    StopReason, Stopped, Term,
};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct Add;

mod old {
    use super::Add;
    use margay_machine::{Apply, Commit, Context, Machine, Never, Residual, operations};
    use serde::{Deserialize, Serialize};

    #[derive(Serialize, Deserialize)]
    pub(super) struct Options {
        step: u64,
    }

    impl Default for Options {
        fn default() -> Self {
            Self { step: 10 }
        }
    }

    pub(super) struct Sum {
        step: u64,
        sum: u64,
    }

    operations! { Sum { command 1 Add; residual } }

    impl Machine for Sum {
        type Options = Options;
        type Event = Never;

        fn new(options: Options) -> Self {
            Self::restore(options, 0)
        }
    }

    impl Apply<Add> for Sum {
        type Output = u64;
        const OUTPUT_BYTES_MAX: usize = 10;

        fn apply(&mut self, _: Commit<Add>, _: &mut Context<Self>) -> u64 {
            self.sum += self.step;
            self.sum
        }
    }

    impl Residual for Sum {
        type Frozen = u64;

        fn freeze(&self) -> u64 {
            self.sum
        }

        fn restore(options: Options, sum: u64) -> Self {
            let step = options.step;
            Self { step, sum }
        }
    }
}

mod new {
    use super::Add;
    use margay_machine::{
        Apply, Commit, Context, Decode, DecodeError, Encode, Machine, Never, Residual, Sink,
        operations,
    };
    use serde::{Deserialize, Serialize};

    #[derive(Serialize, Deserialize)]
    pub(super) struct Options {
        step: u64,
        twice: bool,
    }

    impl Default for Options {
        fn default() -> Self {
            let (step, twice) = (7, true);
            Self { step, twice }
        }
    }

    #[derive(Serialize, Deserialize)]
    pub(super) struct Reset;

    #[derive(Serialize, Deserialize)]
    pub(super) struct Halve;

    pub(super) struct Sum {
        options: Options,
        frozen: Frozen,
    }

    #[derive(Clone, Serialize, Deserialize)]
    pub(super) struct Frozen {
        sum: u64,
        resets: u64,
    }

    operations! { Sum { command 1 Add; command 2 Reset; command 3 Halve; residual } }

    impl Machine for Sum {
        type Options = Options;
        type Event = Never;
        const VERSION: u32 = 2;
        const VERSION_OLDEST: u32 = 1;

        fn options_of(_: u32, bytes: &[u8]) -> Result<Options, DecodeError> {
            let step = u64::decode(bytes)?;
            Ok(Options { step, twice: false })
        }

        fn new(options: Options) -> Self {
            Self::restore(options, Frozen { sum: 0, resets: 0 })
        }
    }

    impl Apply<Add> for Sum {
        type Output = u64;
        const OUTPUT_BYTES_MAX: usize = 8;

        fn apply(&mut self, _: Commit<Add>, context: &mut Context<Self>) -> u64 {
            let is_doubled = self.options.twice && context.version() >= 2;
            self.frozen.sum += self.options.step * if is_doubled { 2 } else { 1 };
            self.frozen.sum
        }
    }

    impl Apply<Reset> for Sum {
        type Output = ();

        fn apply(&mut self, _: Commit<Reset>, _: &mut Context<Self>) {
            self.frozen.sum = 0;
            self.frozen.resets += 1;
        }
    }

    impl Apply<Halve> for Sum {
        type Output = u64;
        const SINCE: u32 = 2;

        fn apply(&mut self, _: Commit<Halve>, _: &mut Context<Self>) -> u64 {
            self.frozen.sum /= 2;
            self.frozen.sum
        }
    }

    impl Residual for Sum {
        type Frozen = Frozen;

        fn freeze(&self) -> Frozen {
            self.frozen.clone()
        }

        fn restore(options: Options, frozen: Frozen) -> Self {
            Self { options, frozen }
        }

        fn restore_old(_: u32, options: Options, bytes: &[u8]) -> Result<Self, DecodeError> {
            let sum = u64::decode(bytes)?;
            Ok(Self::restore(options, Frozen { sum, resets: 0 }))
        }

        fn write_old(_: u32, frozen: &Frozen, sink: &mut dyn Sink) {
            frozen.sum.encode_to(sink);
        }
    }
}

const NAME: &str = "sum";

fn old_binary() -> Registry {
    Registry::new().machine::<old::Sum>(NAME)
}

fn new_binary() -> Registry {
    Registry::new().machine::<new::Sum>(NAME)
}

/// A group that was born by the newest rules, in the binary of a registry.
fn born(registry: &Registry) -> Host {
    let (_, newest) = registry.versions(NAME).expect("it is known");
    let settings = registry.first_settings(NAME, &[], (Rules::NEWEST, newest));
    let settings = settings.expect("it is known").expect("the default options");
    let settings = Settings::decode(&settings).expect("as written");
    Host::with_settings(registry, NAME, &settings).expect("its own settings")
}

fn apply(host: &mut Host, input: Input<'_>) -> Result<Vec<(Code, Vec<u8>)>, Stopped> {
    let mut answers = Answers::new();
    let index = host.applied_index().next();
    host.apply(index, LogTime::ZERO, Term::new(1), input, &mut answers)?;
    let answers = answers.iter();
    Ok(answers
        .map(|answer| (answer.code, answer.output.to_vec()))
        .collect())
}

fn payload(operation: u16) -> Vec<u8> {
    let header = CommandHeader::without_session(OperationId::new(operation));
    header.bytes().to_vec()
}

fn add(host: &mut Host) -> u64 {
    let payload = payload(1);
    let command = Input::decode(3, &payload).expect("a command");
    let answers = apply(host, command).expect("it applies");
    assert_eq!(answers[0].0, Code::Output);
    u64::from(answers[0].1[0])
}

fn raise(host: &mut Host, settings: &[u8]) -> Result<(), Stopped> {
    let settings = Input::decode(12, settings).expect("settings");
    apply(host, settings).map(|_| ())
}

/// The host as another binary finds it in its checkpoint.
fn moved(host: &Host, registry: &Registry) -> Result<Host, HostError> {
    let mut bytes = Vec::new();
    let frozen = host.freeze().expect("it has not stopped");
    frozen.encode(&mut bytes);
    Host::restore(registry, &bytes)
}

/// Of a group with an older version in force, each binary would otherwise take its own default.
#[test]
fn a_group_is_not_born_with_a_default_that_its_version_does_not_read() {
    let settings = |options| new_binary().first_settings(NAME, options, (Rules::NEWEST, 1));
    assert_eq!(settings(&[]), Ok(None));
    let settings = settings(&[10])
        .expect("it is known")
        .expect("as the old one wrote");
    assert_eq!(Settings::decode(&settings).unwrap().options, [10]);
}

#[test]
fn a_new_default_changes_nothing_in_a_group_that_exists() {
    let mut host = born(&old_binary());
    assert_eq!(add(&mut host), 10);
    let mut host = moved(&host, &new_binary()).unwrap();
    assert_eq!(host.machine(), (NAME, 1));
    assert_eq!(
        add(&mut host),
        20,
        "by the option and the effect of its time"
    );
}

#[test]
fn a_binary_can_be_put_back_until_its_version_is_raised() {
    let mut host = born(&old_binary());
    add(&mut host);
    let mut host = moved(&host, &new_binary()).unwrap();
    add(&mut host);
    let mut host = moved(&host, &old_binary()).expect("written as version 1 did");
    assert_eq!(add(&mut host), 30);
    let mut host = moved(&host, &new_binary()).unwrap();
    let raised = host.raised_settings(Rules::NEWEST, 2).expect("it has that");
    raise(&mut host, &raised).unwrap();
    assert_eq!(host.machine(), (NAME, 2));
    assert_eq!(add(&mut host), 40, "the option of before was written down");
    let refused = moved(&host, &old_binary()).err();
    let (checkpoint, binary) = (2, 1);
    assert_eq!(refused, Some(HostError::Version { checkpoint, binary }));
}

#[test]
fn a_binary_without_the_raised_version_stops_there_and_applies_nothing() {
    let mut ahead = moved(&born(&old_binary()), &new_binary()).unwrap();
    let raised = ahead.raised_settings(Rules::NEWEST, 2).unwrap();
    raise(&mut ahead, &raised).unwrap();
    let mut behind = born(&old_binary());
    let stopped = raise(&mut behind, &raised).unwrap_err();
    assert_eq!(stopped.reason, StopReason::Refused);
    assert!(stopped.message.contains("version 2"), "{}", stopped.message);
    assert_eq!(behind.applied_index(), Index::ZERO);
}

#[test]
fn a_command_of_a_later_version_waits_until_all_replicas_have_it() {
    let mut host = moved(&born(&old_binary()), &new_binary()).unwrap();
    let reset = payload(2);
    let refused = host.check_command(&reset).unwrap_err();
    assert_eq!(refused, Refusal::UnknownOperation(OperationId::new(2)));
    let raised = host.raised_settings(Rules::NEWEST, 2).unwrap();
    raise(&mut host, &raised).unwrap();
    host.check_command(&reset).unwrap();
}

/// No outputs are recorded under the first rules. If only the rules are raised, those of the newest version are.
#[test]
fn a_command_that_names_its_version_waits_under_any_rules() {
    let mut host = Host::new(&old_binary(), NAME, &[], Limits::default()).unwrap();
    add(&mut host);
    let mut host = moved(&host, &new_binary()).unwrap();
    let halve = payload(3);
    let refused = Err(Refusal::UnknownOperation(OperationId::new(3)));
    for version in [1, 2] {
        assert_eq!(host.check_command(&halve).map(|_| ()), refused);
        add(&mut host);
        let raised = host.raised_settings(Rules::NEWEST, version).unwrap();
        raise(&mut host, &raised).unwrap();
    }
    host.check_command(&halve).unwrap();
    apply(&mut host, Input::decode(3, &halve).unwrap()).unwrap();
}

#[test]
fn the_largest_outputs_are_those_of_the_version_in_force() {
    let host = moved(&born(&old_binary()), &new_binary()).unwrap();
    let bytes_max = |host: &Host| host.check_command(&payload(1)).unwrap().cached_bytes_max;
    let old = bytes_max(&host);
    assert_eq!(old, bytes_max(&born(&old_binary())));
    assert_eq!(old, bytes_max(&born(&new_binary())) + 2);
}

/// Groups of the first rules were born without settings: the newest version in force is that of the checkpoint.
#[test]
fn a_group_of_the_first_rules_is_raised_whole() {
    let mut host = Host::new(&old_binary(), NAME, &[], Limits::default()).unwrap();
    add(&mut host);
    let mut host = moved(&host, &new_binary()).unwrap();
    assert_eq!((host.rules(), host.machine().1), (Rules::FIRST, 1));
    assert!(host.raised_settings(Rules::new(99), 1).is_none());
    let raised = host.raised_settings(Rules::NEWEST, 1).unwrap();
    raise(&mut host, &raised).unwrap();
    assert_eq!(host.rules(), Rules::NEWEST);
    assert!(host.raised_settings(Rules::NEWEST, 1).is_none(), "done");
    let again = moved(&host, &new_binary()).unwrap();
    assert_eq!(again.digest(), host.digest());
}

/// The cluster may have an older version of the machine in force than a group that was made without one.
#[test]
fn rules_are_raised_under_a_newer_machine_and_nothing_falls() {
    let mut host = Host::new(&new_binary(), NAME, &[], Limits::default()).unwrap();
    assert_eq!((host.rules(), host.machine().1), (Rules::FIRST, 2));
    let raised = host.raised_settings(Rules::NEWEST, 1).expect("the rules");
    raise(&mut host, &raised).unwrap();
    assert_eq!((host.rules(), host.machine().1), (Rules::NEWEST, 2));
    assert!(host.raised_settings(Rules::FIRST, 1).is_none(), "done");
}

#[test]
fn newer_rules_than_a_binary_knows_are_refused_by_name() {
    let mut host = born(&old_binary());
    let known = host.raised_settings(Rules::NEWEST, 1);
    assert!(known.is_none(), "nothing to raise");
    let newer = Rules::new(Rules::NEWEST.number() + 1);
    let newest = old_binary()
        .first_settings(NAME, &[], (newer, 1))
        .unwrap()
        .unwrap();
    let stopped = raise(&mut host, &newest).unwrap_err();
    let named = format!("rules {newer}");
    assert!(stopped.message.contains(&named), "{}", stopped.message);
}

fn open(host: &mut Host, client: u8, attempt: u64) -> SessionId {
    let client = margay_machine::ClientId::new([client; 16]);
    let open = Open::new(client, attempt, 1_000);
    apply(host, Input::Open(&open)).expect("it applies");
    host.session_of(client).expect("it was opened")
}

/// A machine that panics at the end of a session can be helped: the end happens without it.
#[test]
fn a_session_whose_end_is_skipped_has_ended() {
    for (rules, has_ended) in [(Rules::FIRST, false), (Rules::NEWEST, true)] {
        let mut host = Host::new(&old_binary(), NAME, &[], Limits::default()).unwrap();
        if let Some(raised) = host.raised_settings(rules, 1) {
            raise(&mut host, &raised).unwrap();
        }
        let session = open(&mut host, 1, 1);
        let index = host.applied_index().next();
        let (time, mut answers) = (LogTime::ZERO, Answers::new());
        let close = Input::Close(session);
        host.apply_skipped(index, time, Term::new(1), close, &mut answers)
            .unwrap();
        assert_eq!(host.session(session).is_none(), has_ended, "rules {rules}");
    }
}

#[test]
fn a_repeated_opening_is_a_sign_of_life() {
    for (rules, lives) in [(Rules::FIRST, false), (Rules::NEWEST, true)] {
        let mut host = Host::new(&old_binary(), NAME, &[], Limits::default()).unwrap();
        if let Some(raised) = host.raised_settings(rules, 1) {
            raise(&mut host, &raised).unwrap();
        }
        let session = open(&mut host, 1, 1);
        let client = host.session(session).unwrap().client;
        let mut at = |milliseconds: u64, input: Input<'_>| {
            let time = LogTime::ZERO.plus_ns(milliseconds * 1_000_000);
            let index = host.applied_index().next();
            host.apply(index, time, Term::new(1), input, &mut Answers::new())
                .unwrap();
            host.session(session).is_some()
        };
        let again = Open::new(client, 1, 1_000);
        at(900, Input::Open(&again));
        let end = [margay_machine::SessionNumber::new(session)];
        assert_eq!(at(1_100, Input::Expire(&end)), lives, "rules {rules}");
    }
}

/// What is acknowledged below the first number is nothing.
#[test]
fn a_repeated_opening_keeps_the_outputs() {
    let mut host = born(&old_binary());
    let session = open(&mut host, 1, 1);
    let first = SequenceNumber::new(1);
    let header = CommandHeader::new(session, first, first, OperationId::new(1));
    apply(&mut host, Input::decode(3, header.bytes()).unwrap()).unwrap();
    let kept = host.cached_bytes();
    open(&mut host, 1, 1);
    assert_eq!(host.cached_bytes(), kept);
}

mod witness {
    use margay_machine::{Context, Machine, Never, SessionChange, SessionId, operations};
    use std::cell::RefCell;

    /// What a machine is told of a session, and the sessions that it finds then.
    type Seen = (SessionId, SessionChange, Vec<SessionId>);

    thread_local! {
        pub(super) static SEEN: RefCell<Vec<Seen>> = const { RefCell::new(Vec::new()) };
    }

    pub(super) struct Witness;

    operations! { Witness { stateless } }

    impl Machine for Witness {
        type Options = ();
        type Event = Never;

        fn new((): ()) -> Self {
            Self
        }

        fn on_session(
            &mut self,
            session: SessionId,
            change: SessionChange,
            context: &mut Context<Self>,
        ) {
            let there = context.sessions().collect();
            SEEN.with_borrow_mut(|seen| seen.push((session, change, there)));
        }
    }
}

/// Look at the end of the first session: the second one replaces it, and the machine has not heard of that yet.
#[test]
fn a_machine_finds_no_session_that_it_was_not_told_of() {
    let registry = Registry::new().machine::<witness::Witness>(NAME);
    let mut host = Host::new(&registry, NAME, &[], Limits::default()).unwrap();
    let raised = host.raised_settings(Rules::NEWEST, 1).unwrap();
    raise(&mut host, &raised).unwrap();
    let [first, second] = [1, 2].map(|attempt| open(&mut host, 1, attempt));
    let seen = witness::SEEN.take();
    let told: Vec<_> = seen
        .iter()
        .map(|(session, change, _)| (*session, *change))
        .collect();
    let expected = [
        (first, SessionChange::Opened),
        (first, SessionChange::Expired),
        (second, SessionChange::Opened),
    ];
    assert_eq!(told, expected);
    let finds_second = seen.iter().map(|(_, _, there)| there.contains(&second));
    assert_eq!(finds_second.collect::<Vec<_>>(), [false, false, true]);
}

impl Workload for new::Sum {
    fn draw(random: &mut Random) -> Drawn<Self> {
        match random.below(4) {
            0 => Drawn::command(&new::Reset),
            1 => Drawn::command(&new::Halve),
            _ => Drawn::command(&Add),
        }
    }

    fn draw_old(_: u32, _: &mut Random) -> Drawn<Self> {
        Drawn::command(&Add)
    }
}

#[test]
fn an_author_raises_an_older_version_by_hand() {
    let mut host = testing::Host::<new::Sum>::of_version(1, &[10]);
    let session = host.open();
    assert_eq!(host.call(session, &Add), 10);
    host.rebuild();
    assert_eq!(host.call(session, &Add), 20);
    host.raise();
    assert_eq!(host.host().machine().1, 2);
    host.rebuild();
    assert_eq!(host.call(session, &Add), 30, "by the option of before");
}

#[test]
fn the_law_holds_across_a_raise() {
    testing::check::<new::Sum>(testing::seeds(100));
}

#[test]
#[should_panic(expected = "the machine has the versions 1 to 2, and not 3")]
fn no_host_is_of_a_version_that_its_machine_lacks() {
    let _ = testing::Host::<new::Sum>::of_version(3, &[]);
}

#[test]
#[should_panic(expected = "version 2 is in force already")]
fn the_newest_version_is_not_raised() {
    testing::Host::<new::Sum>::new().raise();
}

/// Version 2 remembers how often it was called, and starts to count before it is in force.
mod hasty {
    use super::Add;
    use margay_machine::testing::{Drawn, Random, Workload};
    use margay_machine::{
        Apply, Commit, Context, DecodeError, Encode, Machine, Never, Residual, Sink, operations,
    };

    pub(super) struct Calls(u64);

    operations! { Calls { command 1 Add; residual } }

    impl Machine for Calls {
        type Options = ();
        type Event = Never;
        const VERSION: u32 = 2;
        const VERSION_OLDEST: u32 = 1;

        fn new((): ()) -> Self {
            Self(0)
        }
    }

    impl Apply<Add> for Calls {
        type Output = ();

        fn apply(&mut self, _: Commit<Add>, _: &mut Context<Self>) {
            self.0 += 1;
        }
    }

    impl Residual for Calls {
        type Frozen = u64;

        fn freeze(&self) -> u64 {
            self.0
        }

        fn restore((): (), calls: u64) -> Self {
            Self(calls)
        }

        fn restore_old(_: u32, (): (), _: &[u8]) -> Result<Self, DecodeError> {
            Ok(Self(0))
        }

        fn write_old(_: u32, _: &u64, sink: &mut dyn Sink) {
            ().encode_to(sink);
        }
    }

    impl Workload for Calls {
        fn draw(_: &mut Random) -> Drawn<Self> {
            Drawn::command(&Add)
        }
    }
}

/// No older version shows the difference: replicas differ only when it is raised.
#[test]
#[should_panic(expected = "differs after its version was raised at")]
fn what_an_older_version_forgets_is_found_at_the_raise() {
    testing::check::<hasty::Calls>(testing::seeds(20));
}

/// Its options have another type than in version 1, and cannot be written.
mod unwritten {
    use super::Add;
    use margay_machine::{
        Apply, Commit, Context, DecodeError, Machine, Never, Residual, operations,
    };

    #[derive(Default, serde::Deserialize)]
    pub(super) struct Options(u64, u64);

    pub(super) struct Sum(u64);

    operations! { Sum { command 1 Add; residual } }

    impl Machine for Sum {
        type Options = Options;
        type Event = Never;
        const VERSION: u32 = 2;
        const VERSION_OLDEST: u32 = 1;

        fn options_of(_: u32, _: &[u8]) -> Result<Options, DecodeError> {
            Ok(Options(5, 5))
        }

        fn new(options: Options) -> Self {
            Self(options.0 + options.1)
        }
    }

    impl Apply<Add> for Sum {
        type Output = u64;

        fn apply(&mut self, _: Commit<Add>, _: &mut Context<Self>) -> u64 {
            self.0
        }
    }

    impl Residual for Sum {
        type Frozen = u64;
        const FROZEN_SINCE: u32 = 1;

        fn freeze(&self) -> u64 {
            self.0
        }

        fn restore(_: Options, sum: u64) -> Self {
            Self(sum)
        }
    }
}

#[test]
fn a_version_that_cannot_read_the_stored_options_is_not_raised() {
    let binary = Registry::new().machine::<unwritten::Sum>(NAME);
    let host = moved(&born(&old_binary()), &binary).unwrap();
    assert!(host.raised_settings(Rules::NEWEST, 2).is_none());
}
