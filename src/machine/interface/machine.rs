//! The traits that a machine implements.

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
use margay_types::SessionId;

/// The largest output that may be declared.
pub const OUTPUT_BYTES_CEILING: usize = 64 << 10;

/// The replicated state machine of a group.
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
/// A machine must be deterministic: its state may depend only on its commands and their log time. So it uses no clock
/// except `commit.time`, no random numbers except [`Context::random`], no order of hash maps, and no I/O. It must
/// also be quick, because it runs on the thread of its shard.
///
/// Log time stops while the group has no leader. So a timeout of ten seconds does not expire during an outage. Queries
/// only see the time of the last entry, which can be old, so decide in commands what has expired.
///
/// Replicas are compared by the outputs of their commands. A command without an output hides a difference until another
/// command reveals it. So return something that depends on the state, such as a count.
pub trait Machine: Sized + 'static {
    /// The options of a keyspace. They are chosen when it is created, and replicated. Without any, the default applies.
    type Options: DecodeOwned + Default;
    /// The events that the machine sends to sessions; `Never` if there are none.
    type Event: Encode + DecodeOwned;
    /// The name by which clients recognize the machine. They refuse a keyspace of another one, where their commands
    /// could decode as something else. Use the name under which the server registers it.
    const NAME: Option<&'static str> = None;
    /// The newest version of the machine. Raise it with every change that affects the result of old entries: the effect
    /// of an operation, a limit, or the default of an option. A group keeps its version until an operator raises it,
    /// and a binary without the version in force refuses the group.
    ///
    /// Even a new version must not change the fields of a published command, query or output: old clients and log
    /// entries still use them. Add a new operation instead.
    const VERSION: u32 = 1;
    /// The oldest version that this type still behaves like: see [`Context::version`]. If it is below
    /// [`Self::VERSION`], the nodes of a cluster can get the new binary one by one.
    const VERSION_OLDEST: u32 = Self::VERSION;
    /// The versions that brought no new command. New groups can begin with an older version, as they must during an
    /// upgrade, only if each later one is in this list or is the [`Apply::SINCE`] of a command.
    const VERSIONS_WITHOUT_COMMANDS: &'static [u32] = &[];
    /// How long a command of level `Linearizable` waits at most until its events are received.
    const EVENT_WAIT_MS_MAX: u32 = 5_000;
    /// Whether clients may send commands of level `None`. Their [`Commit::session`] is `None`, so set this only if no
    /// command relies on a session.
    const TAKES_LOOSE_COMMANDS: bool = false;
    /// The ids of the commands that a principal with the role `read` may send, such as one that subscribes to events.
    /// They must change nothing that others see. A change of the list needs no new version.
    const COMMANDS_FOR_READERS: &'static [u16] = &[];
    /// The ids of the commands that hold something until their session ends, such as a lock. Callers of a gateway share
    /// a session unless they use a WebSocket, so it warns of these, or refuses them. A change needs no new version.
    const COMMANDS_THAT_HOLD: &'static [u16] = &[];

    /// Decodes the options that an older version wrote. Implement it when the type of the options has changed.
    ///
    /// The options must then implement `Serialize`, so that they can be stored anew when the version is raised.
    /// Otherwise the old bytes stay, and the new version reads them as its own.
    ///
    /// # Errors
    /// If the bytes are not options of that version.
    fn options_of(version: u32, bytes: &[u8]) -> Result<Self::Options, DecodeError> {
        let _ = version;
        Self::Options::decode(bytes)
    }

    /// Creates the machine of a new group.
    fn new(options: Self::Options) -> Self;

    /// Called when a session begins or ends, at that place in the log.
    fn on_session(
        &mut self,
        session: SessionId,
        change: SessionChange,
        context: &mut Context<Self>,
    ) {
        let _ = (session, change, context);
    }

    /// Called when a timer of [`Context::schedule`] is due, before whatever else the entry does.
    fn on_timer(&mut self, key: TimerKey, context: &mut Context<Self>) {
        let _ = (key, context);
    }

    /// Called instead of [`Residual::raise`] if the machine has kept commands: it stays as it is, with all its handles.
    /// From here on [`Machine::VERSION`] is in force, with these options.
    fn on_raise(&mut self, options: Self::Options) {
        let _ = options;
    }

    /// Whether `margay keyspace alter` may put these options in the place of those. By default it may not.
    ///
    /// The machine is then restored from its residual with the new options, at one index on all replicas. So it must
    /// bear a limit that is below what is in use. A machine with kept commands gets [`Self::on_alter`] instead.
    ///
    /// # Errors
    /// Why not, for the operator.
    fn may_alter(old: &Self::Options, new: &Self::Options) -> Result<(), &'static str> {
        let _ = (old, new);
        Err("the machine does not let its options change")
    }

    /// Gives a machine with kept commands its new options: it cannot be restored without its entries. What `reinstate`
    /// does must not depend on options that can change.
    fn on_alter(&mut self, options: Self::Options) {
        let _ = options;
    }

    /// Adds state to a digest that tests and the simulator compare. The digest always contains the residual; implement
    /// this for state that is restored but not part of the residual.
    fn digest(&self, digest: &mut Digest) {
        let _ = digest;
    }

    /// Shows the machine some commands before it applies them. A command on a large state spends most of its time
    /// waiting for memory, and [`Map::prefetch`](crate::shared::Map::prefetch) lets all of these wait at once.
    ///
    /// It is only a hint: replicas see different commands here, and some are never applied. So it must have no effect,
    /// and a change needs no new version. A panic in it stops nothing.
    fn look_ahead(&self, upcoming: &Upcoming<'_, Self>) {
        let _ = upcoming;
    }

    /// How large the state is, and how near to its limits, for the metrics of the keyspace. Any replica may be asked
    /// many times a second, so it must be quick. It has no effect on the state, so a change needs no new version.
    fn fullness(&self) -> Option<Fullness> {
        None
    }

    /// A command that frees room, while the machine holds something that it can do without, such as a history. When
    /// disks or memory stay full, the leader submits it every two seconds, with no [`Commit::session`], and lets
    /// timers fire. Return `None` when nothing is left to free. A change needs no new version.
    fn cleanup(&self) -> Option<Cleanup<Self>> {
        None
    }

    /// Reports numbers about the state, for the metrics of the keyspace. The leader is asked once a second at most, so
    /// it must be quick. It has no effect on the state, so a change needs no new version.
    fn gauges(&self, gauges: &mut Gauges) {
        let _ = gauges;
    }
}

