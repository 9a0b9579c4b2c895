//! What the benches run on: a disk that costs nothing, logs on that disk, and nodes with such logs.

#![allow(dead_code, unused_imports, reason = "each bench takes what it needs")]

mod cluster;
pub(crate) mod frames;
mod leader;
mod null_disk;
mod sessions;
mod stand;

pub(crate) use cluster::Cluster;
pub(crate) use leader::Leader;
pub(crate) use null_disk::NullDisk;
pub(crate) use sessions::Sessions;
pub(crate) use stand::Stand;
