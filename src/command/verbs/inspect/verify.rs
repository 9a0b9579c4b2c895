//! `margay inspect verify`: reads the logs and manifests (metadata files) of a stopped node. It reports any damage, and
//! what would happen if the node were started.
//!
//! The exit code is 10 if something is damaged, or if this binary cannot run the state machine of some Raft group.
//! These do not count as damage: unacknowledged writes at the end of a log, one bad copy of a manifest, and bad copies
//! of the node table.
//!
//! To match a real start, the subcommand reads the logs with the server's own recovery code, and creates the state
//! machines. Free disk space is not checked.

use super::data_directory::{DataDirectory, LogDirectory};
use super::data_option::DataOption;
use super::manifest_view::{CopiesView, counted, no_usable_copy_text};
use super::read_only_disk::poll_once;
use super::refusal::{require_readable, storage_failure};
use super::verdict::{LogView, ReplicaView, TrialOutcome};
use crate::terminal::{Console, Globals, Outcome};
use clap::Args;
use margay_engine::codes::{Code, Exit, Failure};
use margay_engine::storage::EntryId;
use margay_engine::storage::log_manifest::LogManifest;
use margay_engine::storage::payload::CreatedRecord;
use margay_engine::storage::recovery::GroupStatus;
use margay_engine::storage::recovery::analysis::findings::analyze;
use margay_engine::storage::recovery::inspecting::flaws::flaws;
use margay_engine::storage::recovery::inspecting::outline::Outline;
use margay_engine::storage::recovery::inspecting::streams;
use margay_engine::storage::recovery::reading::window::ReadWindow;
use margay_types::GroupId;
use serde::Serialize;
use std::collections::VecDeque;

/// The result of trying to create a group's state machine, as a pair:
///
/// * The reason why this binary cannot run the group, or `None` if no reason was found.
/// * The group's *kept entries*: the log entries that the machine retains as part of its state.
type TrialResult = (Option<String>, Vec<EntryId>);

/// A function that tries to create the state machine of a group, from the group's creation record or from the chunks of
/// its checkpoint.
pub(crate) type GroupValidator<'a> =
    dyn Fn(GroupId, Option<CreatedRecord>, Option<VecDeque<Vec<u8>>>) -> TrialResult + 'a;

/// Check all files, and say whether the node could start with all of its data
#[derive(Args, Debug)]
pub(super) struct Verify {
    #[command(flatten)]
    data_option: DataOption,
}

/// The JSON output: all findings in the data directory.
#[derive(Serialize)]
struct Report {
    directory: String,
    is_clean: bool,
    /// What would happen if the node were started.
    start: StartView,
    /// The state of the two on-disk copies of the node's manifest.
    manifest: CopiesView,
    logs: Vec<LogView>,
    /// The ids of the logs that exist in the directory, but that the node's manifest does not list.
    unlisted_logs: Vec<u32>,
}

/// What would happen if the node were started.
#[derive(Serialize)]
struct StartView {
    outcome: StartOutcome,
    /// The groups that the node would run without, because their replicas on this node are damaged.
    without: Vec<u32>,
    /// The groups whose state machines this binary cannot run. Their replicas would still store entries and vote.
    refused: Vec<u32>,
    /// The groups that lack kept entries. Their state machines would wait for other members to send those entries.
    lacking_entries: Vec<u32>,
    /// The reasons why the node cannot start. Empty if it can.
    reasons: Vec<String>,
}

/// Whether the node would start.
#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum StartOutcome {
    /// The node starts, and none of its replicas is known to be lost or excluded as damaged.
    GoesOn,
    /// The node starts, but some of its replicas are damaged, or may be missing.
    GoesOnWithoutSome,
    /// The node starts, but belongs to no cluster yet.
    WaitsForBootstrap,
    /// The node refuses to start.
    Refuses,
}

impl Verify {
    pub(super) fn execute(
        &self,
        console: &Console,
        globals: &Globals,
        validate_group: &GroupValidator<'_>,
    ) -> Outcome {
        let data_dir = self.data_option.open(console, globals)?;
        let logs = data_dir
            .logs
            .iter()
            .map(|log| verify(&data_dir, log, validate_group));
        let logs = logs.collect::<Result<Vec<LogView>, Failure>>()?;
        data_dir.require_unused()?;
        let report = Report {
            directory: data_dir.path.display().to_string(),
            is_clean: data_dir.node.content.is_ok()
                && logs.iter().all(LogView::is_clean)
                && !lacks_group_0(&data_dir, &logs),
            start: StartView::of(&data_dir, &logs),
            manifest: CopiesView::of(&data_dir.node),
            logs,
            unlisted_logs: data_dir.unlisted.clone(),
        };
        console.result(&report, |report| text(&data_dir, report));
        Ok(if report.is_clean && report.start.refused.is_empty() {
            Exit::Done
        } else {
            Exit::ConditionFalse
        })
    }
}

