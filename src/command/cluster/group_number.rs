//! Checks a number of a group that an operator has typed.

use crate::terminal::refused;
use margay_engine::codes::Failure;
use margay_types::GroupId;
use margay_wire::admin::Map;

/// Demands that the map has this group.
///
/// # Errors
/// `Refused`, with the numbers that exist.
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
