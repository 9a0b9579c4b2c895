//! A map from the ids of Raft groups to values. It finds one of thousands of groups without a search, by indexing a
//! two-level array.
//!
//! The first level is a list of *pages*. Each page has one slot for each of 64 consecutive ids, and is allocated when
//! the first of them is inserted. Pages are never freed. The list is short, because group ids are assigned by counting
//! up from 0.
//!
//! A lookup touches two cache lines: one in the list of pages, and one in the page. With a thousand groups, the list is
//! small enough to stay in the CPU cache.

use margay_types::GroupId;

/// Number of ids in one page.
const PAGE_IDS: usize = 64;

type Page<T> = Box<[Option<T>; PAGE_IDS]>;

/// A map from group ids to values, which iterates in ascending order of ids.
#[derive(Debug)]
pub(crate) struct GroupTable<T> {
    pages: Vec<Option<Page<T>>>,
    count: usize,
}

impl<T> Default for GroupTable<T> {
    fn default() -> Self {
        Self {
            pages: Vec::new(),
            count: 0,
        }
    }
}

/// Returns the number of a group's page, and the group's slot in that page.
fn slot_of(group: GroupId) -> (usize, usize) {
    let number = group.number() as usize;
    (number / PAGE_IDS, number % PAGE_IDS)
}

/// Returns the id that belongs to slot `at` of a page. This is the inverse of `slot_of`.
#[inline]
fn group_at(page: usize, at: usize) -> GroupId {
    let number = u32::try_from(page * PAGE_IDS + at).expect("pages are made for ids");
    GroupId::new(number)
}

impl<T> GroupTable<T> {
    pub(crate) fn get(&self, group: &GroupId) -> Option<&T> {
        let (page, at) = slot_of(*group);
        self.pages.get(page)?.as_ref()?.get(at)?.as_ref()
    }

    pub(crate) fn get_mut(&mut self, group: &GroupId) -> Option<&mut T> {
        let (page, at) = slot_of(*group);
        self.pages.get_mut(page)?.as_mut()?.get_mut(at)?.as_mut()
    }

    pub(crate) fn contains_key(&self, group: &GroupId) -> bool {
        self.get(group).is_some()
    }

    /// Sets the value of a group, and returns the previous value. Panics for `GroupId::LOG`, a reserved id that denotes
    /// no real group.
    pub(crate) fn insert(&mut self, group: GroupId, value: T) -> Option<T> {
        assert!(group < GroupId::LOG, "group {group} is the log itself");
        let (page, at) = slot_of(group);
        if page >= self.pages.len() {
            self.pages.resize_with(page + 1, || None);
        }
        let page = self.pages.get_mut(page).expect("enlarged above");
        let page = page.get_or_insert_with(|| Box::new([const { None }; PAGE_IDS]));
        let slot = page.get_mut(at).expect("a page has a place for each id");
        let previous = slot.replace(value);
        self.count += usize::from(previous.is_none());
        previous
    }

    pub(crate) fn remove(&mut self, group: &GroupId) -> Option<T> {
        let (page, at) = slot_of(*group);
        let removed = self.pages.get_mut(page)?.as_mut()?.get_mut(at)?.take()?;
        self.count -= 1;
        Some(removed)
    }

    pub(crate) fn len(&self) -> usize {
        self.count
    }

    /// Iterates over all groups in ascending order. `GroupId::SYSTEM` is the lowest id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (GroupId, &T)> {
        self.from(GroupId::SYSTEM)
    }

    /// Returns the groups whose ids are at least `first`, with their values, in ascending order.
    pub(crate) fn from(&self, first: GroupId) -> impl Iterator<Item = (GroupId, &T)> {
        let pages = self.pages.iter().enumerate().skip(slot_of(first).0);
        let all = pages.flat_map(|(page, slots)| {
            let slots = slots.iter().flat_map(|slots| slots.iter().enumerate());
            slots.filter_map(move |(at, slot)| Some((group_at(page, at), slot.as_ref()?)))
        });
        all.skip_while(move |(group, _)| *group < first)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (GroupId, &mut T)> {
        self.pages.iter_mut().enumerate().flat_map(|(page, slots)| {
            let slots = slots.iter_mut();
            let slots = slots.flat_map(|slots| slots.iter_mut().enumerate());
            slots.filter_map(move |(at, slot)| Some((group_at(page, at), slot.as_mut()?)))
        })
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = GroupId> {
        self.iter().map(|(group, _)| group)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        self.iter().map(|(_, value)| value)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.iter_mut().map(|(_, value)| value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        #[test]
        fn behaves_like_a_btree_map(
            steps in proptest::collection::vec((0..300_u32, any::<bool>()), 0..200),
            first in 0..300_u32,
        ) {
            let (mut table, mut map) = (GroupTable::default(), BTreeMap::new());
            for (step, (number, inserts)) in steps.into_iter().enumerate() {
                let group = GroupId::new(number);
                if inserts {
                    prop_assert_eq!(table.insert(group, step), map.insert(group, step));
                } else {
                    prop_assert_eq!(table.remove(&group), map.remove(&group));
                }
                prop_assert_eq!(table.get(&group), map.get(&group));
                prop_assert_eq!(table.get_mut(&group), map.get_mut(&group));
                prop_assert_eq!(table.len(), map.len());
            }
            let first = GroupId::new(first);
            prop_assert!(table.from(first).eq(map.range(first..).map(|(group, it)| (*group, it))));
            prop_assert!(table.values_mut().eq(map.values_mut()));
            prop_assert!(table.keys().eq(map.keys().copied()));
        }
    }
}
