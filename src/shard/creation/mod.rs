//! Creates the replicas of a shard: from a genesis, from the creations in group 0, or from an earlier life of the
//! process.

pub(crate) mod births;
pub(crate) mod founding;
pub(crate) mod invitations;
pub(crate) mod origins;
pub(crate) mod places;
pub(crate) mod recovered;
pub(crate) mod sibling_births;
