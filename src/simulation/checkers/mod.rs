//! Checkers of what must be true in every run: one promise per file.

pub mod agreement;
pub(crate) mod commit_timeline;
pub mod durability;
pub(crate) mod events;
pub mod histories;
pub(crate) mod kept_entries;
pub mod replay;
pub mod session_activity;
pub mod votes;