fn verify(
    data_dir: &DataDirectory,
    log: &LogDirectory,
    validate_group: &GroupValidator<'_>,
) -> Result<LogView, Failure> {
    match &log.manifest.content {
        Ok(manifest) => read(data_dir, log, manifest, validate_group),
        Err(error) => Ok(LogView::unreadable(log, no_usable_copy_text(*error))),
    }
}

/// Reads a log whose manifest is usable, finds its damage, and tries to create the state machine of each undamaged
/// replica.
fn read(
    data_dir: &DataDirectory,
    log: &LogDirectory,
    manifest: &LogManifest,
    validate_group: &GroupValidator<'_>,
) -> Result<LogView, Failure> {
    let disk = &data_dir.disk;
    let findings = poll_once(analyze(disk, &log.path, manifest));
    require_readable(disk)?;
    let findings = findings.map_err(|error| storage_failure(&log.path, &error))?;
    let outline = Outline::from_chain(&findings.chain, findings.segments);
    let mut window = ReadWindow::new(disk, &log.path, manifest);
    let damage = poll_once(flaws(&outline, &mut window));
    let groups = findings.groups.iter().map(|group| {
        let checkpoint = group.checkpoint.as_ref();
        let stream = checkpoint.map(|checkpoint| poll_once(streams::read(checkpoint, &mut window)));
        let mut kept_entries = Vec::new();
        let trial = match (&group.status, stream) {
            (_, Some(None)) => TrialOutcome::CheckpointMismatch,
            (GroupStatus::Damaged { .. }, _) => TrialOutcome::NoFailure,
            (GroupStatus::Serves, stream) => {
                let created = group.created.as_ref().map(|(created, _)| created.clone());
                let refusal;
                (refusal, kept_entries) = validate_group(group.group, created, stream.flatten());
                refusal.map_or(TrialOutcome::NoFailure, TrialOutcome::Refused)
            }
        };
        ReplicaView::new(group, trial, &kept_entries)
    });
    let groups = groups.collect();
    Ok(LogView::new(
        log,
        &outline,
        &damage,
        &findings.unidentified,
        groups,
    ))
}

impl StartView {
    fn of(data_dir: &DataDirectory, logs: &[LogView]) -> Self {
        let groups = logs.iter().flat_map(|log| log.groups.iter());
        let without = groups.filter(|group| !group.serves);
        let without: Vec<u32> = without.map(|group| group.group).collect();
        let refused = logs.iter().flat_map(|log| log.groups.iter());
        let refused = refused.filter(|group| group.refused.is_some());
        let refused = refused.map(|group| group.group).collect();
        let lacking = logs.iter().flat_map(|log| log.groups.iter());
        let lacking = lacking.filter(|group| !group.lacking_entries.is_empty());
        let may_lack_replicas =
            logs.iter().any(|log| log.unnamed_batches > 0) || lacks_group_0(data_dir, logs);
        let reasons = reasons(data_dir, logs, &without);
        let outcome = match (reasons.is_empty(), without.is_empty() && !may_lack_replicas) {
            (false, _) => StartOutcome::Refuses,
            (true, false) => StartOutcome::GoesOnWithoutSome,
            (true, true) if data_dir.is_blank() => StartOutcome::WaitsForBootstrap,
            (true, true) => StartOutcome::GoesOn,
        };
        Self {
            outcome,
            without,
            refused,
            lacking_entries: lacking.map(|group| group.group).collect(),
            reasons,
        }
    }

