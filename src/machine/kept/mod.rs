//! State that stays in the log entries which made it: see [`ApplyKept`](crate::ApplyKept).

pub(crate) mod entry;
pub(crate) mod handle;
pub(crate) mod live_set;
mod map;

pub use map::Map;
