//! The Raft core. Inputs change its state and produce effects; it does no I/O of its own.
//!
//! A [`Replica`] is the member of one group on one node. Its host (a shard, a test script or the simulator) passes in
//! messages, ticks, proposals and completed writes, and executes the resulting [`Effect`]s in order. The crate is
//! `no_std`, so that it cannot use clocks, threads or hidden randomness.
//!
//! ```text
//!   messages ──┐                                 ┌──> writes   (hard state, truncation, entries)
//!   ticks ─────┤      ┌───────────────────┐      ├──> sends    (never before what they promise is durable)
//!   proposals ─┼────> │      Replica      │ ───> ┼──> commit moves
//!   reads ─────┤      └───────────────────┘      ├──> reads may be served
//!   written ───┘                                 └──> role and configuration changes
//! ```
//!
//! The modules of the crate, top layer first. Each imports only from the layers below it. Calls also go up: the top
//! layer adds methods to [`Replica`], and `replica` passes each input on to them.
//!
//! ```text
//!   leadership     who leads: elections, roles, time         agreement    entries, members and reads
//!   replica        one replica, and every input to it        (`status` reports on it, `invariants` checks it)
//!   state          the parts of its state, each with its own rules
//!   interface      messages, effects, entries, options, configurations
//! ```
//!
//! The host stores the entries. The core knows only their index, term, kind and size, and refers to ranges of them. It
//! reads only configuration entries, which take effect as soon as they are appended.
//!
//! The host must follow these rules:
//! * It executes the effects of one input before it passes in the next, and calls `flush` once per turn, unless
//!   `may_defer_flush` lets it wait.
//! * It writes in the order of the write ids, including the records of proposals, and reports a write only when it is
//!   durable.
//! * It calls `on_member_restart` before the first message from a new process of a peer, and drops messages from the
//!   old one.
//! * It takes a commit index only from its own disk.
//!
//! Not done here: the clock of a lease, see [`Replica::lease_end`]; sending a checkpoint to a member whose next entry
//! was deleted from the log, which the host does for members with [`ReplicationMode::Stream`], and whose receiver tells
//! the core with [`Replica::install`]; and the decision when a learner may vote, which the host makes from its
//! progress.

#![no_std]

extern crate alloc;

mod agreement;
mod hard_state;
mod interface;
mod invariants;
mod leadership;
mod replica;
mod state;
mod status;
#[cfg(test)]
mod tests;

pub use agreement::membership::{ChangeError, TargetMembers};
pub use agreement::refill::RefillMode;
pub use interface::configuration::{Configuration, ConfigurationError, Member};
pub use interface::effects::{Effect, ReadId, ReadRefusal, Role, WriteId};
pub use interface::entry::{EntryKind, EntryView, HardState, Position, Standing};
pub use interface::lineage::{Lineage, LineageBody, LineageMessage};
pub use interface::message::{AppendEntries, Message, Round};
pub use interface::options::Options;
pub use interface::plan::{LearnerIntent, Plan};
pub use interface::recollection::{MemberPromises, Memory, PossibleLosses};
pub use interface::{configuration, message, options};
pub use leadership::transfer::TransferError;
pub use replica::{ApplyStatus, ProposeError, ProposedEntry, RecoveredState, Replica};
pub use state::log::TermRun;
pub use state::memory::Evidence;
pub use state::progress::{MemberProgress, ReplicationMode};
