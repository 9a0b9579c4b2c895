//! Tracks the *live set*: the log entries that a state machine keeps on disk as part of its state.
//!
//! Each checkpoint contains the set, so that these entries are not reclaimed and can be given back to the machine after
//! a restart. The set is cheap to clone, because its large maps are copy-on-write. An entry can be kept in numbered
//! *parts*, and stays in the set until its last part is released.
//!
//! An entry is identified by its index and checksum. Index and term would not be enough, because a forced recovery of
//! the group can reuse terms.
//!
//! The set is encoded as follows. All numbers except the checksum are varints, with seven bits per byte.
//!
//! ```text
//! number of machine versions, then for each version:
//!     index of the first entry that it kept
//!     version
//! number of command types, then for each type:
//!     command id
//!     number of entries, then for each entry:
//!         index, as the difference from the previous index
//!         size in bytes * 2, plus 1 if a list of parts follows
//!         checksum (u32)
//!         optional: number of parts, then each part number as the difference from the previous one
//! ```

use crate::encoding::pieces::{DecodeError, Sink, Stream};
use crate::encoding::trial;
use crate::kept::handle::PartId;
use crate::shared;
use alloc::vec::Vec;
use margay_types::{Index, OperationId};

/// A log entry that a state machine keeps as part of its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LiveEntry {
    /// The index of the entry.
    pub index: Index,
    /// The id of the entry's command.
    pub operation: OperationId,
    /// The checksum of the entry's log record.
    pub checksum: u32,
    /// The size of the entry's log record.
    pub bytes: u32,
}

/// Totals over the kept log entries of one command type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LiveOperation {
    /// The id of the command type.
    pub operation: OperationId,
    /// The number of kept entries of this type.
    pub count: u64,
    /// The total size of the entries' log records.
    pub bytes: u64,
    /// The index of the oldest entry.
    pub oldest: Index,
    /// The version of the machine that applied the oldest entry.
    pub oldest_version: u32,
}

/// An index packed into six bytes, because a set may have many millions of entries. The high bits are in the first
/// field, so keys sort like indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C, packed(2))]
struct PackedIndex(u16, u32);

impl PackedIndex {
    fn of(index: Index) -> Self {
        let [a, b, c, d, e, f, ..] = index.number().min(PartId::INDEX_MAX).to_le_bytes();
        Self(u16::from_le_bytes([e, f]), u32::from_le_bytes([a, b, c, d]))
    }

    fn index(self) -> Index {
        Index::new(u64::from(self.0) << u32::BITS | u64::from(self.1))
    }
}

const _: () = assert!(size_of::<(PackedIndex, EntryInfo)>() == 14);

/// The data that the set stores for each entry, apart from its index.
#[derive(Clone, Copy, Debug)]
#[repr(C, packed(2))]
struct EntryInfo {
    checksum: u32,
    /// The size of the entry's record, shifted left by one bit. The lowest bit is set if the entry's parts are listed
    /// in `LiveSet::parts`.
    size_and_flag: u32,
}

impl EntryInfo {
    fn bytes(self) -> u32 {
        self.size_and_flag >> 1
    }

    /// Returns whether the entry's parts are listed in `LiveSet::parts`. If not, the entry has only part 0.
    fn has_part_list(self) -> bool {
        self.size_and_flag & 1 == 1
    }
}

/// The kept entries of one command type. Each type has its own map, so that its oldest entry is found without a scan.
#[derive(Clone, Debug)]
struct OperationEntries {
    operation: OperationId,
    entries: shared::Map<PackedIndex, EntryInfo>,
    bytes: u64,
}

/// The log entries that a state machine keeps as part of its state, as of one applied index.
#[derive(Clone, Debug, Default)]
pub struct LiveSet {
    /// The entries of each command type, by ascending command id.
    operations: Vec<OperationEntries>,
    /// The unreleased parts of the entries. To save memory, an entry that was kept with only part 0 is not listed.
    parts: shared::Map<PartId, ()>,
    /// The versions of the machine that have ever kept an entry, oldest first. Each is paired with the index of the
    /// first entry that it kept.
    versions: Vec<(Index, u32)>,
}

impl LiveSet {
    /// Returns the number of kept entries.
    #[must_use]
    pub fn count(&self) -> u64 {
        let counts = self.operations.iter().map(|it| it.entries.len() as u64);
        counts.sum()
    }

