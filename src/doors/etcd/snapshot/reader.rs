//! Reads the buckets (named key-value trees) of a file in the format of bbolt, etcd's database. The module `pages`
//! describes the format, including the field offsets that this file uses.
//!
//! The existing libraries for this format map the file into memory and trust its contents. This reader does not trust
//! the file. It fails if a tree leads to a page that was already read, so its time and memory are bounded by the file's
//! size.

use super::pages::{
    BRANCH, BUCKET_BYTES, ELEMENT_BYTES, HEADER_BYTES, IS_BUCKET, LEAF, MAGIC, META_BYTES, VERSION,
    checksum,
};
use std::collections::BTreeMap;
use std::io::{self, Read, Seek, SeekFrom};
use std::{error, fmt};

/// The reason why an etcd snapshot cannot be imported.
#[derive(Debug)]
#[non_exhaustive]
pub enum SnapshotError {
    /// Reading the file failed with an I/O error.
    Unreadable(io::Error),
    /// The file is not an etcd snapshot.
    NoSnapshot,
    /// The file is truncated. Holds its actual size, and the size that it must have at least, in bytes.
    CutShort(u64, u64),
    /// The file is corrupt. Holds a description of the damage.
    Damaged(String),
    /// The file is intact, but cannot be imported: it comes from a newer etcd, or has data that a keyspace cannot hold.
    /// Holds the reason.
    Unfit(String),
}

impl fmt::Display for SnapshotError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(error) => error.fmt(formatter),
            Self::NoSnapshot => formatter.write_str("it is no snapshot of etcd"),
            Self::CutShort(found, needed_bytes) => write!(
                formatter,
                "it is cut short: it has {found} bytes, and needs {needed_bytes}"
            ),
            Self::Damaged(why) | Self::Unfit(why) => formatter.write_str(why),
        }
    }
}

impl error::Error for SnapshotError {}

impl From<io::Error> for SnapshotError {
    fn from(error: io::Error) -> Self {
        Self::Unreadable(error)
    }
}

pub(super) type Result<T> = std::result::Result<T, SnapshotError>;

pub(super) fn damaged(why: impl Into<String>) -> SnapshotError {
    SnapshotError::Damaged(why.into())
}

/// A callback that receives the flags, the key and the value of each leaf element of a tree.
type Visitor<'a> = dyn FnMut(u32, &[u8], &[u8]) -> Result<()> + 'a;

/// The flags, the key and the value of a leaf element.
type Entry<'a> = (u32, &'a [u8], &'a [u8]);

/// The contents of a meta page. The first two pages of a file are meta pages, and the one with the higher `transaction`
/// is current.
struct Meta {
    page_bytes: u64,
    root: u64,
    page_count: u64,
    transaction: u64,
}

pub(super) struct Reader<F> {
    file: F,
    meta: Meta,
    /// Whether each page has been read, by page number.
    is_read: Vec<bool>,
}

impl<F: Read + Seek> Reader<F> {
    pub(super) fn open(mut file: F, file_bytes: u64) -> Result<Self> {
        let first = read_meta(&mut file, 0, file_bytes)?.ok_or(SnapshotError::NoSnapshot)?;
        // Require both meta pages to be intact. Falling back to the intact page could silently lose the last
        // transaction, because the damaged page may be the newer one.
        let second = read_meta(&mut file, first.page_bytes, file_bytes)?
            .filter(|it| it.page_bytes == first.page_bytes);
        let second = second.ok_or_else(|| damaged("its second page is damaged"))?;
        let meta = if second.transaction > first.transaction {
            second
        } else {
            first
        };
        let needed_bytes = meta
            .page_count
            .saturating_mul(meta.page_bytes)
            .max(file_bytes - file_bytes % meta.page_bytes);
        if file_bytes < needed_bytes {
            return Err(SnapshotError::CutShort(file_bytes, needed_bytes));
        }
        let is_read = vec![false; usize::try_from(meta.page_count).unwrap_or(0)];
        Ok(Self {
            file,
            meta,
            is_read,
        })
    }

    pub(super) const fn page_bytes(&self) -> u64 {
        self.meta.page_bytes
    }

    pub(super) const fn file(&mut self) -> &mut F {
        &mut self.file
    }

    /// Maps each bucket's name to the record that locates the bucket. Pass such a record to `walk` to read the bucket.
    pub(super) fn buckets(&mut self) -> Result<BTreeMap<Vec<u8>, Vec<u8>>> {
        let mut all = BTreeMap::new();
        self.walk(&self.meta.root.to_le_bytes(), &mut |flags, name, value| {
            all.extend((flags & IS_BUCKET != 0).then(|| (name.to_vec(), value.to_vec())));
            Ok(())
        })?;
        Ok(all)
    }

