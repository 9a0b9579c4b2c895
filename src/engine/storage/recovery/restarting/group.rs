//! Converts a recovered replica to the `GroupContents` with which the running log tracks it.

use crate::storage::contents::{GroupContents, StoredCheckpoint};
use crate::storage::recovery::analysis::verdict::{GroupStatus, RecoveredGroup};
use crate::storage::recovery::reading::fact::FoundAddress;
use margay_types::Index;

/// Returns the state with which the running log tracks `group`, and moves the locations of the entries out of `group`.
///
/// Returns `None` for a damaged replica. The log periodically writes a summary of each replica that it tracks, and such
/// a summary would hide the damage from the next recovery.
pub(crate) fn take_contents(group: &mut RecoveredGroup) -> Option<GroupContents> {
    match group.status {
        GroupStatus::Damaged { .. } => None,
        GroupStatus::Serves => Some(GroupContents {
            group: group.group,
            identity: group.identity?,
            hard_state: group.hard_state,
            recollections: group.recollections.clone(),
            last: group.last,
            floor: group.floor,
            configurations: configurations(group),
            checkpoint: checkpoint(group)?,
            tail: std::mem::take(&mut group.index),
            kept: std::mem::take(&mut group.kept),
        }),
    }
}

/// Returns the indexes of the configuration entries (membership changes), starting with the entry that is in force at
/// the replica's checkpoint (its snapshot).
fn configurations(group: &RecoveredGroup) -> Vec<Index> {
    let at = group
        .checkpoint
        .as_ref()
        .map_or(Index::ZERO, |it| it.pointer.at.index);
    let indexes = || group.configurations.iter().map(|(index, _)| *index);
    let in_force = indexes()
        .filter(|index| *index <= at)
        .max()
        .unwrap_or(Index::ZERO);
    indexes().filter(|index| *index >= in_force).collect()
}

/// Returns the location of the replica's checkpoint. Without a checkpoint, the record of the replica's creation takes
/// its place.
fn checkpoint(group: &RecoveredGroup) -> Option<StoredCheckpoint> {
    match (&group.checkpoint, &group.created) {
        (Some(found), _) => Some(StoredCheckpoint {
            pointer: Some(found.pointer),
            address: found.address.record_address(),
            chunks: found
                .chunks
                .values()
                .map(FoundAddress::record_address)
                .collect(),
        }),
        (None, Some((_, address))) => Some(StoredCheckpoint {
            pointer: None,
            address: address.record_address(),
            chunks: Vec::new(),
        }),
        (None, None) => None,
    }
}
