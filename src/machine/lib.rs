//! The interface for writing replicated state machines, and the `Host` that runs them.
//!
//! To write a machine, implement [`Machine`]. Then implement [`Apply`] for each command and [`Answer`] for each query,
//! and list the commands and queries with [`operations!`]. [`Machine`] has a complete example. The module `testing`
//! runs a machine in unit tests.
//!
//! Each replica of a Raft group has one `Host`. The server passes it committed entries and gets their results back. The
//! host does no I/O. Its tasks are:
//!
//! * It dispatches commands and queries to the machine, by their ids.
//! * It manages client sessions, timers and events.
//! * It tracks *log time*, the group's replicated clock.
//! * It computes the *effect chain*, a running hash of all results. Replicas compare it to detect that they have
//!   diverged.
//!
//! The module `interface` contains the traits for machine authors, and `host` contains the `Host`. The other modules
//! support these two.
//!
//! Invariants:
//! * If the machine is deterministic, the replicated state depends only on the applied entries. Two hosts of a group
//!   that have applied the same entries have the same state, even if one of them was restored from a checkpoint in
//!   between.
//! * A session's commands are executed in the order of their sequence numbers, and none is executed twice.
//! * If the machine panics while it applies an entry, the host drops the machine and applies nothing more. This needs
//!   the feature `std`, without which the panic is not caught.
//!
//! All replicas must compute the same results, so this crate is `no_std`. The host thus cannot use clocks, threads,
//! sockets or randomly ordered hash maps by accident. The feature `std` adds `guard::catch`, which catches panics, and
//! the module `testing`. It also lets a checkpoint be verified without keeping the decoded state in memory.

#![no_std]

extern crate alloc;

mod encoding;
mod entries;
pub mod guard;
mod host;
mod interface;
pub mod kept;
mod results;
mod sessions;
pub mod shared;
#[cfg(feature = "std")]
pub mod testing;
mod types;

pub use encoding::codec::{Decode, DecodeOwned, Encode};
pub use encoding::digest::Digest;
pub use encoding::pieces::{Arena, DecodeError, Sink, Source, Stream};
pub use entries::limits::{
    ENDED_SESSIONS_MAX, EVENT_BYTES_MAX, GROUP_EVENT_BYTES_MAX, Limits, LimitsLayout,
    OUTPUT_OVERHEAD_BYTES, PENDING_EVENT_BYTES_MAX, PENDING_EVENTS_MAX, TIMER_NS_MAX, TIMER_NS_MIN,
    TIMERS_MAX, TIMERS_PER_ENTRY_MAX,
};
pub use entries::payload::{
    Callback, EXPIRIES_PER_ENTRY_MAX, Open, REFRESHES_PER_ENTRY_MAX, Refresh,
    SESSION_TIMEOUT_MS_DEFAULT, SESSION_TIMEOUT_MS_MAX, SESSION_TIMEOUT_MS_MIN, SessionNumber,
    Skip,
};
pub use entries::serials::{era_of, serial_at};
pub use interface::callback_scope::{PublishError, TimerError};
pub use interface::context::{Commit, Context, Place, SessionChange, View};
pub use interface::fullness::{Cleanup, Fullness, Shortage};
pub use interface::machine::{
    Answer, Apply, ApplyKept, EncodedOperation, Machine, Never, OUTPUT_BYTES_CEILING, Residual,
};
pub use interface::operations::{
    Call, Command, Frozen, OPERATION_ID_RESERVED, Operations, Query, SKIP, Thawed, Unfit,
};
pub use interface::timers::TimerKey;
pub use interface::upcoming::{NextCommand, Upcoming};
pub use kept::entry::{KeepingEntry, Live};
pub use kept::handle::{Keep, Kept};
pub use shared::session_map::SessionMap;

pub use interface::gauges::{GAUGES_MAX, Gauge, Gauges};

// The rest of the interface runs a machine. It is public for the server, and is no part of the interface for programs.
#[doc(hidden)]
pub use {
    entries::command_digest::CommandDigest,
    entries::command_header::{
        COMMAND_HEADER_BYTES, CommandHeader, CommandView, HeaderError, Level,
    },
    entries::input::{Input, InputError},
    entries::settings::{OUTPUTS_MAX, OutputLimit, Settings},
    host::checkpoint::FrozenHost,
    host::handles::Remains,
    host::host::Host,
    host::host_error::HostError,
    host::keep_alives::KeepAlives,
    host::outline::Outline,
    host::owning::Ownership,
    host::reading::{CheckedCommand, Outcome, QueryError, Refusal, SessionView},
    host::registry::{Registry, UnknownMachine},
    host::revoking::ListedSession,
    host::stopped::{StopReason, Stopped},
    host::thawed::ThawedHost,
    host::types::Types,
    kept::live_set::{LiveEntry, LiveOperation, LiveSet},
    results::answers::{Answers, HostAnswer, Recipient},
    results::code::Code,
    results::effect_chain::{CHAIN_HISTORY_COUNT, CHAIN_HISTORY_STRIDE},
    results::event::{Awaited, Event},
    sessions::session_table::End,
    types::comparison::Comparison,
    types::flaw::Flaw,
    types::shape::Role,
};

pub use margay_types::{
    ClientId, Index, LogTime, OperationId, Overflow, Rules, SequenceNumber, SessionId, Term,
};

/// Names that the macros of this crate use. Do not use them directly.
#[doc(hidden)]
pub mod macros {
    pub use crate::interface::gate::vet;
    pub use crate::interface::inspector::{AndWritten, Inspector, OnlyRead, Read};
    pub use crate::interface::{expansion, kept_expansion};
    pub use alloc::boxed::Box;
    pub use alloc::vec::Vec;
    pub use zerocopy;
}
