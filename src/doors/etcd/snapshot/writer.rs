//! Writes a file in the format of bbolt, etcd's database, from its first byte to its last. The file can thus be sent
//! while it is generated. The module `pages` describes the format.
//!
//! One bucket (key-value tree) may be too large to hold in memory, and is encoded leaf by leaf. The other buckets are
//! small. The file has three parts:
//!
//! 1. The *head*: two meta pages and an empty free list.
//! 2. The leaf pages of the large bucket.
//! 3. The *tail*: the branch pages of the large bucket, the small buckets, and the root tree that lists all buckets.
//!
//! The head contains the page number of the root tree, so the whole layout must be planned first. Planning needs the
//! keys and the value sizes of the large bucket, but not its values.

use super::pages::{
    BRANCH, ELEMENT_BYTES, FREE_LIST, HEADER_BYTES, IS_BUCKET, LEAF, MAGIC, META, VERSION, checksum,
};
use std::collections::BTreeMap;
use std::ops::Range;

const PAGE_BYTES: usize = 4_096;
const HEAD_PAGES: usize = 3;

/// A key and its value.
pub(super) type Entry = (Vec<u8>, Vec<u8>);

/// The small buckets, by name, each with its entries.
pub(super) type Buckets = BTreeMap<&'static str, BTreeMap<Vec<u8>, Vec<u8>>>;

/// A planned leaf page of the large bucket.
pub(super) struct Leaf {
    page: usize,
    /// The indexes of the leaf's entries within the bucket.
    pub(super) entries: Range<usize>,
}

impl Leaf {
    pub(super) fn encode(&self, entries: &[Entry]) -> Vec<u8> {
        assert_eq!(
            entries.len(),
            self.entries.len(),
            "a leaf has the entries that were planned"
        );
        encode_leaf(self.page, 0, entries)
    }
}

/// The plan of a file. The head and the tail are already encoded, but the leaves of the large bucket are not.
pub(super) struct Layout {
    pub(super) head: Vec<u8>,
    pub(super) leaves: Vec<Leaf>,
    pub(super) tail: Vec<u8>,
    pub(super) file_bytes: usize,
}

impl Layout {
    /// Plans a file. The large bucket is called `name`, and has `count` entries. `key_and_size` returns the key and the
    /// value size of the entry with a given index.
    pub(super) fn plan(
        name: &'static str,
        count: usize,
        key_and_size: impl Fn(usize) -> (Vec<u8>, usize),
        small_buckets: Buckets,
    ) -> Self {
        let sizes = (0..count)
            .map(&key_and_size)
            .map(|(key, value_bytes)| key.len() + value_bytes);
        let (mut leaves, mut children, mut page) = (Vec::new(), Vec::new(), HEAD_PAGES);
        for (entries, bytes) in split_into_nodes(sizes) {
            children.push((
                entries
                    .clone()
                    .next()
                    .map(|it| key_and_size(it).0)
                    .unwrap_or_default(),
                page,
            ));
            leaves.push(Leaf { page, entries });
            page += bytes.div_ceil(PAGE_BYTES);
        }
        let mut tail = Tail {
            first_page: page,
            bytes: Vec::new(),
        };
        let mut roots = BTreeMap::from([(name, tail.add_branches(children))]);
        for (name, entries) in small_buckets {
            roots.insert(name, tail.add_tree(0, &Vec::from_iter(entries)));
        }
        let bucket_entry = |(name, root): (&str, usize)| {
            (
                name.as_bytes().to_vec(),
                [root as u64, 0].map(u64::to_le_bytes).concat(),
            )
        };
        let root = tail.add_tree(
            IS_BUCKET,
            &Vec::from_iter(roots.into_iter().map(bucket_entry)),
        );
        let page_count = tail.next_page();
        let head = [
            meta(0, root, page_count),
            meta(1, root, page_count),
            encode_page(2, FREE_LIST, 0, &[]),
        ]
        .concat();
        Self {
            head,
            leaves,
            tail: tail.bytes,
            file_bytes: page_count * PAGE_BYTES,
        }
    }
}

/// The pages that follow the large bucket's leaves.
struct Tail {
    first_page: usize,
    bytes: Vec<u8>,
}

impl Tail {
    const fn next_page(&self) -> usize {
        self.first_page + self.bytes.len() / PAGE_BYTES
    }

    /// Appends a tree with these entries, and returns the number of its root page. Each leaf element gets `flags`.
    fn add_tree(&mut self, flags: u32, entries: &[Entry]) -> usize {
        let mut children = Vec::new();
        for (part, _) in
            split_into_nodes(entries.iter().map(|(key, value)| key.len() + value.len()))
        {
            let (part, page) = (&entries[part], self.next_page());
            children.push((
                part.first().map(|it| it.0.clone()).unwrap_or_default(),
                page,
            ));
            self.bytes.extend(encode_leaf(page, flags, part));
        }
        self.add_branches(children)
    }

