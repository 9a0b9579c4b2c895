//! Validates a group number that an operator has typed.

use crate::terminal::refused;
use margay_engine::codes::Failure;
use margay_types::GroupId;
use margay_wire::admin::Map;

/// Checks that the cluster map contains this group.
///
/// # Errors
/// Returns `Refused`, with the range of group numbers, if there is no such group.
pub(crate) fn require_known_group(group: GroupId, map: &Map) -> Result<(), Failure> {
    if map.group(group).is_some() {
        return Ok(());
    }
    let last = map.groups.last().map_or(GroupId::SYSTEM, |last| last.group);
    Err(refused::group(group)
        .because("there is no such group")
        .with("groups", format!("0 to {last}"))
        .remedy("margay group list   shows all, with their keyspaces"))
}
