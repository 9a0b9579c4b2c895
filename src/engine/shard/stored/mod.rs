//! What the disk says of a replica.
//!
//! | file | what it has |
//! | --- | --- |
//! | `identity` | the record of its creation: group, keyspace, machine and first members |
//! | `checkpoint_format` | the bytes around the state of its machine |
//! | `recovery` | what a start makes of its records: an intact replica, or a damaged one |

pub(crate) mod checkpoint_format;
pub(crate) mod identity;
pub mod recovery;

pub(crate) use identity::NewReplica;
