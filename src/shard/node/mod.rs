//! Plain facts about a shard's node and about the birth of its groups.

pub(crate) mod birth;
pub(crate) mod facts;
pub(crate) mod origins;
pub(crate) mod versions;
