//! A persistent ordered tree: a copy shares every node with its original, and a change copies the nodes on its way.
//!
//! ```text
//!   inner   [ -, c0 | k1, c1 | k2, c2 ]     k1 is not above any key of c1, and above all keys of c0
//!                │        │        └─ leaf  [ (key, value) ... ]
//! ```
//!
//! Wide nodes, because a state has millions of keys: few steps lead to each, and a checkpoint reads them in long runs.
//! Without a copy outstanding, changes happen in place. Keys that come in order fill their nodes, which is how a
//! checkpoint is put back.
//!
//! Invariants:
//! * All leaves are equally deep, and only an empty tree has an empty node.
//! * The key beside a node's first child is never looked at: whatever is below the second one belongs there.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::ops::Bound;
use core::slice;

/// Entries of a leaf, children of an inner node.
const NODE_MAX: usize = 32;
/// A node with fewer joins its neighbour, if both fit into one.
const NODE_MIN: usize = NODE_MAX / 4;

/// A tree with its size.
#[derive(Clone, Debug)]
pub(crate) struct Tree<K, V> {
    pub(super) root: Arc<Node<K, V>>,
    len: usize,
}

#[derive(Debug)]
pub(super) enum Node<K, V> {
    Leaf(Vec<(K, V)>),
    Inner(Vec<Child<K, V>>),
}

#[derive(Clone, Debug)]
pub(super) struct Child<K, V> {
    pub(super) from: K,
    pub(super) node: Arc<Node<K, V>>,
}

/// The result of an insertion.
struct Inserted<K, V> {
    is_new: bool,
    /// The node was full: this one follows it.
    split: Option<Child<K, V>>,
}

/// A copy has room to grow: it is made because something changes.
impl<K: Clone, V: Clone> Clone for Node<K, V> {
    fn clone(&self) -> Self {
        match self {
            Self::Leaf(entries) => Self::Leaf(with_room(entries.iter().cloned())),
            Self::Inner(children) => Self::Inner(with_room(children.iter().cloned())),
        }
    }
}

fn with_room<T>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut roomy = Vec::with_capacity(NODE_MAX);
    roomy.extend(items);
    roomy
}

impl<K: Ord + Clone, V: Clone> Tree<K, V> {
    pub(crate) fn new() -> Self {
        Self {
            root: Arc::new(Node::Leaf(Vec::new())),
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
    {
        self.root.get(key)
    }

    /// The value of a key, for changes. Copies the path to its place, even if the key does not exist.
    pub(crate) fn get_mut<Q>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        let mut node = Arc::make_mut(&mut self.root);
        loop {
            match node {
                Node::Inner(children) => {
                    let at = place_of(children, key);
                    node = Arc::make_mut(&mut children[at].node);
                }
                Node::Leaf(entries) => {
                    let at = find(entries, key).ok()?;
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
            };
            self.root = Arc::new(Node::Inner(with_room([first, split].into_iter())));
        }
    }

    /// Removes a key, and returns its value.
    pub(crate) fn take<Q>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        let value = Node::take(&mut self.root, key, false)?;
        self.len -= 1;
        while let Node::Inner(children) = &*self.root
            && children.len() <= 1
        {
            let only = children.first().map(|only| Arc::clone(&only.node));
            self.root = only.unwrap_or_else(|| Arc::new(Node::Leaf(Vec::new())));
        }
        Some(value)
    }

    pub(crate) fn first(&self) -> Option<(&K, &V)> {
        let mut node = &*self.root;
        loop {
            match node {
                Node::Inner(children) => node = &children.first()?.node,
                Node::Leaf(entries) => return entries.first().map(|(key, value)| (key, value)),
            }
        }
    }

    pub(crate) fn last(&self) -> Option<(&K, &V)> {
        let mut node = &*self.root;
        loop {
            match node {
                Node::Inner(children) => node = &children.last()?.node,
                Node::Leaf(entries) => return entries.last().map(|(key, value)| (key, value)),
            }
        }
    }

    pub(crate) fn iter_rev(&self) -> impl Iterator<Item = (&K, &V)> {
        let (mut nodes, mut entries) = (Vec::from([&*self.root]), slice::Iter::default());
        core::iter::from_fn(move || {
            loop {
                let last: Option<&(K, V)> = entries.next_back();
                if let Some((key, value)) = last {
                    return Some((key, value));
                }
                match nodes.pop()? {
                    Node::Leaf(leaf) => entries = leaf.iter(),
                    Node::Inner(children) => nodes.extend(children.iter().map(|it| &*it.node)),
                }
            }
        })
    }

    #[inline]
    pub(crate) fn iter(&self) -> Iter<'_, K, V> {
        if let Node::Leaf(entries) = &*self.root {
            let (entries, above) = (entries.iter(), Vec::new());
            return Iter { entries, above };
        }
        let mut iter = Iter {
            entries: [].iter(),
            above: Vec::new(),
        };
        iter.enter(&self.root);
        iter
    }

