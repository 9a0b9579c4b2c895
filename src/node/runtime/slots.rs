//! A slot map: a table with constant-time lookup. The runtime uses such tables for I/O operations, connections and
//! waiting tasks.
//!
//! Slots are reused, so a late I/O completion or message could refer to a slot that holds another value by then. To
//! detect that, a key contains the slot's *generation* as well as its index. The generation is incremented whenever a
//! value is removed, so a stale key finds nothing.

use std::fmt;

/// Identifies one value in a `Slots` table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    index: u32,
    generation: u32,
}

impl Key {
    /// Returns the key as a single number, for use as io_uring's `user_data` or as a `ConnectionId`.
    pub(crate) fn number(self) -> u64 {
        u64::from(self.generation) << 32 | u64::from(self.index)
    }

    /// Converts a number back to a key. Any number is accepted, but a key that was never issued finds no value.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "the two halves are taken apart"
    )]
    pub(crate) fn from_number(number: u64) -> Self {
        Self {
            index: number as u32,
            generation: (number >> 32) as u32,
        }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}", self.index, self.generation)
    }
}

/// One entry of the table. `generation` starts at 1, and is incremented each time that the value is removed.
struct Slot<T> {
    generation: u32,
    value: Option<T>,
}

/// A table of values that are addressed by `Key`.
pub(crate) struct Slots<T> {
    slots: Vec<Slot<T>>,
    /// The indexes of the empty slots.
    free: Vec<u32>,
}

impl<T> Slots<T> {
    /// Creates an empty table. It grows to the largest number of values that it holds at one time, and does not shrink.
    pub(crate) const fn new() -> Self {
        Self {
            slots: Vec::new(),
            free: Vec::new(),
        }
    }

    /// Returns the number of values in the table.
    pub(crate) fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    /// Stores `value` in a free slot, and returns its key.
    pub(crate) fn insert(&mut self, value: T) -> Key {
        if let Some(index) = self.free.pop() {
            let slot = &mut self.slots[index as usize];
            assert!(slot.value.is_none(), "free place {index} has a tenant");
            slot.value = Some(value);
            return Key {
                index,
                generation: slot.generation,
            };
        }
        let index = u32::try_from(self.slots.len()).expect("limits keep tables below 2^32 places");
        self.slots.push(Slot {
            generation: 1,
            value: Some(value),
        });
        Key {
            index,
            generation: 1,
        }
    }

    /// Returns the value of `key`, or `None` if it has been removed.
    pub(crate) fn find(&self, key: Key) -> Option<&T> {
        let slot = self.slots.get(key.index as usize)?;
        slot.value
            .as_ref()
            .filter(|_| slot.generation == key.generation)
    }

    /// Returns a mutable reference to the value of `key`, or `None` if it has been removed.
    pub(crate) fn find_mut(&mut self, key: Key) -> Option<&mut T> {
        let slot = self.slots.get_mut(key.index as usize)?;
        slot.value
            .as_mut()
            .filter(|_| slot.generation == key.generation)
    }

    /// Removes and returns the value of `key`. The key is not issued again, unless the slot's 32-bit generation wraps
    /// around.
    pub(crate) fn remove(&mut self, key: Key) -> Option<T> {
        let slot = self.slots.get_mut(key.index as usize)?;
        if slot.generation != key.generation {
            return None;
        }
        let value = slot.value.take()?;
        // Skip generation 0, so that no key has the `number()` 0. The io_uring driver reserves that value of
        // `user_data` for its wake-ups.
        slot.generation = slot.generation.wrapping_add(1).max(1);
        self.free.push(key.index);
        Some(value)
    }

    /// Returns all keys and values, in the order of their slots.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Key, &T)> {
        (0..).zip(&self.slots).filter_map(|(index, slot)| {
            let key = Key {
                index,
                generation: slot.generation,
            };
            slot.value.as_ref().map(|value| (key, value))
        })
    }

    /// Returns mutable references to all values.
    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.slots.iter_mut().filter_map(|slot| slot.value.as_mut())
    }

    /// Removes and returns all values.
    pub(crate) fn take_all(&mut self) -> Vec<T> {
        let keys: Vec<Key> = self.iter().map(|(key, _)| key).collect();
        keys.into_iter()
            .filter_map(|key| self.remove(key))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_is_reused_and_its_old_key_finds_nothing() {
        let mut slots = Slots::new();
        let first = slots.insert("first");
        assert_eq!(slots.remove(first), Some("first"));
        let second = slots.insert("second");
        assert_ne!(first, second);
        assert_eq!(slots.find(first), None);
        assert_eq!(slots.remove(first), None);
        assert_eq!(slots.find(second), Some(&"second"));
        assert_eq!(slots.len(), 1);
    }

    #[test]
    fn no_key_has_the_number_zero_when_the_generation_wraps() {
        let mut slots = Slots::new();
        slots.insert("last");
        slots.slots[0].generation = u32::MAX;
        assert_eq!(slots.take_all(), ["last"]);
        assert_ne!(slots.insert("next").number(), 0);
    }

    #[test]
    fn a_key_round_trips_through_its_number() {
        let mut slots = Slots::new();
        slots.insert(0);
        let key = slots.insert(1);
        assert_eq!(Key::from_number(key.number()), key);
        assert_eq!(slots.find(Key::from_number(u64::MAX)), None);
    }
}
