//! The file format of bbolt, etcd's database. A file has one B+ tree for each *bucket* (a named set of keys), and a
//! root tree whose values are the buckets.
//!
//! ```text
//!   page     number u64 | kind u16 | element count u16 | overflow pages u32 | elements | keys and values
//!   leaf     flags u32 | offset u32 | key length u32 | value length u32      the offset counts from the element
//!   branch   offset u32 | key length u32 | child page u64                    the key is the child's first key
//!   bucket   root page u64 | sequence u64 | an inline leaf page, if the root page is 0
//!   meta     magic u32 | version u32 | page size u32 | flags u32 | root bucket | free list page u64
//!            | page count u64 | transaction id u64 | FNV-1a checksum of the preceding fields u64
//! ```
//!
//! `leaf` and `branch` are the elements of the two kinds of tree pages. Pages 0 and 1 are meta pages, and the one with
//! the higher transaction id is valid. Numbers are little-endian.

pub(super) const HEADER_BYTES: usize = 16;
pub(super) const ELEMENT_BYTES: usize = 16;
pub(super) const BUCKET_BYTES: usize = 16;
/// The size of a meta record without its checksum.
pub(super) const META_BYTES: usize = 56;

pub(super) const BRANCH: u16 = 0x01;
pub(super) const LEAF: u16 = 0x02;
pub(super) const META: u16 = 0x04;
pub(super) const FREE_LIST: u16 = 0x10;

/// The flag that marks a leaf element whose value is a bucket.
pub(super) const IS_BUCKET: u32 = 1;

pub(super) const MAGIC: u32 = 0xED0C_DAED;
pub(super) const VERSION: u32 = 2;

pub(super) fn checksum(meta: &[u8]) -> u64 {
    meta.iter().fold(0xCBF2_9CE4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01B3)
    })
}