    /// From the first key that is not before `start` on.
    pub(crate) fn iter_from<Q>(&self, start: Bound<&Q>) -> Iter<'_, K, V>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        let (Bound::Included(key) | Bound::Excluded(key)) = start else {
            return self.iter();
        };
        let mut above = Vec::new();
        let mut node = &*self.root;
        loop {
            match node {
                Node::Inner(children) => {
                    let at = place_of(children, key);
                    above.push(children[at + 1..].iter());
                    node = &children[at].node;
                }
                Node::Leaf(entries) => {
                    let at = match find(entries, key) {
                        Ok(at) => at + usize::from(matches!(start, Bound::Excluded(_))),
                        Err(at) => at,
                    };
                    let entries = entries[at..].iter();
                    return Iter { entries, above };
                }
            }
        }
    }
}

/// The child that a key belongs to. The last one is looked at first: keys often come in order.
fn place_of<K, V, Q>(children: &[Child<K, V>], key: &Q) -> usize
where
    K: Borrow<Q>,
    Q: Ord + ?Sized,
{
    let last = children.len() - 1;
    if last == 0 || children[last].from.borrow() <= key {
        return last;
    }
    children[1..last].partition_point(|child| child.from.borrow() <= key)
}

/// The position of a key in a leaf, or the position where it belongs.
fn find<K, V, Q>(entries: &[(K, V)], key: &Q) -> Result<usize, usize>
where
    K: Borrow<Q>,
    Q: Ord + ?Sized,
{
    match entries.last() {
        Some((last, _)) if last.borrow() < key => Err(entries.len()),
        Some(_) | None => entries.binary_search_by(|(known, _)| known.borrow().cmp(key)),
    }
}

/// The number of items at the start for which `is_before` holds, in a node with keys of type `K`.
///
/// What is removed is mostly old, and in no cache. There each step of a binary search waits for memory. Comparisons
/// that do not depend on each other wait together, so more of them take less time, if the keys are plain numbers.
fn count_leading<K, T>(items: &[T], is_before: impl Fn(&T) -> bool) -> usize {
    if core::mem::needs_drop::<K>() {
        return items.partition_point(is_before);
    }
    let pairs = items.chunks_exact(2).filter(|pair| is_before(&pair[1]));
    let at = 2 * pairs.count();
    at + usize::from(items.get(at).is_some_and(&is_before))
}

/// Puts an item in. A full node goes on in a new one, which is given.
fn put<T>(items: &mut Vec<T>, at: usize, item: T) -> Option<Vec<T>> {
    if items.len() < NODE_MAX {
        items.insert(at, item);
        return None;
    }
    // If keys are inserted in order, nodes stay full.
    let kept = if at == items.len() { at } else { NODE_MAX / 2 };
    let mut next = with_room(items.drain(kept..));
    if at < kept {
        items.insert(at, item);
    } else {
        next.insert(at - kept, item);
    }
    Some(next)
}

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    fn len(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.len(),
            Self::Inner(children) => children.len(),
        }
    }

    #[inline]
    fn get<Q>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        let mut node = self;
        loop {
            match node {
                Self::Inner(children) => node = &children[place_of(children, key)].node,
                Self::Leaf(entries) => {
                    let at = find(entries, key).ok()?;
                    return Some(&entries[at].1);
                }
            }
        }
    }

    fn insert(&mut self, key: K, value: V) -> Inserted<K, V> {
        match self {
            Self::Leaf(entries) => {
                let at = match find(entries, &key) {
                    Ok(at) => {
                        entries[at].1 = value;
                        return Inserted {
                            is_new: false,
                            split: None,
                        };
                    }
                    Err(at) => at,
                };
                let next = put(entries, at, (key, value));
                let split = next.map(|entries| Child {
                    from: entries[0].0.clone(),
                    node: Arc::new(Self::Leaf(entries)),
                });
                Inserted {
                    is_new: true,
                    split,
                }
            }
            Self::Inner(children) => {
                let at = place_of(children, &key);
                let mut inserted = Arc::make_mut(&mut children[at].node).insert(key, value);
                if let Some(split) = inserted.split.take() {
                    let next = put(children, at + 1, split);
                    inserted.split = next.map(|children| Child {
                        from: children[0].from.clone(),
                        node: Arc::new(Self::Inner(children)),
                    });
                }
                inserted
            }
        }
    }

    /// Removes a key below `node`. `is_found` says that it is known to be there.
    fn take<Q>(node: &mut Arc<Self>, key: &Q, mut is_found: bool) -> Option<V>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        // Nothing is copied for a key that is not there.
        if !is_found && Arc::strong_count(node) > 1 {
            node.get(key)?;
            is_found = true;
        }
        match Arc::make_mut(node) {
            Self::Leaf(entries) => {
                let order = |(known, _): &(K, V)| known.borrow().cmp(key);
                let at = count_leading::<K, _>(entries, |entry| order(entry).is_lt());
                entries.get(at).filter(|entry| order(entry).is_eq())?;
                Some(entries.remove(at).1)
            }
            Self::Inner(children) => {
                let at = count_leading::<K, _>(&children[1..], |it| it.from.borrow() <= key);
                let value = Self::take(&mut children[at].node, key, is_found)?;
                settle(children, at);
                Some(value)
            }
        }
    }

    /// Merges the next node, whose keys begin at `from`, into this one.
    fn absorb(&mut self, from: K, next: Self) {
        match (self, next) {
            (Self::Leaf(entries), Self::Leaf(behind)) => entries.extend(behind),
            (Self::Inner(children), Self::Inner(mut behind)) => {
                if let Some(first) = behind.first_mut() {
                    first.from = from;
                }
                children.extend(behind);
            }
            (Self::Leaf(_), Self::Inner(_)) | (Self::Inner(_), Self::Leaf(_)) => {
                unreachable!("all leaves are equally deep")
            }
        }
    }
}

