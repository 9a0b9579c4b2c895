//! Margay's implementation of Raft, as a deterministic state machine that does no I/O of its own.
//!
//! A [`Replica`] is one member of one Raft group. Its *caller* passes in messages, ticks, proposals and completed
//! writes, and executes the resulting [`Effect`]s in order. In the server, the caller is a shard (the thread that runs
//! the replicas of one core). Test scripts and the simulator drive the same code. The crate is `no_std`, so that it
//! cannot use clocks, threads or hidden randomness.
//!
//! ```text
//!   messages ──────────┐                        ┌──> writes (hard state, truncations, entries)
//!   ticks ─────────────┤      ┌─────────┐       ├──> messages to send
//!   proposals ─────────┼────> │ Replica │ ────> ┼──> a new commit index
//!   reads ─────────────┤      └─────────┘       ├──> reads that may be served
//!   completed writes ──┘                        └──> role and configuration changes
//! ```
//!
//! The caller stores the entries. The replica knows only their index, term, kind and size, and refers to them by index
//! ranges. The only payloads that it reads are those of configuration entries. A configuration takes effect as soon as
//! it is appended.
//!
//! Comments cite the *thesis*: Diego Ongaro, *Consensus: Bridging Theory and Practice*, 2014.
//!
//! # Modules
//!
//! The modules form four layers, listed from top to bottom. No module imports from a higher layer.
//!
//! 1. `leadership` (elections, roles, timeouts) and `agreement` (replication, membership changes, reads) implement the
//!    protocol, as methods of [`Replica`].
//! 2. `replica` defines the struct, and dispatches inputs to those methods. `hard_state` saves the term and the vote,
//!    `status` has getters, and `invariants` checks the state.
//! 3. `state` defines the components of a replica's state.
//! 4. `interface` defines messages, effects, entries, options and configurations.
//!
//! # Invariants
//!
//! * A replica's term and commit index never decrease while it runs.
//! * A vote or an acknowledgement is sent only after the state that it reports is durable.
//! * A replica never truncates an entry that it knows to be committed.
//! * The same inputs and the same seed produce the same effects.
//!
//! # Rules for the caller
//!
//! * Execute the effects of one input before passing in the next. Call `flush` once after each batch of inputs, unless
//!   `may_defer_flush` allows postponing it.
//! * Perform writes in the order of their ids, including the writes of proposed entries. Report a write only when it is
//!   durable.
//! * When a peer has restarted, call `on_member_restart` before passing in the first message from its new process. Drop
//!   the messages from its old process.
//! * At startup, pass in only a commit index that was read from the replica's own disk.
//!
//! # Tasks that are left to the caller
//!
//! * Measuring the leader's lease on a real clock. See [`Replica::lease_end`].
//! * Sending a checkpoint (a snapshot) to a member that needs entries which were compacted away. Such a member is in
//!   the mode [`ReplicationMode::Stream`]. The receiving side passes the checkpoint to [`Replica::install`].
//! * Deciding from a learner's progress when to promote it to a voter.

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
