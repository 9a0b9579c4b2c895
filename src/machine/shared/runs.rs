//! Counts, removes and inserts *runs* of consecutive keys in a `Tree`, without a separate search for each key. The
//! *rank* of a key is the number of smaller keys in the tree.

use crate::shared::guide::{Guide, MutableGuide, NODE_MAX};
use crate::shared::tree::{
    Node, Tree, child_index, find, guide_of_inner, guide_of_leaf, merge_if_small,
};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;

impl<K: Ord + Clone, V: Clone, G: MutableGuide<K>> Tree<K, V, G> {
    /// Returns the number of keys that are less than `key`.
    pub(crate) fn rank<Q>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
        G: Guide<Q>,
    {
        let (mut node, mut rank) = (&*self.root, 0);
        loop {
            match node {
                Node::Inner(children, guide) => {
                    let at = child_index(children, guide, key);
                    rank += children[..at]
                        .iter()
                        .map(|it| it.entry_count)
                        .sum::<usize>();
                    node = &children[at].node;
                }
                Node::Leaf(entries, guide) => {
                    return rank + find(entries, guide, key).unwrap_or_else(|at| at);
                }
            }
        }
    }

    /// Removes up to `count` consecutive entries, beginning with the entry that has this rank. Returns them in order.
    pub(crate) fn take_run(&mut self, rank: usize, count: usize) -> Vec<(K, V)> {
        let count = count.min(self.len.saturating_sub(rank));
        let mut taken = Vec::with_capacity(count);
        while taken.len() < count {
            let root = Arc::make_mut(&mut self.root);
            self.len -= root.drain_leaf(rank, count - taken.len(), &mut taken);
            self.collapse_root();
        }
        taken
    }

    /// Inserts entries, which may come in any order. This is fastest if their keys ascend and no existing key lies
    /// between them.
    pub(crate) fn insert_run(&mut self, entries: impl Iterator<Item = (K, V)>) {
        let mut entries = entries.peekable();
        while let Some((key, value)) = entries.next() {
            self.insert(key.clone(), value);
            if entries.peek().is_some() {
                let next = &mut |after: &K, upper_bound: Option<&K>| {
                    entries.next_if(|(it, _)| {
                        after < it && upper_bound.is_none_or(|upper_bound| it < upper_bound)
                    })
                };
                self.len += Arc::make_mut(&mut self.root).fill_leaf(&key, None, next);
            }
        }
    }
}

impl<K: Ord + Clone, V: Clone, G: MutableGuide<K>> Node<K, V, G> {
    /// Removes up to `count` consecutive entries, and appends them to `taken`. `rank` is the position of the first one
    /// within this subtree. Stops at the end of that entry's leaf. Returns how many were removed.
    fn drain_leaf(&mut self, mut rank: usize, count: usize, taken: &mut Vec<(K, V)>) -> usize {
        match self {
            Self::Leaf(entries, guide) => {
                let count = count.min(entries.len() - rank);
                taken.extend(entries.drain(rank..rank + count));
                if count == 1 {
                    guide.remove(rank);
                } else {
                    *guide = guide_of_leaf(entries);
                }
                count
            }
            Self::Inner(children, guide) => {
                let (mut at, child_count) = (0, children.len());
                while rank >= children[at].entry_count {
                    rank -= children[at].entry_count;
                    at += 1;
                }
                let count = Arc::make_mut(&mut children[at].node).drain_leaf(rank, count, taken);
                children[at].entry_count -= count;
                if children[at].entry_count == 0 {
                    children.remove(at);
                } else {
                    merge_if_small(children, at);
                }
                if children.len() < child_count {
                    *guide = guide_of_inner(children);
                }
                count
            }
        }
    }

    /// Inserts entries from `next` right after the existing `key`, until its leaf is full or `next` returns `None`.
    /// Returns how many were inserted. `upper_bound` is the exclusive upper bound for the keys of this subtree, if
    /// there is one.
    ///
    /// `next` receives a lower bound and an optional upper bound. It must return the next entry only if the entry's key
    /// lies strictly between these bounds.
    fn fill_leaf(
        &mut self,
        key: &K,
        upper_bound: Option<&K>,
        next: &mut impl FnMut(&K, Option<&K>) -> Option<(K, V)>,
    ) -> usize {
        match self {
            Self::Leaf(entries, guide) => {
                let first = find(entries, guide, key).expect("the key was just inserted");
                let mut at = first;
                while entries.len() < NODE_MAX
                    && let Some(entry) = next(
                        &entries[at].0,
                        entries.get(at + 1).map(|it| &it.0).or(upper_bound),
                    )
                {
                    at += 1;
                    entries.insert(at, entry);
                }
                if at > first {
                    *guide = guide_of_leaf(entries);
                }
                at - first
            }
            Self::Inner(children, guide) => {
                let at = child_index(children, guide, key);
                let (child, later) = children[at..].split_first_mut().expect("it is a place");
                let upper_bound = later.first().map(|it| &it.from).or(upper_bound);
                let count = Arc::make_mut(&mut child.node).fill_leaf(key, upper_bound, next);
                child.entry_count += count;
                count
            }
        }
    }
}