/// A child has lost an entry: if little is left of it, it becomes one with a neighbour.
fn settle<K: Ord + Clone, V: Clone>(children: &mut Vec<Child<K, V>>, at: usize) {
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
    let next = children.remove(left + 1);
    let node = Arc::make_mut(&mut children[left].node);
    node.absorb(next.from, Arc::unwrap_or_clone(next.node));
}

/// All entries in the order of their keys, from some place on.
pub(crate) struct Iter<'a, K, V> {
    entries: slice::Iter<'a, (K, V)>,
    above: Vec<slice::Iter<'a, Child<K, V>>>,
}

impl<'a, K, V> Iter<'a, K, V> {
    /// Goes down to the first leaf below a node.
    fn enter(&mut self, mut node: &'a Node<K, V>) {
        loop {
            match node {
                Node::Leaf(entries) => {
                    self.entries = entries.iter();
                    return;
                }
                Node::Inner(children) => {
                    let mut children = children.iter();
                    let Some(first) = children.next() else {
                        return;
                    };
                    self.above.push(children);
                    node = &first.node;
                }
            }
        }
    }
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((key, value)) = self.entries.next() {
                return Some((key, value));
            }
            match self.above.last_mut()?.next() {
                Some(child) => self.enter(&child.node),
                None => _ = self.above.pop(),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeMap;
    use proptest::prelude::*;

    impl<K: Ord + Clone, V: Clone> Tree<K, V> {
        /// Depth of the leaves; panics when the tree breaks its own rules.
        fn check(&self) {
            let count = self.root.check(None, None, true).1;
            assert_eq!(count, self.len);
        }
    }

    impl<K: Ord + Clone, V: Clone> Node<K, V> {
        fn check(&self, from: Option<&K>, below: Option<&K>, is_root: bool) -> (usize, usize) {
            assert!(self.len() <= NODE_MAX);
            assert!(self.len() > 0 || is_root, "an empty node");
            match self {
                Self::Leaf(entries) => {
                    assert!(entries.is_sorted_by(|(a, _), (b, _)| a < b));
                    for (key, _) in entries {
                        assert!(from.is_none_or(|from| from <= key));
                        assert!(below.is_none_or(|below| key < below));
                    }
                    (0, entries.len())
                }
                Self::Inner(children) => {
                    let (mut depth, mut count) = (None, 0);
                    for (at, child) in children.iter().enumerate() {
                        let from = if at == 0 { from } else { Some(&child.from) };
                        let next = children.get(at + 1).map(|next| &next.from);
                        let found = child.node.check(from, next.or(below), false);
                        assert!(depth.is_none_or(|depth| depth == found.0));
                        (depth, count) = (Some(found.0), count + found.1);
                    }
                    (depth.map_or(0, |depth| depth + 1), count)
                }
            }
        }
    }

    /// Few keys, so that they meet; many steps, so that nodes split and join at several levels.
    #[derive(Clone, Debug)]
    enum Step {
        Insert(u16, u32),
        Change(u16, u32),
        Remove(u16),
        RemoveFrom(u16, u16),
        Copy,
    }

    fn step() -> impl Strategy<Value = Step> {
        let key = || 0..4_000_u16;
        prop_oneof![
            8 => (key(), any::<u32>()).prop_map(|(key, value)| Step::Insert(key, value)),
            2 => (key(), any::<u32>()).prop_map(|(key, value)| Step::Change(key, value)),
            2 => key().prop_map(Step::Remove),
            1 => (key(), 0..400_u16).prop_map(|(from, count)| Step::RemoveFrom(from, count)),
            1 => Just(Step::Copy),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]
        #[test]
        fn it_does_what_a_plain_map_does_and_copies_stay_as_they_were(
            filled in 0..3_000_u16,
            steps in prop::collection::vec(step(), 1..400),
        ) {
            let mut tree: Tree<u16, u32> = Tree::new();
            let mut plain = BTreeMap::new();
            for key in 0..filled {
                tree.insert(key, 0);
                plain.insert(key, 0);
            }
            let mut copies = Vec::new();
            for step in steps {
                match step {
                    Step::Insert(key, value) => {
                        tree.insert(key, value);
                        plain.insert(key, value);
                    }
                    Step::Change(key, value) => {
                        let both = (tree.get_mut(&key), plain.get_mut(&key));
                        prop_assert_eq!(both.0.is_some(), both.1.is_some());
                        if let (Some(one), Some(other)) = both {
                            (*one, *other) = (value, value);
                        }
                    }
                    Step::Remove(key) => {
                        prop_assert_eq!(tree.take(&key), plain.remove(&key));
                    }
                    Step::RemoveFrom(from, count) => {
                        for key in from..from + count {
                            prop_assert_eq!(tree.take(&key), plain.remove(&key));
                        }
                    }
                    Step::Copy => copies.push((tree.clone(), plain.clone())),
                }
            }
            copies.push((tree, plain));
            for (tree, plain) in &copies {
                tree.check();
                prop_assert!(tree.iter().eq(plain.iter()));
                prop_assert!(tree.iter_rev().eq(plain.iter().rev()));
                prop_assert_eq!(tree.first(), plain.first_key_value());
                prop_assert_eq!(tree.last(), plain.last_key_value());
                for keys in Vec::from_iter(0..4_100).chunks(15) {
                    let expected = keys.iter().map(|key| plain.get(key));
                    let found = tree.get_together(keys.iter());
                    prop_assert!(expected.eq(found[..keys.len()].iter().copied()));
                }
                for key in (0..4_100).step_by(37) {
                    prop_assert_eq!(tree.get(&key), plain.get(&key));
                    for start in [Bound::Included(&key), Bound::Excluded(&key)] {
                        let expected = plain.range((start, Bound::Unbounded));
                        prop_assert!(tree.iter_from(start).eq(expected));
                    }
                }
            }
        }
    }

    #[test]
    fn nothing_is_copied_to_remove_a_key_that_is_not_there() {
        let mut tree: Tree<u32, ()> = Tree::new();
        (0..10_000).for_each(|key| tree.insert(2 * key, ()));
        let copy = tree.clone();
        assert_eq!(tree.take(&7), None);
        assert!(Arc::ptr_eq(&tree.root, &copy.root));
    }

    /// They are searched in another way than numbers.
    #[test]
    fn keys_that_own_memory_are_removed_in_any_order() {
        let mut tree: Tree<Arc<u32>, u32> = Tree::new();
        (0..3_000).for_each(|key| tree.insert(Arc::new(key), key));
        for key in (0..3_000).map(|step| step * 1_237 % 3_000) {
            assert_eq!([tree.take(&key), tree.take(&key)], [Some(key), None]);
            tree.check();
        }
    }

    /// An author may write the order of a key by hand, and derive its equality.
    #[test]
    fn the_order_alone_decides_which_key_is_removed() {
        #[derive(Clone, PartialEq, Eq)]
        struct Letter(char);
        impl Ord for Letter {
            fn cmp(&self, other: &Self) -> core::cmp::Ordering {
                (self.0.to_ascii_lowercase()).cmp(&other.0.to_ascii_lowercase())
            }
        }
        impl PartialOrd for Letter {
            fn partial_cmp(&self, other: &Self) -> Option<core::cmp::Ordering> {
                Some(self.cmp(other))
            }
        }
        let mut tree = Tree::new();
        tree.insert(Letter('a'), 1);
        assert_eq!(tree.take(&Letter('A')), Some(1));
    }

    #[test]
    fn keys_in_order_fill_their_nodes() {
        let mut tree: Tree<u32, ()> = Tree::new();
        for key in 0..10_000 {
            tree.insert(key, ());
        }
        let mut leaves = 0;
        let mut nodes = alloc::vec![&*tree.root];
        while let Some(node) = nodes.pop() {
            match node {
                Node::Leaf(_) => leaves += 1,
                Node::Inner(children) => nodes.extend(children.iter().map(|child| &*child.node)),
            }
        }
        assert_eq!(leaves, 10_000_usize.div_ceil(NODE_MAX));
    }
}
