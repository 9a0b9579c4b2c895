//! From the disk to the replicas: a start reads the manifest, the logs and the checkpoints.

pub mod boot;
pub mod recovery;
