//! Changes the members of a running Raft group, and guards against two different groups that have the same id.
//!
//! Group 0 stores the cluster's metadata. A group's members change when group 0 moves the group to other nodes, or when
//! a replica is damaged or lost. The group's own leader carries out the change.
//!
//! * `reconfiguration` accepts the requests of group 0, changes the members step by step, and reports the result.
//! * `next_step` computes the next step towards the requested members.
//! * `replica_replacement` replaces a replica by a new replica on the same node.
//! * `removal_proofs` proves to a removed member that it may shut down.
//! * `sealing` makes a group refuse all clients before it is deleted.
//! * `stamps` distinguishes groups that have the same id.
//!
//! Invariants:
//!
//! * An added replica joins as a non-voting learner, and becomes a voter only after it has caught up.
//! * A new replica gets a higher replica number than any that the configuration has assigned before.
//! * A leader asks a node to create a replica only after the configuration with that replica is committed.

mod next_step;
pub(crate) mod reconfiguration;
pub(crate) mod removal_proofs;
pub(crate) mod replica_replacement;
pub(crate) mod sealing;
pub(crate) mod stamps;
