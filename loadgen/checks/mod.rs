//! Checks that every command was applied exactly once and in order, and that all replicas agree.
//!
//! ```text
//!   each answer ──────────────> check ──> chain     the expected count and hash of the session
//!   repeat ──second answers──>    └─────> totals    the order of all commands of the group
//!
//!   each answer of a queue ──> items                pushed, taken and acknowledged, each once
//!
//!   each answer of a map or kv ──> versions         each put counts once, and no read is stale
//!
//!   end of the run ──> agreement                    all replicas have the same effect chain
//! ```

pub(crate) mod agreement;
pub(crate) mod chain;
pub(crate) mod check;
pub(crate) mod items;
pub(crate) mod repeat;
pub(crate) mod repeat_link;
pub(crate) mod totals;
pub(crate) mod versions;
