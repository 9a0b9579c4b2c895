//! Watches keys of the state machine `map`, and recovers from lost events, lost sessions and outages. For the state
//! machine `kv`, see [`crate::kv`].
//!
//! In the blocking and the Tokio client, `Keyspace::watch` starts a watch, which yields [`Update`]s. A program applies
//! them in order to its copy of the watched keys. That copy is accurate at each [`Update::CaughtUp`], and later updates
//! keep it current. This assumes that the watch starts with the present values, or resumes from the position at which
//! the copy was saved.
//!
//! For each group that holds watched keys, a watch runs one background task (or thread) with its own session. The tasks
//! send their updates into one channel, which also tracks the `Position` up to which the program has read:
//!
//! ```text
//!   task of group 1 ──┐
//!   task of group 2 ──┴──> update channel ──> Watcher::next
//! ```

mod follower;
mod group_access;
mod missed_changes;
mod options;
mod position;
mod update;
mod update_channel;

pub(crate) use follower::{GroupWatchTask, IDLE_PROBE_INTERVAL, REOPEN_DELAY, classify_error};
pub(crate) use group_access::{GroupAccess, History, until_suspension};
pub use options::WatchOptions;
pub use position::{MalformedPosition, Position};
pub use update::{Interruption, ResetReason, Update, WatchError};
pub(crate) use update_channel::UpdateReceiver;
