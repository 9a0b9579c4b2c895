//! Searches a tree for several keys at once.
//!
//! In a large tree, each step of a search waits for memory before it knows where the next one goes. Here each search
//! takes one step in turn, and asks for the memory of its next one. So they all wait at the same time, and a plain
//! search for one of the keys afterwards finds its way in the cache.

use crate::shared::guide::{Guide, MutableGuide};
use crate::shared::prefetch::{prefetch, prefetch_ends};
use crate::shared::tree::{Node, Tree};
use core::borrow::Borrow;
use core::hint::select_unpredictable;

/// Keys that are searched together. A core can wait for about as many lines of memory at once.
pub(crate) const BATCH_KEYS_MAX: usize = 16;

/// Searches nodes that are not empty, each for its key. It leaves of each the last item that is not above the key, or
/// else the first.
#[inline]
fn narrow<T, Q: Ord + ?Sized>(nodes: &mut [&[T]], keys: &[&Q], key_of: impl Fn(&T) -> &Q) {
    let mut longest = 0;
    for items in &*nodes {
        prefetch_ends(&items[items.len() / 2]);
        // A plain search looks there first.
        prefetch_ends(&items[items.len() - 1]);
        longest = longest.max(items.len());
    }
    while longest > 1 {
        // A long key lies elsewhere, which only its item can tell.
        for items in &*nodes {
            prefetch_ends(key_of(&items[items.len() / 2]));
        }
        for (items, key) in nodes.iter_mut().zip(keys) {
            let half = items.len() / 2;
            let from = select_unpredictable(key_of(&items[half]) <= *key, half, 0);
            *items = &items[from..from + items.len() - half];
            prefetch_ends(&items[items.len() / 2]);
        }
        longest -= longest / 2;
    }
}

impl<K: Ord + Clone, V: Clone, G: MutableGuide<K>> Tree<K, V, G> {
    /// The values of the first [`BATCH_KEYS_MAX`] keys.
    pub(crate) fn get_batch<'k, Q>(
        &self,
        mut keys: impl Iterator<Item = &'k Q>,
    ) -> [Option<&V>; BATCH_KEYS_MAX]
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized + 'k,
        G: Guide<Q>,
    {
        let mut values = [None; BATCH_KEYS_MAX];
        let Some(first) = keys.next().filter(|_| self.len() > 0) else {
            return values;
        };
        let mut all = [first; BATCH_KEYS_MAX];
        let count = 1 + all[1..]
            .iter_mut()
            .zip(keys)
            .map(|(slot, key)| *slot = key)
            .count();
        let (keys, mut nodes) = (&all[..count], [&*self.root; BATCH_KEYS_MAX]);
        let (mut inner, mut leaves) = ([&[][..]; BATCH_KEYS_MAX], [&[][..]; BATCH_KEYS_MAX]);
        // All leaves are equally deep, so the searches reach them together.
        loop {
            for (at, node) in nodes[..count].iter().enumerate() {
                match node {
                    Node::Inner(children, guide) => {
                        let near = Guide::<Q>::candidate_range(guide, keys[at], children.len() - 1);
                        inner[at] = &children[near.start..=near.end];
                    }
                    Node::Leaf(entries, guide) => {
                        let near = Guide::<Q>::candidate_range(guide, keys[at], entries.len());
                        // A missing key is compared with a neighbour.
                        let start = near.start.min(entries.len() - 1);
                        leaves[at] = &entries[start..near.end.max(start + 1)];
                    }
                }
            }
            if !leaves[0].is_empty() {
                break;
            }
            narrow(&mut inner[..count], keys, |child| child.from.borrow());
            for (node, found) in nodes.iter_mut().zip(&inner[..count]) {
                *node = &found[0].node;
                prefetch(*node);
            }
        }
        narrow(&mut leaves[..count], keys, |entry| entry.0.borrow());
        for found in &leaves[..count] {
            prefetch_ends(found[0].0.borrow());
        }
        for ((value, found), key) in values.iter_mut().zip(leaves).zip(keys) {
            *value = found[0].0.borrow().cmp(key).is_eq().then_some(&found[0].1);
        }
        values
    }
}
