use super::*;
use crate::shared::guide::PrefixGuide;
use alloc::collections::BTreeMap;
use core::fmt::Debug;
use core::ops::Bound;
use proptest::prelude::*;

impl<K: Ord + Clone, V: Clone, G: MutableGuide<K>> Tree<K, V, G> {
    /// Depth of the leaves; panics when the tree breaks its own rules.
    fn check(&self) {
        let count = self.root.check(None, None, true).1;
        assert_eq!(count, self.len);
    }
}

impl<K: Ord + Clone, V: Clone, G: MutableGuide<K>> Node<K, V, G> {
    fn check(&self, from: Option<&K>, below: Option<&K>, is_root: bool) -> (usize, usize) {
        assert!(self.len() <= NODE_MAX);
        assert!(self.len() > 0 || is_root, "an empty node");
        match self {
            Self::Leaf(entries, _) => {
                assert!(entries.is_sorted_by(|(a, _), (b, _)| a < b));
                for (key, _) in entries {
                    assert!(from.is_none_or(|from| from <= key));
                    assert!(below.is_none_or(|below| key < below));
                }
                (0, entries.len())
            }
            Self::Inner(children, _) => {
                let (mut depth, mut count) = (None, 0);
                for (at, child) in children.iter().enumerate() {
                    let from = if at == 0 { from } else { Some(&child.from) };
                    let next = children.get(at + 1).map(|next| &next.from);
                    let found = child.node.check(from, next.or(below), false);
                    assert_eq!(child.entry_count, found.1);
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
    TakeRun(u16, u16),
    InsertRun(u16, u16),
    Copy,
}

fn step() -> impl Strategy<Value = Step> {
    let key = || 0..4_000_u16;
    prop_oneof![
        8 => (key(), any::<u32>()).prop_map(|(key, value)| Step::Insert(key, value)),
        2 => (key(), any::<u32>()).prop_map(|(key, value)| Step::Change(key, value)),
        2 => key().prop_map(Step::Remove),
        1 => (key(), 0..400_u16).prop_map(|(from, count)| Step::RemoveFrom(from, count)),
        1 => (key(), 0..400_u16).prop_map(|(from, count)| Step::TakeRun(from, count)),
        1 => (key(), 0..400_u16).prop_map(|(from, count)| Step::InsertRun(from, count)),
        1 => Just(Step::Copy),
    ]
}

fn compare_with_plain_map<K: Ord + Clone + Debug, G: MutableGuide<K>>(
    key_of: impl Fn(u16) -> K,
    filled: u16,
    steps: &[Step],
) {
    let (mut tree, mut plain) = (Tree::<K, u32, G>::new(), BTreeMap::new());
    let mut copies = Vec::new();
    for step in (0..filled)
        .map(|key| Step::Insert(key, 0))
        .chain(steps.iter().cloned())
    {
        match step {
            Step::Insert(key, value) => {
                tree.insert(key_of(key), value);
                plain.insert(key_of(key), value);
            }
            Step::Change(key, value) => {
                let both = [tree.get_mut(&key_of(key)), plain.get_mut(&key_of(key))];
                assert_eq!(both[0], both[1]);
                both.into_iter().flatten().for_each(|it| *it = value);
            }
            Step::Remove(key) => assert_eq!(tree.take(&key_of(key)), plain.remove(&key_of(key))),
            Step::RemoveFrom(from, count) => {
                let keys = plain.range(key_of(from)..).take(count.into());
                for key in Vec::from_iter(keys.map(|(key, _)| key.clone())) {
                    assert_eq!(tree.take(&key), plain.remove(&key));
                }
            }
            Step::TakeRun(from, count) => {
                let taken = tree.take_run(tree.rank(&key_of(from)), count.into());
                assert!(
                    plain
                        .extract_if(key_of(from).., |_, _| true)
                        .take(count.into())
                        .eq(taken)
                );
            }
            Step::InsertRun(from, count) => {
                let run = (from..from + count).map(|it| (key_of(it), from.into()));
                tree.insert_run(run.clone());
                plain.extend(run);
            }
            Step::Copy => copies.push((tree.clone(), plain.clone())),
        }
    }
    copies.push((tree, plain));
    let keys = Vec::from_iter((0..4_100).map(key_of));
    for (tree, plain) in &copies {
        demand_equal(tree, plain, &keys);
    }
}

fn demand_equal<K: Ord + Clone + Debug, G: MutableGuide<K>>(
    tree: &Tree<K, u32, G>,
    plain: &BTreeMap<K, u32>,
    keys: &[K],
) {
    tree.check();
    assert!(tree.iter().eq(plain.iter()) && tree.iter_rev().eq(plain.iter().rev()));
    assert_eq!(
        (tree.first(), tree.last()),
        (plain.first_key_value(), plain.last_key_value())
    );
    for keys in keys.chunks(15) {
        let expected = keys.iter().map(|key| plain.get(key));
        let found = tree.get_batch(keys.iter());
        assert!(expected.eq(found[..keys.len()].iter().copied()));
    }
    let sorted = Vec::from_iter(plain.keys());
    for key in keys.iter().step_by(37) {
        assert_eq!(tree.get(key), plain.get(key));
        assert_eq!(tree.rank(key), sorted.partition_point(|it| *it < key));
        for start in [Bound::Included(key), Bound::Excluded(key)] {
            let expected = plain.range((start, Bound::Unbounded));
            assert!(tree.iter_from(start).take(100).eq(expected.take(100)));
        }
    }
}

/// Keys that are the beginnings of others, with prefixes around the longest that a guide keeps, and with the bytes
/// that stand for a missing byte and for a missing key.
fn bytes_of(key: u16) -> Vec<u8> {
    let mut bytes = alloc::vec![b'p'; [0, 5, 61, 70][usize::from(key % 4)]];
    let mut rest = key / 4;
    while rest > 0 {
        rest -= 1;
        bytes.push([0, b'p', 255][usize::from(rest % 3)]);
        rest /= 3;
    }
    bytes
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]
    #[test]
    fn it_does_what_a_plain_map_does_and_copies_stay_as_they_were(
        filled in 0..3_000_u16,
        steps in prop::collection::vec(step(), 1..400),
    ) {
        compare_with_plain_map::<_, ()>(|key| key, filled, &steps);
    }

    #[test]
    fn so_does_a_tree_of_bytes(filled in 0..3_000_u16, steps in prop::collection::vec(step(), 1..400)) {
        compare_with_plain_map::<_, PrefixGuide>(bytes_of, filled, &steps);
    }
}

#[test]
fn a_search_among_long_keys_compares_at_most_one_in_a_leaf() {
    let mut tree: Tree<Vec<u8>, (), PrefixGuide> = Tree::new();
    let key_of = |key: u32| {
        [
            &[b'p'; 56][..],
            &key.wrapping_mul(0x9e37_79b1).to_be_bytes(),
        ]
        .concat()
    };
    (0..10_000).for_each(|key| tree.insert(key_of(key), ()));
    let mut nodes = alloc::vec![&*tree.root];
    while let Some(node) = nodes.pop() {
        match node {
            Node::Leaf(entries, guide) => assert!(
                entries
                    .iter()
                    .all(|it| guide.candidate_range(&it.0, entries.len()).len() == 1)
            ),
            Node::Inner(children, _) => nodes.extend(children.iter().map(|child| &*child.node)),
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
    let mut tree: Tree<_, _> = Tree::new();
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
            Node::Leaf(..) => leaves += 1,
            Node::Inner(children, _) => nodes.extend(children.iter().map(|child| &*child.node)),
        }
    }
    assert_eq!(leaves, 10_000_usize.div_ceil(NODE_MAX));
}
