//! The traits that a replicated state machine implements.
//!
//! `Machine` describes the machine as a whole. `Apply` implements a command (a write), and `Answer` a query (a read).
//! `Residual` saves and restores the *residual*, which is the state that goes into a checkpoint. `ApplyKept` implements
//! a *kept* command, whose log entry may stay on disk as part of the state instead of being copied into the residual.

use crate::encoding::codec::{Decode, DecodeOwned, Encode};
use crate::encoding::digest::Digest;
use crate::encoding::pieces::{DecodeError, Sink, Stream};
use crate::interface::callback_scope::PublishError;
use crate::interface::context::{Commit, Context, SessionChange, View};
use crate::interface::fullness::{Cleanup, Fullness, Shortage};
use crate::interface::gauges::Gauges;
use crate::interface::timers::TimerKey;
use crate::interface::upcoming::Upcoming;
use crate::kept::entry::Live;
use crate::kept::handle::Keep;
use margay_types::{OperationId, SessionId};

/// The highest value that a command may declare as its `OUTPUT_BYTES_MAX`.
pub const OUTPUT_BYTES_CEILING: usize = 64 << 10;

/// The replicated state machine of a Raft group.
///
/// ```
/// use margay_machine::{
///     Answer, Apply, Commit, Context, Machine, Never, Residual, View, operations,
/// };
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// pub struct Add {
///     pub by: i64,
/// }
/// #[derive(Serialize, Deserialize)]
/// pub struct Get;
///
/// pub struct Counter {
///     value: i64,
/// }
/// operations! { Counter { command 1 Add; query 1 Get; residual } }
///
/// impl Machine for Counter {
///     type Options = ();
///     type Event = Never;
///     fn new(_: ()) -> Self {
///         Counter { value: 0 }
///     }
/// }
/// impl Apply<Add> for Counter {
///     type Output = i64;
///     fn apply(&mut self, commit: Commit<Add>, _: &mut Context<Self>) -> i64 {
///         self.value = self.value.wrapping_add(commit.command.by);
///         self.value
///     }
/// }
/// impl Answer<Get> for Counter {
///     type Output<'a> = i64;
///     fn answer(&self, _: Get, _: &View) -> i64 {
///         self.value
///     }
/// }
/// impl Residual for Counter {
///     type Frozen = i64;
///     fn freeze(&self) -> i64 {
///         self.value
///     }
///     fn restore(_: (), value: i64) -> Self {
///         Counter { value }
///     }
/// }
/// ```
///
/// A machine must be deterministic: its state may depend only on the entries of its log. So it must not use any of
/// these:
///
/// * a clock other than the log time, as in `commit.time`;
/// * random numbers other than those of [`Context::random`];
/// * the iteration order of a hash map;
/// * I/O.
///
/// A machine must also be quick, because it shares its thread with other groups.
///
/// *Log time* is the group's replicated clock. It stops while the group has no leader, so a timeout of ten seconds does
/// not expire during an outage. Queries see only the time of the last entry, which can be old. So check for expiry in
/// commands, and not in queries.
///
/// Margay detects diverged replicas by comparing the results of their commands, such as outputs and events. If a
/// command has no such result, a divergence stays hidden until a later command reveals it. So return something that
/// depends on the state, such as a count.
pub trait Machine: Sized + 'static {
    /// The machine's configuration. Each *keyspace* (a named set of groups that run this machine) has its own options.
    /// They are replicated, and are chosen when the keyspace is created. If none are given, the default applies.
    /// `may_alter` decides whether they can change later.
    type Options: DecodeOwned + Default;
    /// The events that the machine sends to sessions; `Never` if there are none.
    type Event: Encode + DecodeOwned;
    /// The name by which clients recognize the machine. Use the name under which the server registers the machine. If
    /// the name is set, a client refuses to use a keyspace that runs a different machine, because that machine could
    /// misinterpret the client's commands.
    const NAME: Option<&'static str> = None;
    /// The newest version of the machine. Increase it with every change that would affect the result of old entries:
    /// the effect of an operation, a limit, or the default of an option.
    ///
    /// The version that a group uses is said to be *in force*. It stays in force until an operator *raises* (upgrades)
    /// it. A binary that does not support the version in force refuses to run the group.
    ///
    /// Even a new version must not change the fields of a released command, query or output: old clients and log
    /// entries still use them. Add a new operation instead.
    const VERSION: u32 = 1;
    /// The oldest version whose behaviour this type still implements: see [`Context::version`]. If it is below
    /// [`Self::VERSION`], the nodes of a cluster can get the new binary one by one.
    const VERSION_OLDEST: u32 = Self::VERSION;
    /// The versions of the machine that added no new command.
    ///
    /// During a rolling upgrade, a new group must start at an older version, so Margay must know which commands that
    /// version had. To make this known, account for each later version: either list it here, or name it in the
    /// [`Apply::SINCE`] of a command that it added.
    const VERSIONS_WITHOUT_COMMANDS: &'static [u32] = &[];
    /// The maximum time, in milliseconds, for which an answer is held back for events. At the consistency level
    /// `Linearizable`, the answer to a command waits until clients have received the events that the command published.
    const EVENT_WAIT_MS_MAX: u32 = 5_000;
    /// Whether clients may send commands without a session ("loose" commands, of the consistency level `None`). Set
    /// this only if no command relies on [`Commit::session`].
    const TAKES_LOOSE_COMMANDS: bool = false;
    /// The ids of the commands that a client with the role `read` may send, such as a command that subscribes to
    /// events. These commands must change nothing that other clients can see. Changing this list needs no new version.
    const COMMANDS_FOR_READERS: &'static [u16] = &[];
    /// The ids of the commands that acquire something, such as a lock, and hold it until their session ends. The JSON
    /// gateway accepts these commands only through a WebSocket, because its other callers have no session of their
    /// own. Changing this list needs no new version.
    const COMMANDS_THAT_HOLD: &'static [u16] = &[];

    /// Decodes the options that an older version wrote. Implement it when the type of the options has changed.
    ///
    /// In that case, also implement `Serialize` for the options, so that they are stored in the new format when the
    /// version is raised. Without `Serialize` the old bytes stay, and the new version decodes them in the new format.
    /// Then either the options are misread, or decoding fails and the group cannot be upgraded.
    ///
    /// # Errors
    /// Fails if the bytes are not valid options of that version.
    fn options_of(version: u32, bytes: &[u8]) -> Result<Self::Options, DecodeError> {
        let _ = version;
        Self::Options::decode(bytes)
    }

    /// Creates the machine in its initial state, for a new group.
    ///
    /// Margay also calls this at other times, for example to validate options, or to restore a machine that has no
    /// residual.
    fn new(options: Self::Options) -> Self;

    /// Returns whether a client needs the role `admin` for this operation, in the current state. The result only
    /// decides whether a request is accepted, and never changes the effect of a log entry.
    ///
    /// This is hidden because the JSON gateway, which has no state, enforces it only for the built-in machine `kv`.
    #[doc(hidden)]
    fn needs_admin(&self, operation: EncodedOperation<'_>) -> bool {
        let _ = operation;
        false
    }

    /// Called when a session begins or ends, as part of applying the log entry that causes the change.
    fn on_session(
        &mut self,
        session: SessionId,
        change: SessionChange,
        context: &mut Context<Self>,
    ) {
        let _ = (session, change, context);
    }

    /// Called when a timer that was set with [`Context::schedule`] is due. Due timers fire at the start of a log entry,
    /// before the entry itself is applied. At most `TIMERS_PER_ENTRY_MAX` fire at one entry, so a command can be
    /// applied while other timers are still overdue.
    fn on_timer(&mut self, key: TimerKey, context: &mut Context<Self>) {
        let _ = (key, context);
    }

    /// Called when the group is upgraded to a later version of the machine, which need not be the newest. `options` are
    /// the options to use from then on.
    ///
    /// This is called only if the machine has kept commands (see `ApplyKept`). Such a machine stays in place, so that
    /// it retains its `Kept` handles. Other machines are recreated instead, by [`Residual::raise`] if they have a
    /// residual.
    fn on_raise(&mut self, options: Self::Options) {
        let _ = options;
    }

    /// Decides whether `margay keyspace alter` may replace the options `old` with `new`. The default refuses every
    /// change.
    ///
    /// If the change is allowed, each replica recreates the machine with the new options, at the same log index. The
    /// state is carried over through the residual, if the machine has one. A machine with kept commands gets a call of
    /// [`Self::on_alter`] instead. In both cases, the machine must cope with a new limit that is below its current
    /// usage.
    ///
    /// # Errors
    /// Returns the reason for a refusal, which is shown to the operator.
    fn may_alter(old: &Self::Options, new: &Self::Options) -> Result<(), &'static str> {
        let _ = (old, new);
        Err("the machine does not let its options change")
    }

    /// Called with the new options after `margay keyspace alter`, if the machine has kept commands. Such a machine is
    /// changed in place, because its residual alone is not enough to recreate it.
    ///
    /// The behaviour of `ApplyKept::reinstate` must not depend on options that can change.
    fn on_alter(&mut self, options: Self::Options) {
        let _ = options;
    }

    /// Adds state to a hash that tests and the simulator compare. The hash always covers the residual. Implement this
    /// for other state that survives a restart, such as the state that is rebuilt from kept commands.
    fn digest(&self, digest: &mut Digest) {
        let _ = digest;
    }

    /// Lets the machine preview the next commands, so that it can prefetch their data. A command on a large state
    /// spends most of its time on cache misses. With [`Map::prefetch`](crate::shared::Map::prefetch), the cache misses
    /// of several commands overlap.
    ///
    /// The call is only a hint: replicas may see different commands here, kept commands are left out, and some of the
    /// commands may never be applied. So the method must have no effect on the state, and changing it needs no new
    /// version. A panic in it does not stop the machine.
    fn look_ahead(&self, upcoming: &Upcoming<'_, Self>) {
        let _ = upcoming;
    }

    /// Returns the size of the state and how close it is to its limits. Margay reports the result in the keyspace's
    /// metrics and health, and uses it to plan checkpoints and memory.
    ///
    /// Any replica may call this many times a second, so it must be quick. It has no effect on the state, so changing
    /// it needs no new version.
    fn fullness(&self) -> Option<Fullness> {
        None
    }

    /// Returns a command that frees disk space or memory, if the machine holds data that it can do without, such as a
    /// history. Return `None` when nothing is left to free.
    ///
    /// While disks or memory stay full, the leader submits the command at most every two seconds. The command has no
    /// [`Commit::session`]. The leader also lets a limited number of timers fire, so timers can finish the deletion.
    /// Changing this method needs no new version.
    fn cleanup(&self) -> Option<Cleanup<Self>> {
        None
    }

    /// Reports numbers about the state, for the metrics of the keyspace. The leader calls this when its node collects
    /// metrics, so it must be quick. It has no effect on the state, so changing it needs no new version.
    fn gauges(&self, gauges: &mut Gauges) {
        let _ = gauges;
    }
}

