//! Encodes and decodes [`Versions`], the keys of a `kv` store with their history, for checkpoints.
//!
//! `live` has the current version of each key. The *past* has the replaced versions, and the markers of deletions. Each
//! change *owns* the version that was live before it, if there was one. A deletion also owns its marker. A change is
//! identified by its *position*: its revision, and its number within that revision. The links between the versions of a
//! key are not encoded, but rebuilt after decoding.
//!
//! Version 4 of the machine uses the functions `serialize` and `deserialize`, which keep the history in the order that
//! it has in memory:
//!
//! ```text
//!   live      key -> version
//!   history   position -> key, and the versions that this change owns
//!   live_bytes, past_bytes, floor_bytes
//! ```
//!
//! Older versions of the machine use the `Serialize` and `Deserialize` implementations of `Versions`:
//!
//! ```text
//!   live      key -> version
//!   past      (key, position) -> version        sorted by key, then newest first
//!   changes   position -> key
//!   live_bytes, past_bytes, floor_bytes
//! ```
//!
//! With the older encoding, the past must be sorted into the order of the changes after it is read. The sort works in
//! place, so that loading a checkpoint needs little more memory than the state itself.

use super::keys::{Keys, Position};
use super::past_versions::{PastVersion, PastVersions, Version};
use super::sequence::{ItemNumber, Sequence};
use super::versions::{ChangeRecord, Versions};
use crate::prefetched_map::PrefetchedMap;
use crate::shared_bytes::SharedBytes;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::fmt;
use margay_machine::shared::{self, BytesMap};
use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
use serde::ser::SerializeStruct;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

const NAME: &str = "Versions";
const FIELDS: [&str; 6] = [
    "live",
    "past",
    "changes",
    "live_bytes",
    "past_bytes",
    "floor_bytes",
];

impl Serialize for Versions {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let past = PrefetchedMap {
            count: self.past_count(),
            pairs: || {
                self.all(Keys::From(&[]), &[]).flat_map(|(key, _, newest)| {
                    self.past
                        .back_from(newest)
                        .map(move |it| ((key, it.position()), it))
                })
            },
            prefetch: |_: &(&SharedBytes, Position), version: &&Version| version.value.prefetch(),
        };
        let changes = PrefetchedMap {
            count: self.changes.len() as usize,
            pairs: || self.changes(Position::default()),
            prefetch: |_: &Position, key: &&SharedBytes| key.prefetch(),
        };
        let mut fields = serializer.serialize_struct(NAME, FIELDS.len())?;
        fields.serialize_field(FIELDS[0], &live_map(self))?;
        fields.serialize_field(FIELDS[1], &past)?;
        fields.serialize_field(FIELDS[2], &changes)?;
        fields.serialize_field(FIELDS[3], &self.live_bytes)?;
        fields.serialize_field(FIELDS[4], &self.past_bytes)?;
        fields.serialize_field(FIELDS[5], &self.floor_bytes)?;
        fields.end()
    }
}

/// Deserializes a map by passing each entry to a function. In a trial decoding (`shared::is_on_trial`), which only
/// verifies a checkpoint, the entries are discarded instead.
struct ForEachEntry<'a, K, V>(&'a mut dyn FnMut(K, V));

impl<'de, K: Deserialize<'de>, V: Deserialize<'de>> DeserializeSeed<'de>
    for ForEachEntry<'_, K, V>
{
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de, K: Deserialize<'de>, V: Deserialize<'de>> Visitor<'de> for ForEachEntry<'_, K, V> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut pairs: A) -> Result<(), A::Error> {
        while let Some((key, value)) = pairs.next_entry()? {
            if !shared::is_on_trial() {
                self.0(key, value);
            }
        }
        Ok(())
    }
}

/// The sort key of a past version: the revision and the number of the change that owns it, and then the index at which
/// the version was read.
///
/// The index orders the two versions that a deletion owns. It is reversed because the deletion marker is read first,
/// but must be stored second.
type SortKey = (u64, u32, Reverse<u32>);

/// The past versions, in the order in which the older encoding has them.
#[derive(Default)]
struct UnsortedPast {
    past: PastVersions,
    /// The sort key of each version in `past`.
    sort_keys: Vec<SortKey>,
    /// The key and the position of the version that was read last.
    last_read: Option<(SharedBytes, Position)>,
}

impl UnsortedPast {
    /// Appends a version, and works out which change owns it. A deletion marker belongs to the change that wrote it.
    /// Any other version belongs to the change that wrote the next newer version of the key.
    fn push(&mut self, key: SharedBytes, version: Version, live: &BytesMap<SharedBytes, Version>) {
        let newer_position = self
            .last_read
            .take()
            .filter(|(last_read, _)| *last_read == key)
            .map(|(_, it)| it);
        let owner = match version.is_deletion() {
            true => Some(version.position()),
            false => newer_position.or_else(|| live.get(&key).map(Version::position)),
        };
        // A version without an owner gets the default position. No change has that position, so `assign_owners` detects
        // the error.
        let owner = owner.unwrap_or_default();
        self.sort_keys
            .push((owner.revision, owner.change, Reverse(self.past.len())));
        self.last_read = Some((key, version.position()));
        self.past.push(PastVersion::new(version));
    }

    /// Sorts the versions in place into the order of their owners, by following each cycle of the permutation.
    fn sort(&mut self) -> Option<()> {
        self.sort_keys.sort_unstable();
        for start in 0..self.past.len() {
            let (mut index, first) = (start, self.past.at(start)?.clone());
            loop {
                let Reverse(source) =
                    core::mem::replace(&mut self.sort_keys[index as usize].2, Reverse(index));
                if source == start || source == index {
                    break;
                }
                *self.past.at_mut(index)? = self.past.at(source)?.clone();
                index = source;
            }
            *self.past.at_mut(index)? = first;
        }
        Some(())
    }
}

