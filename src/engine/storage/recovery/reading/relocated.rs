//! Finds the entries in a record of copies. Each has its own checksum, so damage takes no other one with it.

use crate::storage::format::record::{RECORD_ALIGNMENT, RecordKind, RecordView};
use crate::storage::memory::kept_addresses::EntryId;
use margay_raft::EntryKind;
use margay_types::GroupId;

/// An intact entry that may be kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundKeptEntry {
    /// The entry.
    pub id: EntryId,
    /// Its offset from the start of the record that contains it.
    pub(crate) offset: u32,
    /// Its size.
    pub(crate) bytes: u32,
}

/// The intact entries of `group` in the bytes of a whole record, which may be damaged.
pub(crate) fn relocated_entries_in(record: &[u8], group: GroupId) -> Box<[FoundKeptEntry]> {
    let kind = RecordKind::Entry(EntryKind::CommandKeeping);
    let (mut found, mut at) = (Vec::new(), 0);
    while let Some(rest) = record.get(at..).filter(|rest| !rest.is_empty()) {
        let entry = RecordView::claims(rest, group, kind).then(|| RecordView::parse(rest).ok());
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
