//! Searches a tree for several keys at once, so that the cache misses of the searches overlap.
//!
//! In a large tree, each step of a search must wait for a cache miss before the address of the next step is known. Here
//! the searches take turns: each makes one step, and prefetches the memory for its next step.
//!
//! The purpose is to warm the CPU cache. When one of the keys is later looked up in the ordinary way, its path is
//! already cached.

use crate::shared::guide::{Guide, MutableGuide};
use crate::shared::prefetch::{prefetch, prefetch_ends};
use crate::shared::tree::{Node, Tree};
use core::borrow::Borrow;
use core::hint::select_unpredictable;

/// The maximum number of keys that are searched together. A core can have about this number of cache misses
/// outstanding.
pub(crate) const BATCH_KEYS_MAX: usize = 16;

/// Runs interleaved binary searches: for each `i`, searches the slice `nodes[i]` for `keys[i]`. No slice may be empty.
///
/// Each slice is shrunk in place so that it begins with its result. The result is the last item whose key is at most
/// `keys[i]`, or the first item if there is no such item.
#[inline]
fn search_interleaved<T, Q: Ord + ?Sized>(
    nodes: &mut [&[T]],
    keys: &[&Q],
    key_of: impl Fn(&T) -> &Q,
) {
    let mut longest = 0;
    for items in &*nodes {
        prefetch_ends(&items[items.len() / 2]);
        // A later ordinary lookup compares the last item first, so prefetch that too.
        prefetch_ends(&items[items.len() - 1]);
        longest = longest.max(items.len());
    }
    while longest > 1 {
        // The bytes of a long key are stored outside the item, so their address is known only once the item is loaded.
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
    /// Looks up at most [`BATCH_KEYS_MAX`] keys, and returns their values in the same order. Further keys are ignored.
    /// Missing keys and unused positions are `None`.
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
        let mut key_array = [first; BATCH_KEYS_MAX];
        let count = 1 + key_array[1..]
            .iter_mut()
            .zip(keys)
            .map(|(slot, key)| *slot = key)
            .count();
        let (keys, mut nodes) = (&key_array[..count], [&*self.root; BATCH_KEYS_MAX]);
        let (mut inner, mut leaves) = ([&[][..]; BATCH_KEYS_MAX], [&[][..]; BATCH_KEYS_MAX]);
        // Each iteration descends one level. A node's guide (a summary of its keys) gives the range to search. All
        // leaves have the same depth, so all searches reach a leaf in the same iteration.
        loop {
            for (at, node) in nodes[..count].iter().enumerate() {
                match node {
                    Node::Inner(children, guide) => {
                        let candidates =
                            Guide::<Q>::candidate_range(guide, keys[at], children.len() - 1);
                        inner[at] = &children[candidates.start..=candidates.end];
                    }
                    Node::Leaf(entries, guide) => {
                        let candidates =
                            Guide::<Q>::candidate_range(guide, keys[at], entries.len());
                        // The range can be empty for a missing key. Use a neighbouring entry then, because
                        // `search_interleaved` needs at least one.
                        let start = candidates.start.min(entries.len() - 1);
                        leaves[at] = &entries[start..candidates.end.max(start + 1)];
                    }
                }
            }
            if !leaves[0].is_empty() {
                break;
            }
            search_interleaved(&mut inner[..count], keys, |child| child.from.borrow());
            for (node, found) in nodes.iter_mut().zip(&inner[..count]) {
                *node = &found[0].node;
                prefetch(*node);
            }
        }
        search_interleaved(&mut leaves[..count], keys, |entry| entry.0.borrow());
        for found in &leaves[..count] {
            prefetch_ends(found[0].0.borrow());
        }
        for ((value, found), key) in values.iter_mut().zip(leaves).zip(keys) {
            *value = found[0].0.borrow().cmp(key).is_eq().then_some(&found[0].1);
        }
        values
    }
}
