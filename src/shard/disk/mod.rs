//! The layer between the disk and the replicas: a start reads logs and checkpoints; a checkpoint is encoded.

pub mod boot;
pub(crate) mod encoding;
pub mod recovery;
pub(crate) mod stream;
pub(crate) mod thawing;
