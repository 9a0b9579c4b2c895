//! Gives the log what it needs to know of a recovered group.

use crate::storage::contents::{GroupContents, StoredCheckpoint};
use crate::storage::recovery::analysis::verdict::{GroupStatus, RecoveredGroup};
use crate::storage::recovery::reading::fact::FoundAddress;
use margay_types::Index;

/// What the log needs to know of a group. Takes the index out of `group`. `None` for a damaged group: if the log knew
/// it, a new head record would hide the damage.
pub(crate) fn contents_of(group: &mut RecoveredGroup) -> Option<GroupContents> {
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

/// Indexes of the configurations, starting with the one in force at the checkpoint.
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