    /// Appends the branch pages above `children`, and returns the number of the root page. Each child is given as its
    /// first key and its page number.
    fn add_branches(&mut self, mut children: Vec<(Vec<u8>, usize)>) -> usize {
        while children.len() > 1 {
            let parts = split_into_nodes(children.iter().map(|(key, _)| key.len()));
            let add_parent = |(part, _): (Range<usize>, usize)| {
                let (part, page) = (&children[part], self.next_page());
                self.bytes.extend(encode_branch(page, part));
                (part[0].0.clone(), page)
            };
            children = parts.into_iter().map(add_parent).collect();
        }
        children[0].1
    }
}

/// Divides a sequence of entries with the given sizes into tree nodes. Returns each node's range of entry indexes and
/// its size in bytes. There is at least one node, even without entries.
///
/// If there are several nodes, each has at least two entries, even if it then exceeds a page. bbolt requires a branch
/// to have at least two children.
fn split_into_nodes(sizes: impl ExactSizeIterator<Item = usize>) -> Vec<(Range<usize>, usize)> {
    let (count, mut nodes, mut node) = (sizes.len(), Vec::new(), (0..0, HEADER_BYTES));
    for (index, bytes) in sizes.map(|it| ELEMENT_BYTES + it).enumerate() {
        if node.0.len() >= 2 && count - index >= 2 && node.1 + bytes > PAGE_BYTES {
            nodes.push(std::mem::replace(&mut node, (index..index, HEADER_BYTES)));
        }
        (node.0.end, node.1) = (index + 1, node.1 + bytes);
    }
    nodes.push(node);
    nodes
}

fn encode_leaf(page: usize, flags: u32, entries: &[Entry]) -> Vec<u8> {
    let (mut elements, mut data) = (Vec::new(), Vec::new());
    for (index, (key, value)) in entries.iter().enumerate() {
        let offset = (entries.len() - index) * ELEMENT_BYTES + data.len();
        elements.extend(
            [
                flags.to_le_bytes(),
                u32_le(offset),
                u32_le(key.len()),
                u32_le(value.len()),
            ]
            .concat(),
        );
        data.extend_from_slice(key);
        data.extend_from_slice(value);
    }
    encode_page(page, LEAF, entries.len(), &[&elements, &data])
}

fn encode_branch(page: usize, children: &[(Vec<u8>, usize)]) -> Vec<u8> {
    let (mut elements, mut data) = (Vec::new(), Vec::new());
    for (index, (key, child)) in children.iter().enumerate() {
        elements.extend(
            [
                u32_le((children.len() - index) * ELEMENT_BYTES + data.len()),
                u32_le(key.len()),
            ]
            .concat(),
        );
        elements.extend((*child as u64).to_le_bytes());
        data.extend_from_slice(key);
    }
    encode_page(page, BRANCH, children.len(), &[&elements, &data])
}

/// Encodes a meta page. After `root` come the root tree's sequence (0), the page of the free list (2), the page count
/// and the transaction id. The transaction id equals `page`, as in a new bbolt file.
fn meta(page: usize, root: usize, page_count: usize) -> Vec<u8> {
    let mut meta = [
        MAGIC.to_le_bytes(),
        VERSION.to_le_bytes(),
        u32_le(PAGE_BYTES),
        [0; 4],
    ]
    .concat();
    meta.extend(
        [root, 0, 2, page_count, page]
            .map(|it| (it as u64).to_le_bytes())
            .concat(),
    );
    encode_page(page, META, 0, &[&meta, &checksum(&meta).to_le_bytes()])
}

/// Encodes a page header for `count` elements, followed by `parts`. Pads the result with zeros to a multiple of the
/// page size. Any pages after the first are overflow pages.
fn encode_page(page: usize, kind: u16, count: usize, parts: &[&[u8]]) -> Vec<u8> {
    let pages =
        (HEADER_BYTES + parts.iter().map(|it| it.len()).sum::<usize>()).div_ceil(PAGE_BYTES);
    let count = u16::try_from(count).expect("a node is split before it has that many");
    let mut bytes = Vec::with_capacity(pages * PAGE_BYTES);
    bytes.extend((page as u64).to_le_bytes());
    bytes.extend([kind, count].map(u16::to_le_bytes).concat());
    bytes.extend(u32_le(pages - 1));
    parts.iter().for_each(|it| bytes.extend_from_slice(it));
    bytes.resize(pages * PAGE_BYTES, 0);
    bytes
}

fn u32_le(number: usize) -> [u8; 4] {
    u32::try_from(number)
        .expect("a node has a few values of at most 256 MiB")
        .to_le_bytes()
}
