//! The checkers, which watch a simulated run and fail it if Margay breaks a guarantee. Each file checks one topic.

pub mod agreement;
pub(crate) mod commit_timeline;
pub mod durability;
pub(crate) mod events;
pub mod histories;
pub(crate) mod kept_entries;
pub mod replay;
pub mod session_activity;
pub mod votes;