    /// Returns the total size of the kept entries' log records.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.operations.iter().map(|it| it.bytes).sum()
    }

    /// Returns the totals of each command type that has kept entries, by ascending command id.
    pub fn operations(&self) -> impl Iterator<Item = LiveOperation> {
        self.operations.iter().filter_map(|it| {
            let oldest = it.entries.first()?.0.index();
            Some(LiveOperation {
                operation: it.operation,
                count: it.entries.len() as u64,
                bytes: it.bytes,
                oldest,
                oldest_version: self.version_at(oldest),
            })
        })
    }

    /// Returns the entry at `index`, if it is kept.
    #[must_use]
    pub fn get(&self, index: Index) -> Option<LiveEntry> {
        let mut operations = self.operations.iter();
        operations.find_map(|it| Some(it.entry(index, *it.entries.get(&PackedIndex::of(index))?)))
    }

    /// Returns the kept entries from the index `first` on, in the order of the log.
    pub fn from(&self, first: Index) -> impl Iterator<Item = LiveEntry> {
        let lists = self.operations.iter().map(|it| {
            let entries = it.entries.range(PackedIndex::of(first)..);
            entries
                .map(|(at, item)| it.entry(at.index(), *item))
                .peekable()
        });
        let mut lists: Vec<_> = lists.collect();
        core::iter::from_fn(move || {
            let next = lists.iter_mut();
            let next = next.filter_map(|list| Some((list.peek()?.index, list)));
            next.min_by_key(|(index, _)| *index)?.1.next()
        })
    }

    /// Returns the kept entries in the order in which a checkpoint lists them: by command id, and then by index. Starts
    /// after the position (`operation`, `index`).
    pub fn listed_after(
        &self,
        operation: OperationId,
        index: Index,
    ) -> impl Iterator<Item = LiveEntry> {
        let lists = self
            .operations
            .iter()
            .filter(move |it| it.operation >= operation);
        lists.flat_map(move |it| {
            let first = if it.operation == operation {
                index.next()
            } else {
                Index::ZERO
            };
            let entries = it.entries.range(PackedIndex::of(first)..);
            entries.map(|(at, item)| it.entry(at.index(), *item))
        })
    }

    /// Returns the unreleased parts of the entry at `index`, in ascending order. The caller must ensure that the entry
    /// is in the set. For any other index, this returns part 0 as if it were kept.
    pub fn parts(&self, index: Index) -> impl Iterator<Item = u16> {
        let mut listed = self.listed_parts(index).peekable();
        let implicit_part = listed.peek().is_none().then_some(0);
        listed.chain(implicit_part)
    }

    /// Returns the parts of the entry that are stored in `self.parts`. There are none if it was kept with only part 0.
    fn listed_parts(&self, index: Index) -> impl Iterator<Item = u16> {
        let all = PartId::new(index, 0)..=PartId::new(index, u16::MAX);
        self.parts.range(all).map(|(id, ())| id.part())
    }

    /// Returns whether any entry has ever been kept.
    pub(crate) fn has_ever_kept(&self) -> bool {
        !self.versions.is_empty()
    }

    /// Returns the version of the machine that applied the kept entry at `index`.
    pub(crate) fn version_at(&self, index: Index) -> u32 {
        let found = self.versions.iter().rfind(|(first, _)| *first <= index);
        found.map_or(0, |(_, version)| *version)
    }

    /// Adds an entry that is newer than all others in the set. `parts` must not be empty.
    pub(crate) fn keep(&mut self, entry: LiveEntry, parts: &[PartId], version: u32) {
        if self.versions.last().is_none_or(|(_, it)| *it != version) {
            self.versions.push((entry.index, version));
        }
        let has_parts = parts != [PartId::new(entry.index, 0)];
        if has_parts {
            parts.iter().for_each(|id| self.parts.insert(*id, ()));
        }
        let item = EntryInfo {
            checksum: entry.checksum,
            size_and_flag: entry.bytes << 1 | u32::from(has_parts),
        };
        self.add(entry.operation, entry.index, item);
    }

    /// Inserts an entry into the map of its command type, and creates that map if necessary.
    fn add(&mut self, operation: OperationId, index: Index, item: EntryInfo) {
        let operations = &mut self.operations;
        let at = operations.partition_point(|it| it.operation < operation);
        if operations
            .get(at)
            .is_none_or(|it| it.operation != operation)
        {
            let new = OperationEntries {
                operation,
                entries: shared::Map::new(),
                bytes: 0,
            };
            operations.insert(at, new);
        }
        operations[at].entries.insert(PackedIndex::of(index), item);
        operations[at].bytes += u64::from(item.bytes());
    }

    /// Releases a part. Returns the size of the entry if that was its last part, and 0 otherwise.
    pub(crate) fn release(&mut self, id: PartId) -> u32 {
        if self.parts.remove(&id) && self.listed_parts(id.index()).next().is_some() {
            return 0;
        }
        self.remove(id.index())
    }

    /// Removes an entry with all its parts.
    pub(crate) fn remove_with_parts(&mut self, index: Index) {
        for part in self.listed_parts(index).collect::<Vec<u16>>() {
            self.parts.remove(&PartId::new(index, part));
        }
        self.remove(index);
    }

    /// Removes an entry from the map of its command type, but leaves `self.parts` unchanged. Returns the entry's size,
    /// or 0 if it was not in the set.
    fn remove(&mut self, index: Index) -> u32 {
        let removed = self.operations.iter_mut().find_map(|it| {
            let bytes = it.entries.take(&PackedIndex::of(index))?.bytes();
            it.bytes -= u64::from(bytes);
            Some(bytes)
        });
        removed.unwrap_or(0)
    }

    pub(crate) fn write(&self, sink: &mut dyn Sink) {
        put_varint(sink, self.versions.len() as u64);
        for (first, version) in &self.versions {
            put_varint(sink, first.number());
            put_varint(sink, u64::from(*version));
        }
        let non_empty = || self.operations.iter().filter(|it| !it.entries.is_empty());
        put_varint(sink, non_empty().count() as u64);
        for list in non_empty() {
            put_varint(sink, u64::from(list.operation.number()));
            put_varint(sink, list.entries.len() as u64);
            let mut previous = Index::ZERO;
            for (key, item) in list.entries.iter() {
                let index = key.index();
                put_varint(sink, index.since(core::mem::replace(&mut previous, index)));
                put_varint(sink, u64::from(item.size_and_flag));
                sink.put(&item.checksum.to_le_bytes());
                if item.has_part_list() {
                    self.write_parts(index, sink);
                }
            }
        }
    }

    fn write_parts(&self, index: Index, sink: &mut dyn Sink) {
        put_varint(sink, self.listed_parts(index).count() as u64);
        let mut previous = 0;
        for part in self.listed_parts(index) {
            put_varint(sink, u64::from(part - previous));
            previous = part;
        }
    }

    /// Decodes the live set of the checkpoint at index `at`.
    ///
    /// A *trial* decodes a checkpoint only to validate it. During a trial, the result contains only the oldest entry of
    /// each command type, so that a large set is not in memory twice.
    pub(crate) fn read(bytes: &mut Stream, at: Index) -> Result<Self, DecodeError> {
        let mut set = Self::default();
        for _ in 0..take_varint::<u64>(bytes)? {
            set.versions
                .push((Index::new(take_varint(bytes)?), take_varint(bytes)?));
        }
        let index_max = at.number().min(PartId::INDEX_MAX);
        let stores_all = !trial::is_active();
        for _ in 0..take_varint::<u64>(bytes)? {
            let (operation, mut previous) = (OperationId::new(take_varint(bytes)?), 0_u64);
            for position in 0..take_varint::<u64>(bytes)? {
                let index = previous.saturating_add(take_varint(bytes)?);
                if index == previous || index > index_max {
                    return Err(DecodeError);
                }
                previous = index;
                let (size_and_flag, checksum) = (take_varint(bytes)?, bytes.u32()?);
                let item = EntryInfo {
                    checksum,
                    size_and_flag,
                };
                let is_stored = stores_all || position == 0;
                if is_stored {
                    set.add(operation, Index::new(index), item);
                }
                if item.has_part_list() {
                    read_parts(bytes, |part| {
                        if is_stored {
                            set.parts.insert(PartId::new(Index::new(index), part), ());
                        }
                    })?;
                }
            }
        }
        Ok(set)
    }
}