impl<M: Machine> Context<'_, M> {
    /// Sends an event to a session. The session's client receives the event at most once, and in order with its other
    /// events and answers. Events can be lost if the client falls too far behind (see `Overflow`), or if the session
    /// ends.
    ///
    /// # Errors
    /// See [`PublishError`].
    pub fn publish(&mut self, session: SessionId, event: &M::Event) -> Result<(), PublishError> {
        self.scope.publish([session], event)
    }

    /// Sends an event to several sessions. The event is encoded and stored once.
    ///
    /// # Errors
    /// See [`PublishError`]. If some of the sessions are not open, the others still get the event.
    pub fn publish_to(
        &mut self,
        sessions: impl IntoIterator<Item = SessionId>,
        event: &M::Event,
    ) -> Result<(), PublishError> {
        self.scope.publish(sessions, event)
    }

    /// Sends an event to all open sessions. The event is encoded and stored once.
    ///
    /// # Errors
    /// See [`PublishError`].
    pub fn publish_all(&mut self, event: &M::Event) -> Result<(), PublishError> {
        self.publish_to(self.sessions(), event)
    }
}

/// Implements the command `C` for a machine. The command's log entry can be deleted once a checkpoint contains its
/// effect.
///
/// # Examples
///
/// ```
/// # use margay_machine::{Apply, Commit, Context, Machine, Never, Residual, operations, testing};
/// # use serde::{Deserialize, Serialize};
/// # impl Machine for Tickets { type Options = (); type Event = Never; fn new(_: ()) -> Self { Self(100) } }
/// # impl Residual for Tickets {
/// #     type Frozen = u32;
/// #     fn freeze(&self) -> u32 { self.0 }
/// #     fn restore(_: (), left: u32) -> Self { Self(left) }
/// # }
/// #[derive(Serialize, Deserialize)]
/// pub struct Buy(u32);
///
/// pub struct Tickets(u32); // starts with 100 tickets
/// operations! { Tickets { command 1 Buy; residual } }
///
/// impl Apply<Buy> for Tickets {
///     type Output = Option<u32>; // the remaining tickets, or `None` if there are too few
///     fn apply(&mut self, commit: Commit<Buy>, _: &mut Context<Self>) -> Option<u32> {
///         self.0 = self.0.checked_sub(commit.command.0)?;
///         Some(self.0)
///     }
/// }
///
/// let mut host = testing::Host::<Tickets>::new();
/// let session = host.open();
/// assert_eq!(host.call(session, &Buy(70)), Some(30));
/// assert_eq!(host.call(session, &Buy(70)), None);
/// ```
pub trait Apply<C>: Machine {
    /// The result for the client. If the client retries the command in its session, it gets the same result again.
    /// Errors of your application are results, too.
    type Output: Encode;
    /// The maximum size of the encoded output. Every replica replaces a larger output with an error that says so.
    /// Admission control assumes this size for each command, so do not declare more than you need.
    const OUTPUT_BYTES_MAX: usize = 4096;
    /// The first version of the machine that has this command. While an older version is in force, leaders refuse the
    /// command, because a replica with an older binary would stop at it.
    const SINCE: u32 = 1;
    /// Whether the command can make the state larger. Set it to `false` for a command such as a deletion, so that the
    /// command is still accepted when disks or memory are almost full. Only leaders use this value, so changing it
    /// needs no new version.
    const GROWS_STATE: bool = true;