impl<M: Machine> Context<'_, M> {
    /// Sends an event to a session. Its client gets it once, and in order with its other events and answers.
    ///
    /// # Errors
    /// See [`PublishError`].
    pub fn publish(&mut self, session: SessionId, event: &M::Event) -> Result<(), PublishError> {
        self.scope.publish([session], event)
    }

    /// Sends an event to several sessions. It is encoded and stored once.
    ///
    /// # Errors
    /// See [`PublishError`]. If some of the sessions are not open, the others get the event all the same.
    pub fn publish_to(
        &mut self,
        sessions: impl IntoIterator<Item = SessionId>,
        event: &M::Event,
    ) -> Result<(), PublishError> {
        self.scope.publish(sessions, event)
    }

    /// Sends an event to all open sessions. It is encoded and stored once.
    ///
    /// # Errors
    /// See [`PublishError`].
    pub fn publish_all(&mut self, event: &M::Event) -> Result<(), PublishError> {
        self.publish_to(self.sessions(), event)
    }
}

/// Applies a command. Its entry can be deleted when a residual contains its effect.
pub trait Apply<C>: Machine {
    /// The result for the client. If the client repeats the command, it gets the same result again. Errors of your
    /// application are results, too.
    type Output: Encode;
    /// The size of the largest encoded output. On every replica, a larger one is replaced by an error that says so.
    /// Commands are admitted by this size, so do not declare more than you need.
    const OUTPUT_BYTES_MAX: usize = 4096;
    /// The first version of the machine that has this command. While an older one is in force, leaders refuse the
    /// command, because a replica with an older binary would stop at it.
    const SINCE: u32 = 1;
    /// Whether the command can make the state larger. One that cannot, such as a deletion, is still accepted when disks
    /// or memory are almost full. Only leaders look at this, so a change needs no new version.
    const GROWS_STATE: bool = true;

