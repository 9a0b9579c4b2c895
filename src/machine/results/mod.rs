//! The results of applying a log entry: a result code, answers for clients, and effects such as events and timer
//! changes. The *effect chain* is a running hash of these results, by which replicas detect that they have diverged.

pub(crate) mod answers;
pub(crate) mod code;
pub(crate) mod effect_chain;
pub(crate) mod effects;
pub(crate) mod event;
pub(crate) mod publications;