    /// Returns whether this particular command must be refused while disks or memory are almost full. The default is
    /// `GROWS_STATE`. Implement it if the decision depends on the command or the state. For example, a transaction that
    /// only deletes could be accepted. Changing this method needs no new version.
    fn needs_room(&self, command: &C, shortage: Shortage) -> bool {
        let _ = (command, shortage);
        Self::GROWS_STATE
    }

    /// Estimates the memory, in bytes, that applying this command would take. Implement it if that is far more than the
    /// size of the command. For example, a short command may delete many keys, and a history may record each deletion.
    /// Leaders use the estimate to admit only as many commands at once as fit into their memory.
    ///
    /// The method is called for each command, so it must be quick. Changing it needs no new version.
    fn growth_bytes(&self, command: &C) -> usize {
        let _ = command;
        0
    }

    /// Estimates how many separate items of the state this command changes, such as the keys of a batch of puts.
    /// Implement it if that can be far more than one.
    ///
    /// While a checkpoint is written, each change copies the part of the state around its item. If those copies take
    /// too much memory, the leader limits the rate of commands by this estimate. Changing it needs no new version.
    fn changed_items(&self, command: &C) -> usize {
        let _ = command;
        1
    }

    /// Applies the command to the state. The result must be the same on every replica.
    fn apply(&mut self, commit: Commit<C>, context: &mut Context<Self>) -> Self::Output;
}

