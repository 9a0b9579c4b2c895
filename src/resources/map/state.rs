//! Defines the state of a map that goes into a checkpoint: its entries and, since version 3 of the machine, its
//! watchers.
//!
//! The encoding has the entries, optionally followed by a tag byte and the watchers. A checkpoint of an older version
//! simply lacks that last part, so one decoder reads all versions. It works incrementally, however large the checkpoint
//! is.

use super::watchers::Watchers;
use crate::prefetched_map::PrefetchedMap;
use crate::shared_bytes::SharedBytes;
use core::borrow::Borrow;
use core::fmt;
use margay_machine::shared;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The number of bytes that each entry counts towards a map's limit, in addition to its key and value. It covers the
/// version, unused space in the map's tree nodes, reference counts, and the allocator's overhead. All replicas must
/// agree on the size, so it is a constant and not a measurement.
pub const ENTRY_OVERHEAD_BYTES: u64 = 160;

/// Returns the size of an entry, as it counts towards the map's limit.
pub(super) fn entry_bytes(key: &[u8], value: &[u8]) -> u64 {
    key.len() as u64 + value.len() as u64 + ENTRY_OVERHEAD_BYTES
}

/// The value of a key, and its version.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Versioned {
    pub(super) version: u64,
    pub(super) value: SharedBytes,
}

/// The state of a map, as a checkpoint contains it. No other data may follow its encoding, because the decoder would
/// take that data for the optional watchers.
#[derive(Debug, Default)]
pub struct State {
    pub(super) entries: shared::BytesMap<SharedBytes, Versioned>,
    /// The total size of the entries. It is not encoded, but recomputed during decoding. That delays no requests,
    /// because decoding runs on another thread.
    pub(super) state_bytes: u64,
    pub(super) watchers: Option<Watchers>,
}

/// The tag byte that precedes the watchers in the encoding.
const WATCHERS_TAG: u8 = 1;

impl Serialize for State {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let entries = PrefetchedMap {
            count: self.entries.len(),
            pairs: || self.entries.iter(),
            prefetch: |key: &&SharedBytes, versioned: &&Versioned| {
                key.prefetch();
                versioned.value.prefetch();
            },
        };
        match &self.watchers {
            Some(watchers) => (entries, WATCHERS_TAG, watchers).serialize(serializer),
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
        // Reading the tag byte fails only at the end of the input, which means that there are no watchers.
        let watchers = match parts.next_element().ok().flatten() {
            Some(WATCHERS_TAG) => parts.next_element()?,
            Some(_) => return Err(A::Error::custom("an unknown part")),
            None => None,
        };
        let sizes = entries.iter();
        let sizes =
            sizes.map(|(key, versioned)| entry_bytes(key.borrow(), versioned.value.borrow()));
        Ok(State {
            state_bytes: sizes.sum(),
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
