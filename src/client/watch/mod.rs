//! Watches keys of the state machine `map`, and recovers from lost events, lost sessions and outages.
//!
//! In both clients, `Keyspace::watch` starts a watch, which yields [`Update`]s. A program that applies them in order
//! has an accurate copy of the watched keys at each [`Update::CaughtUp`], and later updates keep that copy current. For
//! the state machine `kv`, see [`crate::kv`].
//!
//! A watch has a *follower* for each group that holds watched keys. A follower is a background task or thread with its
//! own session. The followers send their updates into one channel, which also tracks the `Position` up to which the
//! program has read:
//!
//! ```text
//!   follower of group 1 ──┐
//!   follower of group 2 ──┴──> update channel ──> Watcher::next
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