/// Copies an encoded live set from `bytes` to `sink`, without building it in memory. The checksum of each entry is
/// replaced by the result of `checksum_of`. Fails if `checksum_of` returns `None`, or if the bytes do not decode.
pub(crate) fn copy(
    bytes: &mut Stream,
    sink: &mut dyn Sink,
    checksum_of: &mut dyn FnMut(LiveEntry) -> Option<u32>,
) -> Result<(), DecodeError> {
    fn copy_varint<T: TryFrom<u64> + Into<u64> + Copy>(
        bytes: &mut Stream,
        sink: &mut dyn Sink,
    ) -> Result<T, DecodeError> {
        take_varint(bytes).inspect(|number: &T| put_varint(sink, (*number).into()))
    }
    // Each version is encoded as two varints.
    for _ in 0..2 * u64::from(copy_varint::<u32>(bytes, sink)?) {
        copy_varint::<u64>(bytes, sink)?;
    }
    for _ in 0..copy_varint::<u64>(bytes, sink)? {
        let (operation, mut index) = (OperationId::new(copy_varint(bytes, sink)?), 0_u64);
        for _ in 0..copy_varint::<u64>(bytes, sink)? {
            index = index.saturating_add(copy_varint(bytes, sink)?);
            let (size_and_flag, checksum) = (copy_varint(bytes, sink)?, bytes.u32()?);
            let item = EntryInfo {
                checksum,
                size_and_flag,
            };
            let entry = LiveEntry {
                index: Index::new(index),
                operation,
                checksum,
                bytes: item.bytes(),
            };
            sink.put(&checksum_of(entry).ok_or(DecodeError)?.to_le_bytes());
            if item.has_part_list() {
                for _ in 0..copy_varint::<u16>(bytes, sink)? {
                    copy_varint::<u16>(bytes, sink)?;
                }
            }
        }
    }
    Ok(())
}