    /// Calls `visit` for each entry of a bucket, in the order of the keys. `bucket` is a record from `buckets`. A
    /// bucket that has pages of its own can be walked only once.
    pub(super) fn walk(&mut self, bucket: &[u8], visit: &mut Visitor<'_>) -> Result<()> {
        let mut previous_key = Vec::new();
        let visit: &mut Visitor<'_> = &mut |flags, key, value| {
            if *key <= *previous_key {
                return Err(damaged("the keys of a bucket are out of order"));
            }
            key.clone_into(&mut previous_key);
            visit(flags, key, value)
        };
        let root = number::<8>(bucket, 0).ok_or_else(|| damaged("a bucket has no root"))?;
        if root == 0 {
            let leaf = bucket.get(BUCKET_BYTES..).unwrap_or_default();
            let entries = leaf_entries(leaf).ok_or_else(|| damaged("a small bucket is damaged"))?;
            return entries
                .into_iter()
                .try_for_each(|(flags, key, value)| visit(flags, key, value));
        }
        let mut pending_pages = vec![root];
        while let Some(page) = pending_pages.pop() {
            let bytes = self.read_page(page)?;
            if let Some(children) = children(&bytes) {
                pending_pages.extend(children.into_iter().rev());
                continue;
            }
            let entries =
                leaf_entries(&bytes).ok_or_else(|| damaged(format!("page {page} is damaged")))?;
            entries
                .into_iter()
                .try_for_each(|(flags, key, value)| visit(flags, key, value))?;
        }
        Ok(())
    }

    /// Reads a page together with its overflow pages, which directly follow it and hold the data that does not fit.
    fn read_page(&mut self, page: u64) -> Result<Vec<u8>> {
        self.mark_as_read(page)?;
        let (page_bytes, mut bytes) = (self.meta.page_bytes, Vec::new());
        self.file.seek(SeekFrom::Start(page * page_bytes))?;
        self.file
            .by_ref()
            .take(page_bytes)
            .read_to_end(&mut bytes)?;
        let overflow_pages =
            number::<4>(&bytes, 12).filter(|_| number::<8>(&bytes, 0) == Some(page));
        let overflow_pages = overflow_pages
            .ok_or_else(|| damaged(format!("page {page} has the number of another")))?;
        (1..=overflow_pages).try_for_each(|it| self.mark_as_read(page + it))?;
        self.file
            .by_ref()
            .take(overflow_pages * page_bytes)
            .read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Marks a tree page as read. Fails if it was already read, is a meta page, or lies beyond the last page.
    fn mark_as_read(&mut self, page: u64) -> Result<()> {
        let is_read = usize::try_from(page)
            .ok()
            .filter(|it| *it >= 2)
            .and_then(|it| self.is_read.get_mut(it));
        let is_read = is_read
            .ok_or_else(|| damaged(format!("it refers to page {page}, which it cannot have")))?;
        match std::mem::replace(is_read, true) {
            true => Err(damaged(format!(
                "page {page} is reached twice: its pages form a circle, or overlap"
            ))),
            false => Ok(()),
        }
    }
}

/// Reads the meta page at `offset`. Returns `None` if bbolt's magic number is not there.
fn read_meta(file: &mut (impl Read + Seek), offset: u64, file_bytes: u64) -> Result<Option<Meta>> {
    let (mut page, needed_bytes) = (Vec::new(), (HEADER_BYTES + META_BYTES + 8) as u64);
    file.seek(SeekFrom::Start(offset))?;
    file.take(needed_bytes).read_to_end(&mut page)?;
    let meta = page.get(HEADER_BYTES..).unwrap_or_default();
    let has_magic = number::<4>(meta, 0) == Some(MAGIC.into());
    if (page.len() as u64) < needed_bytes && (offset > 0 || has_magic) {
        return Err(SnapshotError::CutShort(file_bytes, offset + needed_bytes));
    }
    if !has_magic {
        return Ok(None);
    }
    let [page_bytes, version] = [8, 4].map(|at| number::<4>(meta, at).unwrap_or(0));
    let [root, page_count, transaction, stored_checksum] =
        [16, 40, 48, META_BYTES].map(|at| number::<8>(meta, at).unwrap_or(0));
    let is_plausible = page_bytes.is_power_of_two() && page_bytes >= 512 && root >= 2;
    if stored_checksum != checksum(&meta[..META_BYTES])
        || version != u64::from(VERSION)
        || !is_plausible
    {
        return Err(damaged("one of its first two pages is damaged"));
    }
    Ok(Some(Meta {
        page_bytes,
        root,
        page_count,
        transaction,
    }))
}

/// Returns the offsets of a page's elements, or `None` if the page is not of this kind.
fn element_offsets(page: &[u8], kind: u16) -> Option<impl Iterator<Item = usize> + use<>> {
    let count = read_usize::<2>(page, 10).filter(|_| number::<2>(page, 8) == Some(kind.into()))?;
    Some((0..count).map(|it| HEADER_BYTES + it * ELEMENT_BYTES))
}

/// Returns the child pages of a branch page, or `None` if `page` is not a valid branch page.
fn children(page: &[u8]) -> Option<Vec<u64>> {
    let children: Option<Vec<u64>> = element_offsets(page, BRANCH)?
        .map(|at| number::<8>(page, at + 8))
        .collect();
    children.filter(|it| !it.is_empty())
}

/// Returns the entries of a leaf page, or `None` if it is malformed. Entries must not overlap, because a small page
/// could otherwise yield a huge amount of data.
fn leaf_entries(page: &[u8]) -> Option<Vec<Entry<'_>>> {
    let mut end = 0;
    let entry = |at: usize| {
        let [flags, offset, key_bytes, value_bytes] =
            [0, 4, 8, 12].map(|it| read_usize::<4>(page, at + it));
        let start = Some(at + offset?).filter(|it| *it >= end)?;
        end = start + key_bytes? + value_bytes?;
        let (key, value) = page.get(start..end)?.split_at(key_bytes?);
        Some((u32::try_from(flags?).ok()?, key, value))
    };
    element_offsets(page, LEAF)?.map(entry).collect()
}

/// Reads a little-endian number of `N` bytes at offset `at`.
fn number<const N: usize>(bytes: &[u8], at: usize) -> Option<u64> {
    let raw = bytes.get(at..)?.first_chunk::<N>()?;
    Some(
        raw.iter()
            .rev()
            .fold(0, |number: u64, byte| number << 8 | u64::from(*byte)),
    )
}

/// Like `number`, but returns a `usize`.
fn read_usize<const N: usize>(bytes: &[u8], at: usize) -> Option<usize> {
    usize::try_from(number::<N>(bytes, at)?).ok()
}
