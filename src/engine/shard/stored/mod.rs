//! Encodes and decodes the creation record and the checkpoints of a replica, and reads the replicas at startup. The
//! `storage` module writes this data to disk, but treats the contents of a checkpoint and the group's description as
//! opaque bytes.
//!
//! | module | contents |
//! | --- | --- |
//! | `identity` | the creation record, which describes the group: its keyspace, state machine and first members |
//! | `checkpoint_format` | the header of a checkpoint, which precedes the encoded state machine |
//! | `recovery` | reads the replicas at startup, and classifies each as intact or damaged |
//!
//! Invariants:
//!
//! * This module is the lowest layer of `shard`, and uses no other layer.
//! * Creation records and checkpoints have a format version. Data with an unknown version is reported as unreadable,
//!   and is not interpreted.

pub(crate) mod checkpoint_format;
pub(crate) mod identity;
pub mod recovery;

pub(crate) use identity::NewReplica;