fn read_parts(bytes: &mut Stream, mut on_part: impl FnMut(u16)) -> Result<(), DecodeError> {
    let mut part = 0_u16;
    for _ in 0..take_varint::<u16>(bytes)? {
        part = part.checked_add(take_varint(bytes)?).ok_or(DecodeError)?;
        on_part(part);
    }
    Ok(())
}

impl OperationEntries {
    fn entry(&self, index: Index, item: EntryInfo) -> LiveEntry {
        LiveEntry {
            index,
            operation: self.operation,
            checksum: item.checksum,
            bytes: item.bytes(),
        }
    }
}

fn put_varint(sink: &mut dyn Sink, mut number: u64) {
    while number > 0x7F {
        sink.put(&[number.to_le_bytes()[0] | 0x80]);
        number >>= 7;
    }
    sink.put(&number.to_le_bytes()[..1]);
}

fn take_varint<T: TryFrom<u64>>(bytes: &mut Stream) -> Result<T, DecodeError> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = bytes.byte()?;
        number |= u64::from(byte & 0x7F) << shift;
        if byte <= 0x7F {
            return T::try_from(number).map_err(|_| DecodeError);
        }
    }
    Err(DecodeError)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::{BTreeMap, BTreeSet};
    use proptest::prelude::*;

    fn encoded(set: &LiveSet) -> Vec<u8> {
        let mut bytes = Vec::new();
        set.write(&mut bytes);
        bytes
    }

    #[cfg(feature = "std")]
    #[test]
    fn a_trial_reads_all_and_keeps_the_oldest_entry_of_each_type() {
        let mut set = LiveSet::default();
        for number in 1..=10 {
            let index = Index::new(number);
            let entry = LiveEntry {
                index,
                operation: OperationId::new(1 + u16::from(number > 4)),
                checksum: 7,
                bytes: 200,
            };
            set.keep(entry, &[PartId::new(index, 2)], 1);
        }
        let read = |bytes| trial::run(|| LiveSet::read(&mut Stream::of(bytes), Index::new(10)));
        let mut bytes = encoded(&set);
        let validated = read(bytes.clone()).unwrap();
        let kept: Vec<u64> = validated
            .from(Index::ZERO)
            .map(|it| it.index.number())
            .collect();
        assert_eq!((kept, validated.parts.len()), (alloc::vec![1, 5], 2));
        bytes.pop();
        assert!(read(bytes).is_err());
    }

    proptest! {
        #[test]
        fn a_decoded_set_lists_the_unreleased_parts(
            steps in prop::collection::vec(
                (1..4_u16, prop::collection::btree_set(0..4_u16, 1..4), any::<prop::sample::Index>()),
                0..80,
            )
        ) {
            let (mut set, mut model) = (LiveSet::default(), BTreeSet::new());
            for (index, (operation, parts, victim)) in (1..).zip(steps) {
                let index = Index::new(index * 100);
                let parts: Vec<PartId> = parts.iter().map(|it| PartId::new(index, *it)).collect();
                let operation = OperationId::new(operation);
                set.keep(LiveEntry { index, operation, checksum: 7, bytes: 200 }, &parts, 1);
                model.extend(parts);
                let released: PartId = *model.iter().nth(victim.index(model.len())).unwrap();
                model.remove(&released);
                set.release(released);
            }
            let mut expected: BTreeMap<Index, Vec<u16>> = BTreeMap::new();
            model.iter().for_each(|it| expected.entry(it.index()).or_default().push(it.part()));
            let read = LiveSet::read(&mut Stream::of(encoded(&set)), Index::new(9_999)).unwrap();
            prop_assert_eq!(encoded(&read), encoded(&set));
            let listed = read.from(Index::ZERO).map(|it| (it.index, read.parts(it.index).collect()));
            prop_assert_eq!(read.bytes(), 200 * expected.len() as u64);
            prop_assert_eq!(listed.collect::<Vec<_>>(), expected.into_iter().collect::<Vec<_>>());
        }

        #[test]
        fn reading_arbitrary_bytes_does_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            let _ = LiveSet::read(&mut Stream::of(bytes), Index::new(u64::MAX));
        }
    }
}
