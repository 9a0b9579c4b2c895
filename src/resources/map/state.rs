//! What a checkpoint holds of a map: its entries, and since version 3 its watchers.
//!
//! The watchers follow the entries, and only if there are any. So all versions read a state in the same way, piece by
//! piece, however large it is.

use super::watchers::Watchers;
use crate::prefetched_map::PrefetchedMap;
use crate::shared_bytes::SharedBytes;
use core::borrow::Borrow;
use core::fmt;
use margay_machine::shared;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Size of an entry besides its key and value: its version, the partly filled nodes of the tree, reference counts, and
/// the allocator's overhead. All replicas must agree on it, so it is a constant and not a measurement.
pub const ENTRY_OVERHEAD_BYTES: u64 = 160;

/// The size of an entry, as it counts towards the limit.
pub(super) fn entry_bytes(key: &[u8], value: &[u8]) -> u64 {
    key.len() as u64 + value.len() as u64 + ENTRY_OVERHEAD_BYTES
}

/// The value of a key, and its version.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Versioned {
    pub(super) version: u64,
    pub(super) value: SharedBytes,
}

/// The frozen state of a map. Nothing may follow it in its encoding.
#[derive(Debug, Default)]
pub struct State {
    pub(super) entries: shared::BytesMap<SharedBytes, Versioned>,
    /// Not encoded. It is counted where the state is read, which is apart from the shard's thread.
    pub(super) state_bytes: u64,
    pub(super) watchers: Option<Watchers>,
}

/// The byte before the watchers.
const WATCHERS: u8 = 1;

impl Serialize for State {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let entries = PrefetchedMap {
            count: self.entries.len(),
            pairs: || self.entries.iter(),
            prefetch: |key: &&SharedBytes, known: &&Versioned| {
                key.prefetch();
                known.value.prefetch();
            },
        };
        match &self.watchers {
            Some(watchers) => (entries, WATCHERS, watchers).serialize(serializer),
            None => entries.serialize(serializer),
        }
    }
}

struct StateVisitor;

impl<'de> Visitor<'de> for StateVisitor {
    type Value = State;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the state of a map")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<State, A::Error> {
        let entries: shared::BytesMap<SharedBytes, Versioned> =
            parts.next_element()?.unwrap_or_default();
        // Reading one byte fails only at the end.
        let watchers = match parts.next_element().ok().flatten() {
            Some(WATCHERS) => parts.next_element()?,
            Some(_) => return Err(A::Error::custom("an unknown part")),
            None => None,
        };
        let counted = entries.iter();
        let counted = counted.map(|(key, known)| entry_bytes(key.borrow(), known.value.borrow()));
        Ok(State {
            state_bytes: counted.sum(),
            entries,
            watchers,
        })
    }
}

impl<'de> Deserialize<'de> for State {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(3, StateVisitor)
    }
}