    /// Whether this very command is refused while disks or memory are almost full. Implement it if that depends on the
    /// command or the state, as for a transaction that may only delete. A change needs no new version.
    fn needs_room(&self, command: &C, shortage: Shortage) -> bool {
        let _ = (command, shortage);
        Self::GROWS_STATE
    }

    /// About the memory that this command would take, if that is far more than its own size, as for a deletion of many
    /// keys that a history keeps. Leaders then admit no more such commands at once than they have room for. It is asked
    /// for each command, so it must be quick. A change needs no new version.
    fn growth_bytes(&self, command: &C) -> usize {
        let _ = command;
        0
    }

    /// Changes the state. The result must be the same on every replica.
    fn apply(&mut self, commit: Commit<C>, context: &mut Context<Self>) -> Self::Output;
}

/// Applies a command whose entry may stay in the log, so that no checkpoint has to write its effect again. List it as
/// `kept` in [`operations!`](crate::operations).
///
/// A machine is rebuilt from its residual, and then from each entry that it still keeps, in the order of the log. So a
/// kept command does not compile without [`Self::reinstate`]:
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
pub trait ApplyKept<C>: Machine {
    /// See [`Apply::Output`].
    type Output: Encode;
    /// See [`Apply::OUTPUT_BYTES_MAX`].
    const OUTPUT_BYTES_MAX: usize = 4096;
    /// See [`Apply::SINCE`].
    const SINCE: u32 = 1;
    /// See [`Apply::GROWS_STATE`].
    const GROWS_STATE: bool = true;

    /// The number of effects that can be kept one by one, with [`Keep::part`].
    fn parts(command: &C) -> u16 {
        let _ = command;
        1
    }

    /// Changes the state. The entry stays for as long as the machine owns what `keep` returns.
    fn apply(
        &mut self,
        commit: Commit<C>,
        keep: Keep<'_>,
        context: &mut Context<Self>,
    ) -> Self::Output;

    /// Puts back what still lives of a command. It decides nothing: that the entry lives proves that it was accepted.
    /// It must keep each of [`Live::parts`], and release nothing.
    fn reinstate(&mut self, live: Live<'_, C>, keep: Keep<'_>);
}

/// Answers a query. The answer can borrow from the state.
pub trait Answer<Q>: Machine {
    /// The answer for the client. If it is larger than 1 MiB, it is replaced by an error that says so: return large
    /// collections in pages.
    type Output<'a>: Encode;

    /// Answers the query without changing the state.
    fn answer<'a>(&'a self, query: Q, view: &View) -> Self::Output<'a>;
}

/// The state that a checkpoint must hold.
pub trait Residual: Machine {
    /// The state at one index, encoded later and by another thread.
    type Frozen: Encode + DecodeOwned + Send + 'static;
    /// The first version that wrote [`Self::Frozen`] as this one does. Lower it if a new version leaves the state as it
    /// was: [`Self::restore_old`] needs all bytes of a state in memory at once.
    const FROZEN_SINCE: u32 = Self::VERSION;

    /// Takes the state as it is, in constant time: see `shared::Map`.
    fn freeze(&self) -> Self::Frozen;

    /// The machine that froze it.
    fn restore(options: Self::Options, frozen: Self::Frozen) -> Self;

    /// Restores the machine from a state that an older version wrote. Implement it when [`Self::Frozen`] has changed.
    ///
    /// # Errors
    /// If the bytes are not a state of that version.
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

    /// Reads the state of an older version piece by piece, in the place of [`Self::restore_old`]. Implement it if the
    /// state may be large: its bytes are then never in memory as a whole. `None` means that nothing was read.
    fn read_old(version: u32, bytes: &mut Stream) -> Option<Result<Self::Frozen, DecodeError>> {
        let _ = (version, bytes);
        None
    }

    /// Writes a state as the older version did that is still in force, so that its binary can be
    /// put back. Needed when [`Self::Frozen`] has changed.
    fn write_old(version: u32, frozen: &Self::Frozen, sink: &mut dyn Sink) {
        let _ = version;
        sink.on_unconverted_state();
        frozen.encode_to(sink);
    }

    /// From here on [`Machine::VERSION`] is in force, with these options.
    #[must_use]
    fn raise(self, options: Self::Options) -> Self {
        let frozen = self.freeze();
        Self::restore(options, frozen)
    }
}

/// The event of a machine that publishes none.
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