/// Implements a *kept* command, whose log entry may stay on disk as part of the state, so that checkpoints need not
/// write its effect again. List the command as `kept` in [`operations!`](crate::operations).
///
/// After a restart, a machine is rebuilt from its residual (the state in its checkpoint), and then from each entry that
/// it still keeps, in the order of the log. So a kept command does not compile without [`Self::reinstate`]:
///
/// ```compile_fail,E0046
/// # use margay_machine::{ApplyKept, Commit, Context, Keep, Kept, Machine, Never};
/// # struct Last(Option<Kept<u64>>);
/// # impl Machine for Last {
/// #     type Options = ();
/// #     type Event = Never;
/// #     fn new(_: ()) -> Self {
/// #         Last(None)
/// #     }
/// # }
/// impl ApplyKept<u64> for Last {
///     type Output = ();
///     fn apply(&mut self, commit: Commit<u64>, keep: Keep<'_>, _: &mut Context<Self>) {
///         self.0 = Some(keep.with(commit.command));
///     }
/// }
/// ```
///
/// # Examples
///
/// ```
/// # use margay_machine::{ApplyKept, Commit, Context, Keep, Kept, Live, Machine, Never, operations, testing};
/// # use serde::{Deserialize, Serialize};
/// # impl Machine for Last { type Options = (); type Event = Never; fn new(_: ()) -> Self { Self(None) } }
/// #[derive(Serialize, Deserialize)]
/// pub struct Set(u64);
///
/// pub struct Last(Option<Kept<u64>>);
/// operations! { Last { kept 1 Set; } }
///
/// impl ApplyKept<Set> for Last {
///     type Output = ();
///     fn apply(&mut self, commit: Commit<Set>, keep: Keep<'_>, _: &mut Context<Self>) {
///         self.0 = Some(keep.with(commit.command.0)); // releases the entry of the previous value
///     }
///     fn reinstate(&mut self, live: Live<'_, Set>, keep: Keep<'_>) {
///         self.0 = Some(keep.with(live.command.0));
///     }
/// }
///
/// let mut host = testing::Host::<Last>::new();
/// let session = host.open();
/// host.call(session, &Set(1));
/// host.call(session, &Set(2));
/// host.rebuild(); // calls `reinstate` for the second entry only
/// assert_eq!(host.machine().0.as_deref(), Some(&2));
/// ```
pub trait ApplyKept<C>: Machine {
    /// See [`Apply::Output`].
    type Output: Encode;
    /// See [`Apply::OUTPUT_BYTES_MAX`].
    const OUTPUT_BYTES_MAX: usize = 4096;
    /// See [`Apply::SINCE`].
    const SINCE: u32 = 1;
    /// See [`Apply::GROWS_STATE`].
    const GROWS_STATE: bool = true;