    /// Returns the last lines of the text output: the conclusion, and the recommended action.
    fn lines(&self, data_dir: &DataDirectory, is_clean: bool) -> Vec<String> {
        let verdict = if is_clean { "clean" } else { "damaged" };
        let (conclusions, remedy) = match self.outcome {
            StartOutcome::Refuses => (
                self.reasons
                    .iter()
                    .map(|it| format!("the node cannot start: {it}"))
                    .collect(),
                cannot_start_remedy(data_dir),
            ),
            StartOutcome::GoesOnWithoutSome => (
                vec![self.without_text()],
                "check that the other members of these groups are running: they have what is lost here; \
                 and check the device",
            ),
            StartOutcome::GoesOn if !self.lacking_entries.is_empty() => (
                vec![format!(
                    "the node can start, but {} cannot be rebuilt unless other members send kept entries ({})",
                    counted(self.lacking_entries.len(), "machine", "machines"),
                    Code::KeptEntriesLost
                )],
                "start the node, and restart no other member before `margay health` is well; if nobody has the \
                 entries, `margay recover plan` shows how to go on; and check the device",
            ),
            StartOutcome::GoesOn if !self.refused.is_empty() => (
                vec!["the node can start".to_owned()],
                "check the device: it returned other data than was written",
            ),
            StartOutcome::GoesOn => (
                vec!["the node can start, and all groups are served".to_owned()],
                "check the device: it returned other data than was written",
            ),
            StartOutcome::WaitsForBootstrap => (
                vec!["the node can start, and then waits for a bootstrap".to_owned()],
                "check the device: it returned other data than was written",
            ),
        };
        let mut lines: Vec<String> = conclusions
            .iter()
            .map(|it| format!("{verdict}: {it}"))
            .collect();
        if !is_clean {
            lines.push(format!("  do  {remedy}"));
        }
        if !self.refused.is_empty() {
            lines.push(self.refused_text());
        }
        lines
    }

    /// Returns the text about the groups that this binary cannot run.
    fn refused_text(&self) -> String {
        let groups = counted(self.refused.len(), "group", "groups");
        format!(
            "refused: this binary cannot run {groups}, see the table ({}); the replicas store and vote\n  \
             do  run a binary that has these machines in the versions of the groups",
            Code::UnfitBinary
        )
    }

    /// Returns the conclusion for the outcome `GoesOnWithoutSome`.
    fn without_text(&self) -> String {
        match self.without.len() {
            0 => format!(
                "the node can start; replicas that are not listed are reported once group 0 names them ({})",
                Code::LostReplica
            ),
            1 => format!(
                "the node can start, but 1 replica takes no part ({})",
                Code::DamagedReplica
            ),
            count => format!(
                "the node can start, but {count} replicas take no part ({})",
                Code::DamagedReplica
            ),
        }
    }
}

/// Returns whether the replica of group 0 (the metadata group) is missing. Every node of a cluster should have that
/// replica. Without it, there is no record of which other replicas are missing. Returns `false` for a node that is
/// known to belong to no cluster yet.
fn lacks_group_0(data_dir: &DataDirectory, logs: &[LogView]) -> bool {
    let mut groups = logs.iter().flat_map(|log| &log.groups);
    !data_dir.is_blank() && groups.all(|group| group.group != GroupId::SYSTEM.number())
}

/// Returns the advice for a node that cannot start.
fn cannot_start_remedy(data_dir: &DataDirectory) -> &'static str {
    if data_dir.is_alone() {
        "copy the directory before you do anything else: there is no other copy"
    } else {
        "keep a copy of the directory, leave this node down and check the others: they have its data"
    }
}

/// Returns the reasons why the node cannot start. `without` lists the groups whose replicas are damaged.
fn reasons(data_dir: &DataDirectory, logs: &[LogView], without: &[u32]) -> Vec<String> {
    let mut reasons = Vec::new();
    match &data_dir.node.content {
        Err(error) => reasons.push(format!("the node: {}", no_usable_copy_text(*error))),
        Ok(_) if data_dir.is_alone() && !without.is_empty() => {
            reasons.push("the cluster has only this node, so there is no other copy".to_owned())
        }
        Ok(_) => {}
    }
    reasons.extend(
        data_dir
            .departure_reason()
            .map(|end| format!("{end} ({})", Code::NodeGone)),
    );
    for log in &data_dir.logs {
        if let Err(error) = &log.manifest.content {
            reasons.push(format!("log {}: {}", log.id, no_usable_copy_text(*error)));
        }
    }
    let groups = logs.iter().flat_map(|log| log.groups.iter());
    let bad_checkpoints = groups.filter(|group| group.serves && !group.has_intact_checkpoint());
    reasons.extend(bad_checkpoints.map(|group| {
        format!(
            "the checkpoint of group {} differs from what was written",
            group.group
        )
    }));
    reasons
}

fn text(data_dir: &DataDirectory, report: &Report) -> String {
    let mut parts = vec![format!(
        "{}\nmanifest   {}",
        data_dir.title(),
        report.manifest.summary()
    )];
    parts.extend(report.logs.iter().map(LogView::text));
    parts.extend(data_dir.notes());
    parts.push(report.start.lines(data_dir, report.is_clean).join("\n"));
    parts.join("\n\n")
}
