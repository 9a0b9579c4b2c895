//! Checkers of what must be true in every run: one promise per file.

pub mod agreement;
pub mod durability;
pub(crate) mod events;
pub mod hearing;
pub mod histories;
pub(crate) mod keeping;
pub(crate) mod moments;
pub mod replay;
pub mod votes;
