//! The results of applying an entry: a code, answers for clients, and effects, which the effect chain hashes.

pub(crate) mod answers;
pub(crate) mod code;
pub(crate) mod effect_chain;
pub(crate) mod effects;
pub(crate) mod event;
pub(crate) mod publications;
