//! The layout of a file of bbolt: a B+ tree for each bucket, and one whose values are the buckets.
//!
//! ```text
//!   page     number u64 | kind u16 | elements u16 | further pages u32 | elements | their keys and values
//!   leaf     flags u32 | offset u32 | key's length u32 | value's length u32      offsets count from the element
//!   branch   offset u32 | key's length u32 | child u64                           its key is the child's first
//!   bucket   root u64 | sequence u64 | its only leaf, if the root is 0
//!   meta     magic u32 | version u32 | page size u32 | flags u32 | the bucket of all buckets | list of free pages u64
//!            | pages u64 | transaction u64 | FNV-1a of all that u64
//! ```
//!
//! Pages 0 and 1 are metas, and the later transaction counts. Numbers are little-endian.

pub(super) const HEADER_BYTES: usize = 16;
pub(super) const ELEMENT_BYTES: usize = 16;
pub(super) const BUCKET_BYTES: usize = 16;
/// A meta without its checksum.
pub(super) const META_BYTES: usize = 56;

pub(super) const BRANCH: u16 = 0x01;
pub(super) const LEAF: u16 = 0x02;
pub(super) const META: u16 = 0x04;
pub(super) const FREE_LIST: u16 = 0x10;

/// The flag of a leaf's element whose value is a bucket.
pub(super) const IS_BUCKET: u32 = 1;

pub(super) const MAGIC: u32 = 0xED0C_DAED;
pub(super) const VERSION: u32 = 2;

pub(super) fn checksum(meta: &[u8]) -> u64 {
    meta.iter().fold(0xCBF2_9CE4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01B3)
    })
}
