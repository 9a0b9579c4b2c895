//! Encodes and interprets the data that a replica has on disk. `storage` keeps these records, but does not interpret
//! the description in a creation record, or the contents of a checkpoint.
//!
//! | module | contents |
//! | --- | --- |
//! | `identity` | the record that creates a replica: its group, keyspace, state machine and first members |
//! | `checkpoint_format` | the part of a checkpoint that precedes the state of the state machine |
//! | `recovery` | reads the records at startup, and finds each replica intact or damaged |
//!
//! Invariants:
//!
//! * This is the lowest layer of a shard, and uses none of the others.
//! * Creation records and checkpoints have a format version. Data with an unknown version is reported as unreadable,
//!   and is not interpreted.

pub(crate) mod checkpoint_format;
pub(crate) mod identity;
pub mod recovery;

pub(crate) use identity::NewReplica;
