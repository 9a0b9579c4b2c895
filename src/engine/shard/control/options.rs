//! An operator changes the options of a group. They are part of its settings, so one entry changes them on all
//! replicas, and checkpoints and backups have them.

use crate::limits::OPTIONS_BYTES_MAX;
use crate::shard::control::NOT_READY;
use crate::shard::parts::Environment;
use crate::shard::replica::{Group, ShardContext};
use margay_raft::EntryKind;
use margay_types::{GroupId, Rules};
use margay_wire::admin::{GroupOptions, OptionsAnswer, OptionsRequest};
use margay_wire::refusal::Refusal;

/// Answers with the options in force. A change shows when it is applied, so the operator asks again.
pub(crate) fn answer<S: Environment>(
    group: &mut Group,
    context: &mut ShardContext<S>,
    request: OptionsRequest,
) -> Result<OptionsAnswer, Refusal> {
    // Other settings may be under way, which these would undo.
    let may_append = group.may_maintain();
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
    // A node whose replica of group 0 is damaged knows the rules only from its groups.
    if context.rules().max(host.rules()) < Rules::TRUST {
        return Ok(Err(format!(
            "that needs rules {}; see `margay upgrade finalize`",
            Rules::TRUST
        )));
    }
    if request.group == GroupId::SYSTEM || change.to.len() > OPTIONS_BYTES_MAX {
        return Err(Refusal::BadRequest);
    }
    let settings = match host.altered_settings(&change.to) {
        Ok(settings) => settings,
        Err(reason) => return Ok(Err(reason)),
    };
    if !change.is_plan
        && may_append
        && host.rules() >= Rules::TRUST
        && context.format.request(Rules::TRUST)
    {
        leader.append_housekeeping(context, EntryKind::Settings, &settings);
    }
    Ok(Ok(in_force))
}
