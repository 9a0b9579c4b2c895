//! Lets a state machine leave data in the log entries that created it, instead of writing the data again into each
//! checkpoint. Those entries are *kept*, which means that they are not removed from the log. See
//! [`ApplyKept`](crate::ApplyKept).

pub(crate) mod entry;
pub(crate) mod handle;
pub(crate) mod live_set;
mod map;

pub use map::Map;
