//! Checks that a Raft group whose number an operator has typed exists.

use crate::terminal::refused;
use margay_engine::codes::Failure;
use margay_types::GroupId;
use margay_wire::admin::Map;

/// Checks that `map`, the cluster's list of nodes and groups, contains this group.
///
/// # Errors
/// Returns a failure with the code `Refused` if there is no such group. The failure shows the range of group numbers.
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
