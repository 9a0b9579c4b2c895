//! The file format of bbolt, etcd's database.
//!
//! A file has one B+ tree for each *bucket* (a named set of keys). A root tree maps each bucket's name to a *bucket
//! record*, which locates the bucket's tree. Pages 0 and 1 are *meta pages*, which locate the root tree. The meta page
//! with the higher transaction id is the current one.
//!
//! Every page starts with a header. In a leaf or branch page, the header is followed by an array of fixed-size
//! *elements*, and then by their keys and values. Numbers are little-endian.
//!
//! ```text
//!   page header      page number u64, kind u16, element count u16, number of overflow pages u32
//!   leaf element     flags u32, offset u32, key length u32, value length u32
//!   branch element   offset u32, key length u32, child page u64
//!   bucket record    root page u64, sequence u64
//!   meta record      magic u32, version u32, page size u32, flags u32, bucket record of the root tree,
//!                    free list page u64, page count u64, transaction id u64, checksum u64
//! ```
//!
//! An element's offset is the distance from the element to its key. The key of a branch element is the first key of its
//! child. If a bucket's root page is 0, its only leaf page follows the bucket record inline.

pub(super) const HEADER_BYTES: usize = 16;
pub(super) const ELEMENT_BYTES: usize = 16;
pub(super) const BUCKET_BYTES: usize = 16;
/// The size of a meta record without its checksum.
pub(super) const META_BYTES: usize = 56;

// The kinds of pages.
pub(super) const BRANCH: u16 = 0x01;
pub(super) const LEAF: u16 = 0x02;
pub(super) const META: u16 = 0x04;
pub(super) const FREE_LIST: u16 = 0x10;

/// The flag that marks a leaf element whose value is a bucket.
pub(super) const IS_BUCKET: u32 = 1;

pub(super) const MAGIC: u32 = 0xED0C_DAED;
pub(super) const VERSION: u32 = 2;

/// Returns the checksum of a meta record, which is the FNV-1a hash of its other fields.
pub(super) fn checksum(meta: &[u8]) -> u64 {
    meta.iter().fold(0xCBF2_9CE4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01B3)
    })
}
