//! Follows keys of a `map`, through lost events, lost sessions and outages.
//!
//! `Keyspace::watch` of either client begins a watch. It yields [`Update`]s. A program that applies them in order has a
//! true copy of its keys at each [`Update::CaughtUp`], and stays up to date from then on. For the machine `kv`, see
//! [`crate::kv`].
//!
//! ```text
//!   follower of group 1 ──┐
//!   follower of group 2 ──┼──> feed ──> Watcher::next         the feed knows the position of what was taken
//!   (a task or a thread,  │
//!    with its own session)┘
//! ```

mod follower;
mod group_access;
mod missed_changes;
mod options;
mod position;
mod update;
mod update_channel;

pub(crate) use follower::{Follower, IDLE_PROBE_INTERVAL, REOPEN_DELAY, classify_error};
pub(crate) use group_access::{GroupAccess, History, until_suspension};
pub use options::WatchOptions;
pub use position::{MalformedPosition, Position};
pub use update::{Interruption, ResetReason, Update, WatchError};
pub(crate) use update_channel::UpdateReceiver;
