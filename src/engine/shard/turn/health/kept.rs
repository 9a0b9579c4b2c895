//! Builds two reports for operators: one on the kept entries of a replica, and one on the logs of a node's shards.
//!
//! A *kept entry* is a log entry that a state machine retains as part of its state. Names in the code also call it
//! *live*. After a restart, the machine is rebuilt from its kept entries. The binary must therefore still support the
//! machine versions that wrote those entries.
//!
//! The report on the logs names the oldest such version of each machine. It also lists the shards whose log or memory
//! was recently full.

use crate::limits::KEPT_IDS_MAX;
use crate::shard::parts::Environment;
use crate::shard::replica::pressure::space::SpaceStatus;
use crate::shard::replica::{Groups, ShardContext};
use margay_machine::LiveOperation;
use margay_types::GroupId;
use margay_wire::admin::{KeptReport, KeptRequest, LiveCommands, LogsReport};
use margay_wire::refusal::Refusal;

/// Returns the report on the kept entries of one replica.
pub(crate) fn report_kept<S: Environment>(
    groups: &Groups,
    context: &ShardContext<S>,
    request: KeptRequest,
) -> Result<KeptReport, Refusal> {
    let group = groups.get(&request.group);
    let group = group.ok_or_else(|| context.inventory.refusal_of(request.group))?;
    let host = &group.machine.host;
    let mut report = KeptReport::default();
    report.live = host
        .live()
        .map(|it| it.operations().map(summarize_kept).collect());
    report.rebuilding_at = host.next_to_reinstate().map(|it| it.index);
    report.is_stopped = !group.machine.state.is_running();
    report.applied = host.applied_index();
    report.lost = group.lost_entries(context.now_ns);
    report.may_lack_more = report.lost.len() >= KEPT_IDS_MAX;
    report.held = request.sought;
    report
        .held
        .retain(|index| group.has_entry_or_effect(context, *index));
    report.written_bytes = context.log.written_bytes();
    report.copied_bytes = context.log.relocated_bytes();
    Ok(report)
}

/// Returns this shard's part of the node's report: whether its log or memory was recently full, and the oldest version
/// of each state machine that its kept entries need.
pub(super) fn logs_part<S: Environment>(
    groups: &Groups,
    context: &ShardContext<S>,
    space: &SpaceStatus,
) -> LogsReport {
    let mut part = LogsReport::default();
    if space.was_recently_full(context) {
        part.lately_full.push(context.facts.shard);
    }
    for (id, group) in groups.iter() {
        let (machine, _) = group.machine.host.machine();
        if let Some(version) = group.oldest_live_version() {
            note_version(&mut part, machine, (version, id));
        }
    }
    part
}

/// Merges the shards' results of `logs_part` into one report for the node.
pub(super) fn merge_logs<S: Environment>(
    context: &ShardContext<S>,
    parts: Vec<LogsReport>,
) -> LogsReport {
    let (mut all, registry) = (LogsReport::default(), &context.registry);
    let can_keep_entries = |name: &&str| registry.keeps(name, u32::MAX);
    all.keeping_machines = registry
        .names()
        .filter(can_keep_entries)
        .map(str::to_owned)
        .collect();
    all.is_partial = parts.len() < usize::from(context.facts.shard_count);
    for part in parts {
        all.lately_full.extend(part.lately_full);
        for (machine, version, group) in part.oldest_versions {
            note_version(&mut all, &machine, (version, group));
        }
    }
    all
}

/// Converts the summary of the kept entries of one command type into the type that reports use.
pub(crate) fn summarize_kept(live: LiveOperation) -> LiveCommands {
    let mut commands = LiveCommands::default();
    commands.operation = live.operation.number();
    (commands.count, commands.bytes) = (live.count, live.bytes);
    (commands.oldest, commands.oldest_version) = (live.oldest, live.oldest_version);
    commands
}

/// Records that a group needs a version of `machine`. `needed` is that version and the group's id. The report keeps
/// only the oldest version of each machine.
fn note_version(report: &mut LogsReport, machine: &str, needed: (u32, GroupId)) {
    let versions = &mut report.oldest_versions;
    match versions.iter_mut().find(|(name, ..)| name == machine) {
        Some((_, version, group)) => (*version, *group) = needed.min((*version, *group)),
        None => versions.push((machine.to_owned(), needed.0, needed.1)),
    }
}
