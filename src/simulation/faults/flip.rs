//! Describes a planned bit flip on a node's disk. `world::flips` chooses the location first, and flips the bit a little
//! later.

use crate::network::NetworkSlot;
use std::path::PathBuf;

/// A short range of a log file in which one bit will be flipped.
#[derive(Clone, Debug)]
pub struct PlannedFlip {
    /// The node whose disk has the file.
    pub slot: NetworkSlot,
    /// The path of the log file.
    pub path: PathBuf,
    /// The offset of the range in the file, in bytes.
    pub offset: usize,
    /// The bytes of the range when the flip was planned. The flip is skipped if they have changed since.
    pub expected_bytes: Vec<u8>,
}
