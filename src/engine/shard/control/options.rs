//! Handles an operator's request to read or change the options of a group's state machine.
//!
//! The options are part of the group's replicated settings. So one log entry changes them on all replicas at the same
//! index, and checkpoints and backups include them.

use crate::limits::OPTIONS_BYTES_MAX;
use crate::shard::control::NOT_READY;
use crate::shard::parts::Environment;
use crate::shard::replica::{Group, ShardContext};
use margay_raft::EntryKind;
use margay_types::GroupId;
use margay_wire::admin::{GroupOptions, OptionsAnswer, OptionsRequest};
use margay_wire::refusal::Refusal;

/// Returns the options that are in force. If the request has a change that starts from those options, also validates it
/// and tries to propose it. A dry run (`is_plan`) is only validated. A change shows in the answer only once it is
/// applied, so the operator repeats the request.
pub(crate) fn handle_request<S: Environment>(
    group: &mut Group,
    context: &mut ShardContext<S>,
    request: OptionsRequest,
) -> Result<OptionsAnswer, Refusal> {
    // This is false while an earlier settings entry may be unapplied. A new entry would overwrite that entry's change.
    let may_append = group.may_append_housekeeping();
    let mut leader = group.require_serving()?;
    if !leader.has_applied_own_term() {
        return Err(NOT_READY);
    }
    let host = &leader.machine.host;
    let in_force = GroupOptions::new(host.machine().1, host.options().to_vec());
    let Some(change) = request
        .change
        .filter(|it| it.from == in_force && it.to != in_force.bytes)
    else {
        return Ok(Ok(in_force));
    };
    if request.group == GroupId::SYSTEM || change.to.len() > OPTIONS_BYTES_MAX {
        return Err(Refusal::BadRequest);
    }
    let settings = match host.altered_settings(&change.to) {
        Ok(settings) => settings,
        Err(reason) => return Ok(Err(reason)),
    };
    if !change.is_plan && may_append {
        leader.append_housekeeping(context, EntryKind::Settings, &settings);
    }
    Ok(Ok(in_force))
}
