//! Iterates over the entries of a `Tree` in the order of their keys.

use crate::shared::guide::{Guide, MutableGuide};
use crate::shared::tree::{Child, Node, Tree, child_index, find};
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::ops::{Bound, RangeBounds};
use core::slice;

impl<K: Ord + Clone, V: Clone, G: MutableGuide<K>> Tree<K, V, G> {
    /// Returns the entries in descending order of their keys.
    pub(crate) fn iter_rev(&self) -> impl Iterator<Item = (&K, &V)> {
        let (mut nodes, mut entries) = (Vec::from([&*self.root]), slice::Iter::default());
        core::iter::from_fn(move || {
            loop {
                let last: Option<&(K, V)> = entries.next_back();
                if let Some((key, value)) = last {
                    return Some((key, value));
                }
                match nodes.pop()? {
                    Node::Leaf(leaf, _) => entries = leaf.iter(),
                    Node::Inner(children, _) => nodes.extend(children.iter().map(|it| &*it.node)),
                }
            }
        })
    }

    #[inline]
    pub(crate) fn iter(&self) -> Iter<'_, K, V, G> {
        if let Node::Leaf(entries, _) = &*self.root {
            let (entries, ancestors) = (entries.iter(), Vec::new());
            return Iter { entries, ancestors };
        }
        let mut iter = Iter {
            entries: [].iter(),
            ancestors: Vec::new(),
        };
        iter.descend(&self.root);
        iter
    }

    pub(crate) fn range<Q>(&self, range: impl RangeBounds<Q>) -> impl Iterator<Item = (&K, &V)>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
        G: Guide<Q>,
    {
        let from = self.iter_from(range.start_bound());
        from.take_while(move |(key, _)| match range.end_bound() {
            Bound::Included(last) => (*key).borrow() <= last,
            Bound::Excluded(end) => (*key).borrow() < end,
            Bound::Unbounded => true,
        })
    }

    /// Returns an iterator over the entries from the lower bound `start` on.
    pub(crate) fn iter_from<Q>(&self, start: Bound<&Q>) -> Iter<'_, K, V, G>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
        G: Guide<Q>,
    {
        let (Bound::Included(key) | Bound::Excluded(key)) = start else {
            return self.iter();
        };
        let mut ancestors = Vec::new();
        let mut node = &*self.root;
        loop {
            match node {
                Node::Inner(children, guide) => {
                    let at = child_index(children, guide, key);
                    ancestors.push(children[at + 1..].iter());
                    node = &children[at].node;
                }
                Node::Leaf(entries, guide) => {
                    let at = match find(entries, guide, key) {
                        Ok(at) => at + usize::from(matches!(start, Bound::Excluded(_))),
                        Err(at) => at,
                    };
                    let entries = entries[at..].iter();
                    return Iter { entries, ancestors };
                }
            }
        }
    }
}

/// An iterator over the entries of a tree in ascending order.
pub(crate) struct Iter<'a, K, V, G> {
    /// The remaining entries of the current leaf.
    entries: slice::Iter<'a, (K, V)>,
    /// The remaining children of each ancestor of the current leaf.
    ancestors: Vec<slice::Iter<'a, Child<K, V, G>>>,
}

impl<'a, K, V, G> Iter<'a, K, V, G> {
    /// Descends to the leftmost leaf below `node`.
    fn descend(&mut self, mut node: &'a Node<K, V, G>) {
        loop {
            match node {
                Node::Leaf(entries, _) => {
                    self.entries = entries.iter();
                    return;
                }
                Node::Inner(children, _) => {
                    let mut children = children.iter();
                    let Some(first) = children.next() else {
                        return;
                    };
                    self.ancestors.push(children);
                    node = &first.node;
                }
            }
        }
    }
}

impl<'a, K, V, G> Iterator for Iter<'a, K, V, G> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((key, value)) = self.entries.next() {
                return Some((key, value));
            }
            match self.ancestors.last_mut()?.next() {
                Some(child) => self.descend(&child.node),
                None => _ = self.ancestors.pop(),
            }
        }
    }
}