    /// Returns the number of parts of the command. A part is an effect that can be kept and released separately, with
    /// [`Keep::part`].
    fn parts(command: &C) -> u16 {
        let _ = command;
        1
    }

    /// Applies the command to the state. Its entry stays in the log for as long as the machine owns a `Kept` that was
    /// made with `keep`.
    fn apply(
        &mut self,
        commit: Commit<C>,
        keep: Keep<'_>,
        context: &mut Context<Self>,
    ) -> Self::Output;

    /// Restores the effects of a command whose entry is still kept, while the machine is being rebuilt.
    ///
    /// Do not check the command's conditions again: the entry would not be kept if `apply` had rejected it. The method
    /// must create a `Kept` for each part in [`Live::parts`], and must not drop any `Kept`.
    fn reinstate(&mut self, live: Live<'_, C>, keep: Keep<'_>);
}

/// Implements the query `Q` for a machine. The answer can borrow from the state.
///
/// # Examples
///
/// ```
/// # use margay_machine::{Answer, Apply, Commit, Context, Machine, Never, Residual, View, operations, testing};
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Serialize, Deserialize)]
/// # pub struct Push(String);
/// # impl Machine for Names { type Options = (); type Event = Never; fn new(_: ()) -> Self { Self(Vec::new()) } }
/// # impl Apply<Push> for Names {
/// #     type Output = ();
/// #     fn apply(&mut self, commit: Commit<Push>, _: &mut Context<Self>) { self.0.push(commit.command.0); }
/// # }
/// # impl Residual for Names {
/// #     type Frozen = Vec<String>;
/// #     fn freeze(&self) -> Vec<String> { self.0.clone() }
/// #     fn restore(_: (), names: Vec<String>) -> Self { Self(names) }
/// # }
/// #[derive(Serialize, Deserialize)]
/// pub struct Newest;
///
/// pub struct Names(Vec<String>);
/// operations! { Names { command 1 Push; query 1 Newest; residual } }
///
/// impl Answer<Newest> for Names {
///     type Output<'a> = Option<&'a str>;
///     fn answer<'a>(&'a self, _: Newest, _: &View) -> Option<&'a str> {
///         self.0.last().map(|name| name.as_str())
///     }
/// }
///
/// let mut host = testing::Host::<Names>::new();
/// let session = host.open();
/// host.call(session, &Push("Ada".to_owned()));
/// host.query(session, &Newest, |name| assert_eq!(name, Some("Ada")));
/// ```
pub trait Answer<Q>: Machine {
    /// The answer for the client. It must fit into one network frame, which holds slightly more than 1 MiB. A larger
    /// answer is replaced by an error, so return large collections in pages.
    type Output<'a>: Encode;

    /// Answers the query without changing the state.
    fn answer<'a>(&'a self, query: Q, view: &View) -> Self::Output<'a>;
}

