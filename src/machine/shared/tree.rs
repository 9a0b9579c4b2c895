//! The persistent (copy-on-write) B+ tree behind `Map` and `BytesMap`. A clone shares every node with the original, and
//! a change copies the shared nodes on the path to the changed entry. While no clone exists, changes happen in place.
//!
//! The *items* of a leaf are key-value entries. The items of an inner node are its children, each with a *separator
//! key*. A key belongs to the last child whose separator is not greater than the key. The first child's separator is
//! ignored: that child takes all keys below the second child's separator.
//!
//! Nodes are wide, because a state machine can store millions of keys. With wide nodes, a search takes few steps, and a
//! checkpoint reads long runs of entries. Keys that are inserted in ascending order, as when a checkpoint is restored,
//! fill their nodes completely.
//!
//! Each node has a *guide* of type `G`. A guide is a summary of the node's keys, from which a search gets a range of
//! candidate positions: see `guide.rs`.
//!
//! Invariants:
//! * All leaves have the same depth, and only an empty tree has an empty node.
//! * The guide of a node matches the node's current keys.

use crate::shared::guide::{Guide, MutableGuide, NODE_MAX};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::cmp::Ordering;

/// A node that shrinks below this number of items is merged with a neighbour, if both fit into one node.
const NODE_MIN: usize = NODE_MAX / 4;

/// The root of a tree, and the number of its entries.
#[derive(Clone, Debug)]
pub(crate) struct Tree<K, V, G = ()> {
    pub(super) root: Arc<Node<K, V, G>>,
    pub(super) len: usize,
}

#[derive(Debug)]
pub(super) enum Node<K, V, G> {
    Leaf(Vec<(K, V)>, G),
    /// An inner node. Its guide covers the separator keys of all children except the first.
    Inner(Vec<Child<K, V, G>>, G),
}

#[derive(Clone, Debug)]
pub(super) struct Child<K, V, G> {
    /// The separator key: a lower bound on the keys in `node`. It is ignored for a node's first child.
    pub(super) from: K,
    pub(super) node: Arc<Node<K, V, G>>,
    /// The number of entries in this child's subtree.
    pub(super) entry_count: usize,
}

/// The result of an insertion.
struct InsertResult<K, V, G> {
    /// Whether the key was added, rather than its value replaced.
    is_new: bool,
    /// The new right sibling, if the node was full and had to be split.
    split: Option<Child<K, V, G>>,
}

/// Clones a node with capacity for `NODE_MAX` items, because a node is normally cloned in order to be changed.
impl<K: Clone, V: Clone, G: Clone> Clone for Node<K, V, G> {
    fn clone(&self) -> Self {
        match self {
            Self::Leaf(entries, guide) => {
                Self::Leaf(with_node_capacity(entries.iter().cloned()), guide.clone())
            }
            Self::Inner(children, guide) => {
                Self::Inner(with_node_capacity(children.iter().cloned()), guide.clone())
            }
        }
    }
}

fn with_node_capacity<T>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut node_items = Vec::with_capacity(NODE_MAX);
    node_items.extend(items);
    node_items
}

