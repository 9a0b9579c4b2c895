//! A bit on a disk that will flip.

use crate::network::NetworkSlot;
use std::path::PathBuf;

/// A bit that will flip, with the bytes around it.
#[derive(Clone, Debug)]
pub struct PlannedFlip {
    /// The node with the disk.
    pub slot: NetworkSlot,
    /// A file of its log.
    pub path: PathBuf,
    /// Where the bytes begin.
    pub offset: usize,
    /// The bytes when the bit was chosen. It flips in one of them, if they are still there.
    pub line: Vec<u8>,
}