/// Saves and restores the *residual*, which is the state that a machine writes into a checkpoint (a snapshot).
///
/// # Examples
///
/// ```
/// # use margay_machine::{Apply, Commit, Context, Machine, Never, Residual, operations, shared, testing};
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Serialize, Deserialize)]
/// # pub struct Put { key: u64, value: u64 }
/// # impl Machine for Table {
/// #     type Options = ();
/// #     type Event = Never;
/// #     fn new(_: ()) -> Self { Self(shared::Map::new()) }
/// # }
/// # impl Apply<Put> for Table {
/// #     type Output = ();
/// #     fn apply(&mut self, commit: Commit<Put>, _: &mut Context<Self>) {
/// #         self.0.insert(commit.command.key, commit.command.value);
/// #     }
/// # }
/// pub struct Table(shared::Map<u64, u64>);
/// operations! { Table { command 1 Put; residual } }
///
/// impl Residual for Table {
///     type Frozen = shared::Map<u64, u64>;
///     fn freeze(&self) -> Self::Frozen {
///         self.0.clone() // takes constant time
///     }
///     fn restore(_: (), map: Self::Frozen) -> Self {
///         Self(map)
///     }
/// }
///
/// let mut host = testing::Host::<Table>::new();
/// let session = host.open();
/// host.call(session, &Put { key: 1, value: 7 });
/// host.rebuild(); // freezes and restores the machine, as a restart does
/// assert_eq!(host.machine().0.get(&1_u64), Some(&7));
/// ```
pub trait Residual: Machine {
    /// A snapshot of the state at one index. It is encoded later, possibly by another thread.
    type Frozen: Encode + DecodeOwned + Send + 'static;
    /// The first version of the machine that encodes [`Self::Frozen`] in the current format. The default assumes that
    /// the newest version changed the format. If it did not, set this to the version that did.
    ///
    /// Checkpoints from this version on are decoded directly. Older ones may need [`Self::restore_old`], which holds
    /// all their bytes in memory at once.
    const FROZEN_SINCE: u32 = Self::VERSION;

    /// Takes a snapshot of the state. This should take constant time, so keep large collections in a `shared::Map`.
    fn freeze(&self) -> Self::Frozen;

    /// Recreates the machine from a snapshot that `freeze` took.
    fn restore(options: Self::Options, frozen: Self::Frozen) -> Self;

    /// Restores the machine from a state that an older version wrote. Implement it when [`Self::Frozen`] has changed.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid state of that version.
    fn restore_old(
        version: u32,
        options: Self::Options,
        bytes: &[u8],
    ) -> Result<Self, DecodeError> {
        let frozen = Self::read_old(version, &mut Stream::of(bytes.to_vec()));
        Ok(Self::restore(
            options,
            frozen.unwrap_or_else(|| Self::Frozen::decode(bytes))?,
        ))
    }

    /// Decodes the state of an older version piece by piece, as an alternative to [`Self::restore_old`]. Implement it
    /// if the state may be large, so that its bytes are never in memory all at once.
    ///
    /// Returns `None`, without reading from `bytes`, if it does not handle this version. The default always returns
    /// `None`.
    fn read_old(version: u32, bytes: &mut Stream) -> Option<Result<Self::Frozen, DecodeError>> {
        let _ = (version, bytes);
        None
    }

    /// Writes a state in the format of an older version that is still in force, so that a node can be rolled back to
    /// the binary of that version. Implement it when [`Self::Frozen`] has changed.
    fn write_old(version: u32, frozen: &Self::Frozen, sink: &mut dyn Sink) {
        let _ = version;
        sink.on_unconverted_state();
        frozen.encode_to(sink);
    }

    /// Called when the group is upgraded to a later version of the machine, which need not be the newest. Returns the
    /// machine to continue with, which uses `options` from then on. The default freezes the machine and restores it.
    ///
    /// A machine with kept commands gets a call of `Machine::on_raise` instead.
    #[must_use]
    fn raise(self, options: Self::Options) -> Self {
        let frozen = self.freeze();
        Self::restore(options, frozen)
    }
}

/// The event type of a machine that publishes no events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "postcard", derive(serde::Serialize, serde::Deserialize))]
pub enum Never {}

#[cfg(not(feature = "postcard"))]
mod without_serde {
    use super::Never;
    use crate::encoding::codec::{Decode, Encode};
    use crate::encoding::pieces::DecodeError;
    use alloc::vec::Vec;

    impl Encode for Never {
        fn encode(&self, _: &mut Vec<u8>) {
            match *self {}
        }
    }

    impl Decode<'_> for Never {
        fn decode(_: &[u8]) -> Result<Self, DecodeError> {
            Err(DecodeError)
        }
    }

    impl Encode for () {
        fn encode(&self, _: &mut Vec<u8>) {}
    }

    impl Decode<'_> for () {
        fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
            if bytes.is_empty() {
                Ok(())
            } else {
                Err(DecodeError)
            }
        }
    }
}

/// A command or a query as a client has sent it: its id, and its encoded input.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub enum EncodedOperation<'a> {
    Command(OperationId, &'a [u8]),
    Query(OperationId, &'a [u8]),
}
