//! Summarises the records of a batch (one durable write of the log) in a few bytes.
//!
//! Recovery keeps a summary of every batch in memory until it knows which batches belong to the log, so a summary has
//! to be small. Nearly all records are Raft entries, and recovery does not need the payload of an ordinary entry. So
//! adjacent entries of one group and term are combined into a *run*. A run is encoded as six varints, most of which are
//! differences from the previous run. Together they take about ten bytes:
//!
//! ```text
//!   gap after the previous run · group · term · first index · number of further entries · size in bytes
//! ```
//!
//! Membership changes and records other than entries are rare, and are not compressed.

use crate::storage::memory::kept_addresses::EntryId;
use crate::storage::recovery::reading::fact::{EntryRun, Fact, FoundAddress, GapCondition, Origin};
use crate::storage::recovery::reading::relocated::FoundKeptEntry;
use crate::storage::recovery::reading::runs::{BadRecords, Content, FoundRecord, FoundRecords};
use margay_types::GroupId;

/// The records of one batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BatchSummary {
    /// The runs of entries, encoded as varints.
    entries: Box<[u8]>,
    /// The entries that a state machine may keep as part of its state. They are in the runs too, but are listed here
    /// with their checksums. Their offsets are relative to the start of the batch.
    keepable: Box<[(GroupId, FoundKeptEntry)]>,
    /// The readable records that are not part of a run, in order.
    uncompressed: Box<[FoundRecord]>,
    /// The damaged records, in order.
    pub(crate) bad: Box<[BadRecords]>,
}

impl BatchSummary {
    /// Compresses the records of a batch.
    pub(crate) fn from_records(records: FoundRecords) -> Self {
        let (mut entries, mut keepable, mut uncompressed) = (Vec::new(), Vec::new(), Vec::new());
        let (mut previous, mut current) = (EntryRun::default(), None::<EntryRun>);
        for record in records.good {
            if let Content::Keeping(checksum) = record.content {
                let (index, offset, bytes) = (record.fields.index, record.offset, record.bytes);
                let id = EntryId { index, checksum };
                keepable.push((record.fields.group, FoundKeptEntry { id, offset, bytes }));
            }
            let Some(run) = EntryRun::from_record(&record) else {
                uncompressed.push(record);
                continue;
            };
            if current
                .as_mut()
                .is_some_and(|current| current.try_extend(&run))
            {
                continue;
            }
            if let Some(finished) = current.replace(run) {
                finished.encode(&previous, &mut entries);
                previous = finished;
            }
        }
        if let Some(finished) = current {
            finished.encode(&previous, &mut entries);
        }
        Self {
            entries: entries.into(),
            keepable: keepable.into(),
            uncompressed: uncompressed.into(),
            bad: records.bad.into(),
        }
    }

    /// Returns whether a record of the batch may cancel older records, as a truncation does. A damaged record counts
    /// too, because its content is unknown.
    pub(crate) fn has_cancellations(&self) -> bool {
        !self.bad.is_empty()
            || self
                .uncompressed
                .iter()
                .any(|record| record.content.cancels_older_records())
    }

