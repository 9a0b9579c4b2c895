//! Finds the intact entries in a `Relocated` record.
//!
//! A state machine may keep log entries as part of its state. To free old files, the log copies such entries into
//! `Relocated` records. Each copy has its own checksum, so damage to one copy does not destroy the others.

use crate::storage::format::record::{RECORD_ALIGNMENT, RecordKind, RecordView};
use crate::storage::memory::kept_addresses::EntryId;
use margay_raft::EntryKind;
use margay_types::GroupId;

/// The location of an intact entry that a state machine may keep as part of its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundKeptEntry {
    /// The index and checksum that identify the entry.
    pub id: EntryId,
    /// The offset of the entry from the start of the enclosing `Relocated` record. (`BatchSummary` reuses this type,
    /// with offsets from the start of a whole write of the log.)
    pub(crate) offset: u32,
    /// The size of the entry in bytes.
    pub(crate) bytes: u32,
}

/// Returns the intact entries of `group` in `record`, which holds the bytes of a whole `Relocated` record.
///
/// The record may be damaged anywhere. So wherever no intact entry starts, the search advances by `RECORD_ALIGNMENT`
/// bytes and tries again.
pub(crate) fn relocated_entries_in(record: &[u8], group: GroupId) -> Box<[FoundKeptEntry]> {
    let kind = RecordKind::Entry(EntryKind::CommandKeeping);
    let (mut found, mut at) = (Vec::new(), 0);
    while let Some(rest) = record.get(at..).filter(|rest| !rest.is_empty()) {
        let entry = RecordView::claims_group_and_kind(rest, group, kind)
            .then(|| RecordView::parse(rest).ok());
        let Some(entry) = entry.flatten() else {
            at += RECORD_ALIGNMENT;
            continue;
        };
        if let (Ok(offset), Ok(bytes)) = (u32::try_from(at), u32::try_from(entry.bytes().len())) {
            let id = EntryId::of(&entry);
            found.push(FoundKeptEntry { id, offset, bytes });
        }
        at += entry.bytes().len();
    }
    found.into()
}
