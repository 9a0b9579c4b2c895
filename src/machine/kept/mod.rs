//! Lets a state machine keep state in the log entries that created it, so that checkpoints need not write that state
//! again. See [`ApplyKept`](crate::ApplyKept).

pub(crate) mod entry;
pub(crate) mod handle;
pub(crate) mod live_set;
mod map;

pub use map::Map;