impl<K: Ord + Clone, V: Clone, G: MutableGuide<K>> Tree<K, V, G> {
    pub(crate) fn new() -> Self {
        Self {
            root: Arc::new(Node::leaf(Vec::new())),
            len: 0,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn get<Q>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
        G: Guide<Q>,
    {
        self.root.get(key)
    }

    /// Returns a mutable reference to the value of `key`. Copies the shared nodes on the path to the key's leaf, even
    /// if the key does not exist.
    pub(crate) fn get_mut<Q>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
        G: Guide<Q>,
    {
        let mut node = Arc::make_mut(&mut self.root);
        loop {
            match node {
                Node::Inner(children, guide) => {
                    let at = child_index(children, guide, key);
                    node = Arc::make_mut(&mut children[at].node);
                }
                Node::Leaf(entries, guide) => {
                    let at = find(entries, guide, key).ok()?;
                    return Some(&mut entries[at].1);
                }
            }
        }
    }

    pub(crate) fn insert(&mut self, key: K, value: V) {
        let inserted = Arc::make_mut(&mut self.root).insert(key, value);
        self.len += usize::from(inserted.is_new);
        if let Some(split) = inserted.split {
            let first = Child {
                from: split.from.clone(),
                node: Arc::clone(&self.root),
                entry_count: self.len - split.entry_count,
            };
            self.root = Arc::new(Node::inner(with_node_capacity([first, split].into_iter())));
        }
    }

    /// Removes a key, and returns its value.
    pub(crate) fn take<Q>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
        G: Guide<Q>,
    {
        let value = Node::take(&mut self.root, key, false)?;
        self.len -= 1;
        self.collapse_root();
        Some(value)
    }

    /// Shortens the tree after a removal: replaces the root with its only child, until the root is a leaf or has
    /// several children.
    #[inline]
    pub(super) fn collapse_root(&mut self) {
        while let Node::Inner(children, _) = &*self.root
            && children.len() <= 1
        {
            let only = children.first().map(|only| Arc::clone(&only.node));
            self.root = only.unwrap_or_else(|| Arc::new(Node::leaf(Vec::new())));
        }
    }

    pub(crate) fn first(&self) -> Option<(&K, &V)> {
        let mut node = &*self.root;
        loop {
            match node {
                Node::Inner(children, _) => node = &children.first()?.node,
                Node::Leaf(entries, _) => return entries.first().map(|(key, value)| (key, value)),
            }
        }
    }

    pub(crate) fn last(&self) -> Option<(&K, &V)> {
        let mut node = &*self.root;
        loop {
            match node {
                Node::Inner(children, _) => node = &children.last()?.node,
                Node::Leaf(entries, _) => return entries.last().map(|(key, value)| (key, value)),
            }
        }
    }
}

/// Returns the index of the child in which `key` belongs. The last candidate is compared first, because keys often
/// arrive in ascending order.
pub(super) fn child_index<K, V, G, Q>(children: &[Child<K, V, G>], guide: &G, key: &Q) -> usize
where
    K: Borrow<Q>,
    Q: Ord + ?Sized,
    G: Guide<Q>,
{
    let candidates = guide.candidate_range(key, children.len() - 1);
    match children[1..][candidates.clone()].split_last() {
        Some((last, rest)) if last.from.borrow() > key => {
            candidates.start + rest.partition_point(|child| child.from.borrow() <= key)
        }
        Some(_) | None => candidates.end,
    }
}

/// Returns `Ok` with the position of `key` in a leaf, or `Err` with the position at which it would be inserted.
pub(super) fn find<K, V, G, Q>(entries: &[(K, V)], guide: &G, key: &Q) -> Result<usize, usize>
where
    K: Borrow<Q>,
    Q: Ord + ?Sized,
    G: Guide<Q>,
{
    let candidates = guide.candidate_range(key, entries.len());
    let Some(((last, _), rest)) = entries[candidates.clone()].split_last() else {
        return Err(candidates.end);
    };
    match last.borrow().cmp(key) {
        Ordering::Less => Err(candidates.end),
        Ordering::Equal => Ok(candidates.end - 1),
        Ordering::Greater => {
            let found = rest.binary_search_by(|(stored, _)| stored.borrow().cmp(key));
            found
                .map(|at| candidates.start + at)
                .map_err(|at| candidates.start + at)
        }
    }
}

/// Returns the number of leading items for which `is_before` holds, like `partition_point`.
///
/// The key type `K` selects the method. Keys that need no drop are assumed to be plain numbers, and are scanned
/// linearly. The scan tests every second item, and then the one item that is still in doubt. Other keys get a binary
/// search.
///
/// `Node::take` uses this function. It mostly removes old keys, whose nodes are not in the CPU cache. A scan is faster
/// there because its cache misses overlap, whereas a binary search waits for one miss after another.
fn count_leading<K, T>(items: &[T], is_before: impl Fn(&T) -> bool) -> usize {
    if core::mem::needs_drop::<K>() {
        return items.partition_point(is_before);
    }
    let (pairs, _) = items.as_chunks();
    let at = 2 * pairs.iter().filter(|[_, second]| is_before(second)).count();
    at + usize::from(items.get(at).is_some_and(&is_before))
}

pub(super) fn guide_of_leaf<K, V, G: MutableGuide<K>>(entries: &[(K, V)]) -> G {
    G::build(entries.iter().map(|(key, _)| key))
}

pub(super) fn guide_of_inner<K, V, G: MutableGuide<K>>(children: &[Child<K, V, G>]) -> G {
    G::build(children.iter().skip(1).map(|child| &child.from))
}

/// Inserts `item` at position `at` of a node. If the node is full, splits it and returns the items of its new right
/// sibling.
fn insert_or_split<T>(items: &mut Vec<T>, at: usize, item: T) -> Option<Vec<T>> {
    if items.len() < NODE_MAX {
        items.insert(at, item);
        return None;
    }
    // An append splits off only the new item, so nodes stay full if keys are inserted in ascending order.
    let split_at = if at == items.len() { at } else { NODE_MAX / 2 };
    let mut right = with_node_capacity(items.drain(split_at..));
    if at < split_at {
        items.insert(at, item);
    } else {
        right.insert(at - split_at, item);
    }
    Some(right)
}

impl<K: Ord + Clone, V: Clone, G: MutableGuide<K>> Node<K, V, G> {
    fn leaf(entries: Vec<(K, V)>) -> Self {
        let guide = guide_of_leaf(&entries);
        Self::Leaf(entries, guide)
    }

    fn inner(children: Vec<Child<K, V, G>>) -> Self {
        let guide = guide_of_inner(&children);
        Self::Inner(children, guide)
    }

    /// Returns the number of items in this node, not the number of entries in its subtree.
    fn len(&self) -> usize {
        match self {
            Self::Leaf(entries, _) => entries.len(),
            Self::Inner(children, _) => children.len(),
        }
    }

    #[inline]
    fn get<Q>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
        G: Guide<Q>,
    {
        let mut node = self;
        loop {
            match node {
                Self::Inner(children, guide) => {
                    node = &children[child_index(children, guide, key)].node
                }
                Self::Leaf(entries, guide) => {
                    let at = find(entries, guide, key).ok()?;
                    return Some(&entries[at].1);
                }
            }
        }
    }

    fn insert(&mut self, key: K, value: V) -> InsertResult<K, V, G> {
        match self {
            Self::Leaf(entries, guide) => {
                let at = match find(entries, guide, &key) {
                    Ok(at) => {
                        entries[at].1 = value;
                        return InsertResult {
                            is_new: false,
                            split: None,
                        };
                    }
                    Err(at) => at,
                };
                let is_guide_updated = entries.len() < NODE_MAX && guide.try_insert(at, &key);
                let right = insert_or_split(entries, at, (key, value));
                if !is_guide_updated {
                    *guide = guide_of_leaf(entries);
                }
                let split = right.map(|entries| Child {
                    from: entries[0].0.clone(),
                    entry_count: entries.len(),
                    node: Arc::new(Self::leaf(entries)),
                });
                InsertResult {
                    is_new: true,
                    split,
                }
            }
            Self::Inner(children, guide) => {
                let at = child_index(children, guide, &key);
                let mut inserted = Arc::make_mut(&mut children[at].node).insert(key, value);
                children[at].entry_count += usize::from(inserted.is_new);
                if let Some(split) = inserted.split.take() {
                    children[at].entry_count -= split.entry_count;
                    let right = insert_or_split(children, at + 1, split);
                    *guide = guide_of_inner(children);
                    inserted.split = right.map(|children| Child {
                        from: children[0].from.clone(),
                        entry_count: children.iter().map(|it| it.entry_count).sum(),
                        node: Arc::new(Self::inner(children)),
                    });
                }
                inserted
            }
        }
    }

    /// Removes `key` from the subtree of `node`, and returns its value. `is_known_present` means that the key is
    /// already known to exist.
    fn take<Q>(node: &mut Arc<Self>, key: &Q, mut is_known_present: bool) -> Option<V>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
        G: Guide<Q>,
    {
        // Check that the key exists before copying a shared node.
        if !is_known_present && Arc::strong_count(node) > 1 {
            node.get(key)?;
            is_known_present = true;
        }
        match Arc::make_mut(node) {
            Self::Leaf(entries, guide) => {
                let order = |(stored, _): &(K, V)| stored.borrow().cmp(key);
                let candidates = Guide::<Q>::candidate_range(guide, key, entries.len());
                let at = candidates.start
                    + count_leading::<K, _>(&entries[candidates], |entry| order(entry).is_lt());
                entries.get(at).filter(|entry| order(entry).is_eq())?;
                guide.remove(at);
                Some(entries.remove(at).1)
            }
            Self::Inner(children, guide) => {
                let (old_len, candidates) = (
                    children.len(),
                    Guide::<Q>::candidate_range(guide, key, children.len() - 1),
                );
                let at = candidates.start
                    + count_leading::<K, _>(&children[1..][candidates], |it| {
                        it.from.borrow() <= key
                    });
                let value = Self::take(&mut children[at].node, key, is_known_present)?;
                children[at].entry_count -= 1;
                merge_if_small(children, at);
                if children.len() < old_len {
                    *guide = guide_of_inner(children);
                }
                Some(value)
            }
        }
    }

    /// Merges `right`, the right sibling, into this node. `from` is the sibling's separator key in the parent.
    fn absorb(&mut self, from: K, right: Self) {
        match (self, right) {
            (Self::Leaf(entries, guide), Self::Leaf(right_items, _)) => {
                entries.extend(right_items);
                *guide = guide_of_leaf(entries);
            }
            (Self::Inner(children, guide), Self::Inner(mut right_items, _)) => {
                if let Some(first) = right_items.first_mut() {
                    first.from = from;
                }
                children.extend(right_items);
                *guide = guide_of_inner(children);
            }
            (Self::Leaf(..), Self::Inner(..)) | (Self::Inner(..), Self::Leaf(..)) => {
                unreachable!("all leaves are equally deep")
            }
        }
    }
}

/// Called after the child at `at` has lost entries. Merges the child with a neighbour if it has fewer than `NODE_MIN`
/// items and both fit into one node. An empty child that cannot be merged is removed.
pub(super) fn merge_if_small<K: Ord + Clone, V: Clone, G: MutableGuide<K>>(
    children: &mut Vec<Child<K, V, G>>,
    at: usize,
) {
    let len = children[at].node.len();
    if len >= NODE_MIN {
        return;
    }
    let fits = |other: usize| {
        let other = children.get(other);
        other.is_some_and(|other| other.node.len() + len <= NODE_MAX)
    };
    let left = if fits(at + 1) {
        at
    } else if at > 0 && fits(at - 1) {
        at - 1
    } else {
        if len == 0 {
            children.remove(at);
        }
        return;
    };
    let right = children.remove(left + 1);
    children[left].entry_count += right.entry_count;
    let node = Arc::make_mut(&mut children[left].node);
    node.absorb(right.from, Arc::unwrap_or_clone(right.node));
}

#[cfg(test)]
#[path = "tree_tests.rs"]
mod tests;