    /// Unpacks the summary into `Fact`s, each with its group and its position in the log. There is one fact for each
    /// run, and one for each element of `keepable`, `uncompressed` and `bad`. The result is in no particular order.
    /// `batch` is the location of the batch's header.
    pub(crate) fn into_facts(
        self,
        batch: FoundAddress,
    ) -> impl Iterator<Item = (GroupId, Origin, Fact)> {
        let origin = move |offset| Origin {
            sequence: batch.sequence,
            offset,
        };
        let address = move |offset, bytes| FoundAddress {
            offset: batch.offset.saturating_add(offset),
            bytes,
            ..batch
        };
        let gap = match self.bad.is_empty() {
            true => GapCondition::Good,
            false => GapCondition::Damaged,
        };
        let mut bytes = self.entries.into_iter();
        let mut previous = EntryRun::default();
        let runs = std::iter::from_fn(move || {
            previous = EntryRun::decode(&previous, &mut bytes)?;
            Some(previous)
        });
        let entries = runs.map(move |run| {
            let fact = Fact::Entries(run, address(run.offset, run.bytes), gap);
            (run.group, origin(run.offset), fact)
        });
        let uncompressed = self.uncompressed.into_iter().map(move |record| {
            let (group, offset, bytes) = (record.fields.group, record.offset, record.bytes);
            let fact = Fact::Record(record, address(offset, bytes));
            (group, origin(offset), fact)
        });
        let bad = self.bad.into_iter();
        let bad = bad.map(move |bad| (bad.group, origin(bad.offset), Fact::Bad(bad)));
        let keepable = self.keepable.into_iter().map(move |(group, it)| {
            let fact = Fact::KeptEntry(it.id, address(it.offset, it.bytes));
            (group, origin(it.offset), fact)
        });
        entries.chain(keepable).chain(uncompressed).chain(bad)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::format::names::SegmentName;
    use crate::storage::format::record::RecordFields;
    use crate::storage::format::record::RecordKind;
    use margay_raft::EntryKind;
    use margay_types::{Index, Term};
    use proptest::prelude::*;

    const BATCH: FoundAddress = FoundAddress {
        segment: SegmentName {
            number: 1,
            generation: 1,
        },
        offset: 4096,
        bytes: 0,
        sequence: 5,
    };

    fn record((group, term, index): (u32, u32, u64), offset: u32, content: Content) -> FoundRecord {
        let kind = if let Content::Entry(kind) = content {
            RecordKind::Entry(kind)
        } else {
            RecordKind::Truncation
        };
        let fields = RecordFields {
            kind,
            group: GroupId::new(group),
            term: Term::new(term),
            index: Index::new(index),
            time: 0,
        };
        FoundRecord {
            fields,
            offset,
            bytes: 40,
            content,
        }
    }

    proptest! {
        #[test]
        fn every_entry_is_unpacked_with_its_offset(
            entries in prop::collection::vec(
                (any::<u32>(), any::<u32>(), 1..u64::MAX / 2, 0..3_u64),
                0..30,
            )
        ) {
            let mut good = Vec::new();
            let mut expected = Vec::new();
            for (group, term, first, more) in entries {
                for index in first..=first + more {
                    let offset = 96 + 40 * u32::try_from(good.len()).unwrap();
                    let kind = Content::Entry(EntryKind::CommandPlain);
                    good.push(record((group, term, index), offset, kind));
                    expected.push((group, term, index, 4096 + offset));
                }
            }
            let summary = BatchSummary::from_records(FoundRecords { good, bad: Vec::new() });
            let unpacked = summary.into_facts(BATCH).flat_map(|(group, _, fact)| {
                let Fact::Entries(run, address, GapCondition::Good) = fact else { panic!("{fact:?}") };
                let count = u32::try_from(run.last.since(run.first)).unwrap() + 1;
                assert_eq!(address.bytes, 40 * count);
                (0..count).map(move |at| {
                    let index = run.first.number() + u64::from(at);
                    (group.number(), run.term.number(), index, address.offset + 40 * at)
                })
            });
            prop_assert_eq!(unpacked.collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn a_thousand_groups_take_few_bytes_in_each_batch() {
        let entry = |at: u32| {
            let kind = Content::Entry(EntryKind::CommandPlain);
            record((at, 3, 1_000_000 + u64::from(at % 7)), 96 + 40 * at, kind)
        };
        let good = (0..1000).map(entry).collect();
        let summary = BatchSummary::from_records(FoundRecords {
            good,
            bad: Vec::new(),
        });
        assert!(
            summary.entries.len() < 7 * 1000,
            "{}",
            summary.entries.len()
        );
    }

    #[test]
    fn a_truncation_cancels_older_records_and_an_entry_does_not() {
        let summary = |content| {
            let good = vec![record((1, 1, 1), 96, content)];
            BatchSummary::from_records(FoundRecords {
                good,
                bad: Vec::new(),
            })
        };
        assert!(summary(Content::Truncation).has_cancellations());
        assert!(!summary(Content::Entry(EntryKind::CommandPlain)).has_cancellations());
    }
}