/// Sets `owns_from` of each change to the first past version that the change owns. `sort_keys` must be sorted. Returns
/// `None` if a version belongs to no change.
fn assign_owners(versions: &mut Versions, sort_keys: &[SortKey]) -> Option<()> {
    let mut next = 0;
    for index in 0..versions.changes.len() {
        let record = versions.changes.at_mut(index)?;
        record.owns_from = versions.past.number_at(next);
        let is_owner = |it: &SortKey| Position::new(it.0, it.1) == record.position();
        while sort_keys.get(next as usize).is_some_and(is_owner) {
            next += 1;
        }
    }
    (next == versions.past.len()).then_some(())
}

/// Rebuilds the links between the versions of each key, and the map of deleted keys.
fn rebuild_links(versions: &mut Versions) -> Option<()> {
    for index in 0..versions.changes.len() {
        for owned in versions.indexes_owned_at(index) {
            let Versions {
                live,
                deleted,
                past,
                changes,
                ..
            } = versions;
            let key = &changes.at(index)?.key;
            let (mut version, number) = (past.at(owned)?.version.clone(), past.number_at(owned));
            version.previous = match live.get_mut(key) {
                Some(live_version) => core::mem::replace(&mut live_version.previous, number),
                None => {
                    let previous = deleted.get(key).copied();
                    deleted.insert(key.clone(), number);
                    previous.unwrap_or(ItemNumber::NONE)
                }
            };
            *past.at_mut(owned)? = past.with_jump_link(version, owned);
        }
    }
    Some(())
}

/// The key of a change, and the versions that the change owns, of which there are at most two.
type Change<K, V> = (K, [Option<V>; 2]);

/// Returns a value that serializes as the map of live keys.
fn live_map(versions: &Versions) -> impl Serialize {
    PrefetchedMap {
        count: versions.live.len(),
        pairs: || versions.live.iter(),
        prefetch: |key: &&SharedBytes, version: &&Version| {
            key.prefetch();
            version.value.prefetch();
        },
    }
}

/// Writes the encoding of version 4.
pub(super) fn serialize<S: Serializer>(
    versions: &Versions,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let change = |(index, (position, key))| {
        let mut owned = versions.owned_at(index).map(|(_, it)| it);
        (position, (key, [owned.next(), owned.next()]))
    };
    let history = PrefetchedMap {
        count: versions.changes.len() as usize,
        pairs: || (0..).zip(versions.changes(Position::default())).map(change),
        prefetch: |_: &Position, (key, [old, _]): &Change<&SharedBytes, &Version>| {
            key.prefetch();
            old.inspect(|it| it.value.prefetch());
        },
    };
    let sizes = [
        versions.live_bytes,
        versions.past_bytes,
        versions.floor_bytes,
    ];
    (live_map(versions), history, sizes).serialize(serializer)
}

/// A partly decoded `Versions`, in which only `changes` and `past` are filled in.
struct DecodedHistory(Versions);

impl<'de> Deserialize<'de> for DecodedHistory {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut decoded = Versions::default();
        let on_change = &mut |position, (key, owned): Change<SharedBytes, Version>| {
            decoded
                .changes
                .push(ChangeRecord::new(position, key, decoded.past.next_number()));
            for version in owned.into_iter().flatten() {
                decoded.past.push(PastVersion::new(version));
            }
        };
        ForEachEntry(on_change).deserialize(deserializer)?;
        Ok(Self(decoded))
    }
}

/// Reads the encoding of version 4.
pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Versions, D::Error> {
    let (live, DecodedHistory(history), [live_bytes, past_bytes, floor_bytes]) =
        <(_, _, [u64; 3])>::deserialize(deserializer)?;
    let mut versions = Versions {
        live,
        live_bytes,
        past_bytes,
        floor_bytes,
        ..history
    };
    rebuild_links(&mut versions).expect("each version came with its change");
    Ok(versions)
}

struct VersionsVisitor;

impl<'de> Visitor<'de> for VersionsVisitor {
    type Value = Versions;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the versions of a store")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut fields: A) -> Result<Versions, A::Error> {
        let missing = || A::Error::custom("a field is missing");
        let live = fields.next_element()?.ok_or_else(missing)?;
        let (mut decoded, mut changes) = (UnsortedPast::default(), Sequence::default());
        let on_past =
            &mut |(key, _): (SharedBytes, Position), version| decoded.push(key, version, &live);
        fields
            .next_element_seed(ForEachEntry(on_past))?
            .ok_or_else(missing)?;
        let on_change = &mut |position, key| {
            _ = changes.push(ChangeRecord::new(position, key, ItemNumber::NONE))
        };
        fields
            .next_element_seed(ForEachEntry(on_change))?
            .ok_or_else(missing)?;
        let mut next_size = || fields.next_element()?.ok_or_else(missing);
        let sorted = decoded.sort();
        let mut versions = Versions {
            live,
            deleted: BytesMap::default(),
            past: decoded.past,
            changes,
            live_bytes: next_size()?,
            past_bytes: next_size()?,
            floor_bytes: next_size()?,
        };
        let linked = sorted
            .and_then(|()| assign_owners(&mut versions, &decoded.sort_keys))
            .and_then(|()| rebuild_links(&mut versions));
        linked
            .map(|()| versions)
            .ok_or_else(|| A::Error::custom("a version belongs to no change"))
    }
}

impl<'de> Deserialize<'de> for Versions {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_struct(NAME, &FIELDS, VersionsVisitor)
    }
}
