//! Converts a `RecoveredGroup` to `GroupContents`. Both describe this node's replica of one Raft group: the first is
//! the result of recovery, and the second is the state that the running log needs.

use crate::storage::contents::{GroupContents, StoredCheckpoint};
use crate::storage::recovery::analysis::verdict::{GroupStatus, RecoveredGroup};
use crate::storage::recovery::reading::fact::FoundAddress;
use margay_types::Index;

/// Builds the running log's state for a replica. The locations of the entries are moved out of `group`, not copied.
///
/// Returns `None` for a damaged replica, because the log must not track it. The log periodically writes a summary of
/// each tracked replica, and that summary would hide the damage from the next recovery.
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
            configurations: configuration_indexes(group),
            checkpoint: stored_checkpoint(group)?,
            tail: std::mem::take(&mut group.index),
            kept: std::mem::take(&mut group.kept),
        }),
    }
}

/// Returns the indexes of the configuration entries (membership changes). The list starts with the configuration that
/// applies at the replica's checkpoint (snapshot).
fn configuration_indexes(group: &RecoveredGroup) -> Vec<Index> {
    let checkpoint_index = group
        .checkpoint
        .as_ref()
        .map_or(Index::ZERO, |it| it.pointer.at.index);
    let indexes = || group.configurations.iter().map(|(index, _)| *index);
    let in_force = indexes()
        .filter(|index| *index <= checkpoint_index)
        .max()
        .unwrap_or(Index::ZERO);
    indexes().filter(|index| *index >= in_force).collect()
}

/// Returns the location of the replica's checkpoint. If there is no checkpoint, returns the location of the record that
/// created the replica.
fn stored_checkpoint(group: &RecoveredGroup) -> Option<StoredCheckpoint> {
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
