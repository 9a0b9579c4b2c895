//! Builds the output of `recover plan`: the surviving replicas of groups, and advice on how to proceed. `recover apply`
//! prints the same summary when it is run without `--yes`.
//!
//! A group is *stuck* if it cannot continue without a forced recovery. There are two causes:
//!
//! * The group has no leader, and too few intact voters to elect one.
//! * Lost *kept entries* have stopped the group's state machines. A kept entry is a log entry that a machine retains as
//!   part of its state.

use crate::terminal::{Envelope, table};
use margay_engine::admin::recovery::{
    GroupSurvivors, Nodes, RESTORE_FIRST, claims_leadership, lost_flag,
};
use margay_types::{GroupId, Index, NodeId, ReplicaNumber};
use margay_wire::admin::{ReplicaCondition, Survivor};
use serde::{Serialize, Serializer};
use std::collections::BTreeSet;

/// The report about several groups, for the JSON and text output.
#[derive(Debug, Serialize)]
pub(super) struct Summary<'a> {
    #[serde(serialize_with = "each_in_envelope")]
    pub(super) groups: Vec<Report<'a>>,
}

/// Serialises each group in an `Envelope`, which adds the key `schema`. A group's JSON object is then the same in a
/// list as when the group is shown alone.
fn each_in_envelope<S: Serializer>(
    groups: &[Report<'_>],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(groups.iter().map(Envelope::new))
}

/// The report about one group, for the JSON and text output.
#[derive(Debug, Serialize)]
pub(super) struct Report<'a> {
    group: u32,
    keyspace: Option<String>,
    /// Whether the group cannot continue without a forced recovery.
    pub(super) is_stuck: bool,
    replicas: Vec<Replica>,
    /// The nodes that do not answer, and that may have a voter of the group.
    silent: Vec<NodeId>,
    /// The node with the best log to continue with, as `GroupSurvivors::best` chooses it.
    best: Option<NodeId>,
    /// The number of intact voters on the nodes that answer.
    well: usize,
    /// The number of voters that an election requires.
    needed: usize,
    pub(super) advice: String,
    /// Whether the group is stuck because lost kept entries have stopped its state machines.
    #[serde(skip)]
    is_starved: bool,
    /// Whether the group is being restored from a backup, and no reachable replica has received its state yet.
    #[serde(skip)]
    awaits_restore: bool,
    #[serde(skip)]
    nodes: &'a Nodes,
}

/// One surviving replica in a `Report`.
#[derive(Debug, Serialize)]
struct Replica {
    node: NodeId,
    address: String,
    replica: Option<ReplicaNumber>,
    /// The replica's condition: `whole` (intact), `forgot` (may have lost a vote or an acknowledged entry), `split`
    /// (has diverged from its group) or `damaged` (partly unreadable).
    state: &'static str,
    /// The index of the last log entry.
    last: u64,
    last_term: u32,
    committed: u64,
    leads: bool,
    /// What is wrong with the replica, if anything.
    reason: Option<String>,
    /// The ids of the forced recoveries that the replica has gone through.
    history: Vec<String>,
    /// Whether the replica is set aside: retained on disk, but taking no part in its group.
    is_aside: bool,
    /// The indexes of the kept entries whose loss has stopped the replica's state machine.
    lost_entries: Vec<Index>,
}

impl Replica {
    fn of(survivor: &Survivor, survivors: &GroupSurvivors, nodes: &Nodes) -> Self {
        let remains = &survivor.remains;
        let ballots = survivor.history.recoveries().iter();
        Self {
            node: remains.node,
            address: nodes.up.get(&remains.node).cloned().unwrap_or_default(),
            replica: remains.replica,
            state: match remains.state {
                ReplicaCondition::Whole => "whole",
                ReplicaCondition::Forgot => "forgot",
                ReplicaCondition::Split => "split",
                ReplicaCondition::Damaged => "damaged",
            },
            last: remains.last.index.number(),
            last_term: remains.last.term.number(),
            committed: remains.committed.number(),
            leads: claims_leadership(remains),
            reason: remains.reason.clone().or_else(|| {
                let lacks = || {
                    format!(
                        "lacks the {}",
                        survivors.lost_entries.describe(remains.node)
                    )
                };
                survivors.has_lost_entries(survivor).then(lacks)
            }),
            lost_entries: survivors.lost_entries.lost_on(remains.node).to_vec(),
            history: ballots.map(|it| it.ballot.to_string()).collect(),
            is_aside: survivor.is_aside,
        }
    }
}

impl<'a> Summary<'a> {
    pub(super) fn new(all_survivors: &[GroupSurvivors], nodes: &'a Nodes) -> Self {
        Self {
            groups: all_survivors
                .iter()
                .map(|it| Report::new(it, nodes))
                .collect(),
        }
    }

    /// Formats a table with one row per group, followed by advice.
    pub(super) fn text(&self) -> String {
        if self.groups.is_empty() {
            return "no group needs to be recovered".to_owned();
        }
        let header = [
            "GROUP",
            "KEYSPACE",
            "WELL",
            "NEEDED",
            "NEWEST LOG",
            "SILENT",
        ];
        let rows = self.groups.iter().map(|report| {
            vec![
                report.group.to_string(),
                report.keyspace.clone().unwrap_or_else(dash),
                report.well.to_string(),
                report.needed.to_string(),
                report.nodes.labels(report.best.as_slice()),
                report.nodes.labels(&report.silent),
            ]
        });
        let silent = self.groups.iter().flat_map(|report| &report.silent);
        let silent: Vec<NodeId> = silent
            .copied()
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect();
        let empty = match self.groups.iter().any(|it| it.replicas.is_empty()) {
            true => {
                "\nThat leaves out groups without any log. With --empty, they start again empty."
            }
            false => "",
        };
        let own_advice = self
            .groups
            .iter()
            .filter(|it| it.is_starved || it.awaits_restore);
        let own_advice: String = own_advice
            .map(|it| format!("\nGroup {}: {}", it.group, it.advice))
            .collect();
        format!(
            "{}\n\n`margay recover plan GROUP` shows what each node has. Bring silent nodes back with their data if \
             you can: then nothing is lost.\nOtherwise each group can continue with its newest log:\n  \
             margay recover apply --all{}{empty}{own_advice}",
            table(&header, rows),
            lost_flag(&silent)
        )
    }
}

impl<'a> Report<'a> {
    pub(super) fn new(survivors: &GroupSurvivors, nodes: &'a Nodes) -> Self {
        let (well, needed) = survivors.quorum_counts();
        let replicas = survivors
            .replicas
            .iter()
            .map(|it| Replica::of(it, survivors, nodes));
        Self {
            group: survivors.group.number(),
            keyspace: nodes.keyspace_of(survivors.group),
            is_stuck: survivors.is_stuck(),
            silent: survivors.silent.clone(),
            best: survivors.best().map(|best| best.remains.node),
            well,
            needed,
            advice: advice(survivors, nodes),
            is_starved: survivors.is_blocked_by_lost_entries(),
            awaits_restore: survivors.awaits_restore(),
            replicas: replicas.collect(),
            nodes,
        }
    }

    /// Formats a table of the group's replicas, followed by advice.
    pub(super) fn text(&self) -> String {
        let header = [
            "NODE",
            "ADDRESS",
            "REPLICA",
            "STATE",
            "LAST ENTRY",
            "COMMITTED",
            "RECOVERIES",
            "WHAT IS WRONG",
        ];
        let rows = self.replicas.iter().map(|replica| {
            let history = Some(replica.history.join(", ")).filter(|it| !it.is_empty());
            vec![
                replica.node.to_string(),
                replica.address.clone(),
                replica.replica.map_or_else(dash, |it| it.to_string()),
                replica.state.to_owned(),
                format!("{} of term {}", replica.last, replica.last_term),
                replica.committed.to_string(),
                history.unwrap_or_else(dash),
                replica.reason.clone().unwrap_or_default(),
            ]
        });
        let silent = self.silent.iter().map(|node| {
            let address = self.nodes.addresses.get(node).cloned().unwrap_or_else(dash);
            let row = [node.to_string(), address, dash(), "silent".to_owned()];
            let other_cells = [dash(), dash(), dash(), String::new()];
            [row, other_cells].concat()
        });
        let keyspace = self.keyspace.iter();
        let keyspace: String = keyspace.map(|it| format!(" of keyspace {it}")).collect();
        let table = table(&header, rows.chain(silent));
        format!(
            "group {}{keyspace}\n\n{table}\n\n{}",
            self.group, self.advice
        )
    }
}

fn dash() -> String {
    "-".to_owned()
}

/// Returns the text that tells the operator what to do about the group.
fn advice(survivors: &GroupSurvivors, nodes: &Nodes) -> String {
    let group = survivors.group;
    if survivors.is_forked() {
        return format!(
            "It was recovered twice, and has two histories. Choose one, and delete each replica of the other:\n  \
             margay recover drop {group} --node NODE"
        );
    }
    let (well, needed) = survivors.quorum_counts();
    let running = survivors.lost_entries.running_nodes();
    let mut advice = match survivors.leader() {
        _ if survivors.awaits_restore() => advice_when_unrestored(survivors, nodes),
        _ if survivors.is_blocked_by_lost_entries() => advice_for_lost_entries(survivors, nodes),
        _ if !survivors.is_stuck() && !running.is_empty() => format!(
            "Its machine has not stopped on {}. If it is being rebuilt there, look again. Otherwise do not restart \
             it: overwrite or delete the data of the lost entries, and the other replicas get its state.",
            nodes.labels(&running)
        ),
        Some(leader) => format!(
            "{} leads the group: there is nothing to recover",
            nodes.name(leader)
        ),
        None if !survivors.is_stuck() => format!(
            "{well} of its replicas are well, and {needed} are enough: they elect a leader by themselves"
        ),
        None => advice_when_stuck(survivors, nodes),
    };
    for aside in survivors.replicas.iter().filter(|it| it.is_aside) {
        let node = aside.remains.node;
        advice += &format!(
            "\nThe replica on {} is set aside, or it still serves one side of a fork. \
             When you do not need its entries any more:\n  \
             margay recover drop {group} --node {node}",
            nodes.name(node)
        );
    }
    advice
}

fn advice_when_unrestored(survivors: &GroupSurvivors, nodes: &Nodes) -> String {
    let preface = match survivors.silent.is_empty() {
        true => String::new(),
        false => format!(
            "First try to bring {} back: the group may have served there.\n",
            nodes.labels(&survivors.silent)
        ),
    };
    format!("{preface}No replica that answers has got its state from the backup: {RESTORE_FIRST}.")
}

fn advice_for_lost_entries(survivors: &GroupSurvivors, nodes: &Nodes) -> String {
    let Some(best) = survivors.best().map(|it| it.remains.node) else {
        return "no replica that answers can be kept: start another node".to_owned();
    };
    if let Some(objection) = survivors.lost_entries.objection(best, nodes) {
        return format!("No machine runs, but {objection}.");
    }
    let preface = match survivors.silent.is_empty() {
        true => String::new(),
        false => format!(
            "First try to bring {} back, with the data.\n",
            nodes.labels(&survivors.silent)
        ),
    };
    format!(
        "No machine runs, and no node that answers has the {}.\n{preface}The group can continue without them, and \
         loses their data; its sessions end, and all other replicas are replaced:\n  \
         margay recover apply {} --keep {best}{} --lose-committed",
        survivors.lost_entries.describe(best),
        survivors.group,
        lost_flag(&survivors.silent)
    )
}

fn advice_when_stuck(survivors: &GroupSurvivors, nodes: &Nodes) -> String {
    let (group, lost) = (survivors.group, lost_flag(&survivors.silent));
    let mut preface = String::new();
    if survivors
        .current()
        .any(|it| it.remains.state == ReplicaCondition::Damaged)
    {
        preface +=
            "Damaged replicas repair each other within seconds, if they can: look again first.\n";
    }
    if !survivors.silent.is_empty() {
        let silent = nodes.labels(&survivors.silent);
        preface +=
            &format!("First try to bring {silent} back, with the data: then nothing is lost.\n");
    }
    if survivors.replicas.is_empty() && group != GroupId::SYSTEM {
        return format!(
            "No node that answers has a replica of it. {preface}The group can start again empty, so that the rest of \
             its keyspace goes on:\n  margay recover apply {group} --empty{lost}"
        );
    }
    if survivors.has_only_unfilled() && group != GroupId::SYSTEM {
        return format!(
            "The replicas that answer were never filled. {preface}Once they are dropped, the group can start again \
             empty:\n  margay recover apply {group} --empty{lost}"
        );
    }
    let Some(best) = survivors.best() else {
        return "none of the nodes that answer is known to have a vote: start another node"
            .to_owned();
    };
    if group == GroupId::SYSTEM {
        preface +=
            "The cluster then forgets what was created or deleted after the end of that log.\n";
    }
    if let Some(warning) = survivors.stale_log_warning(best.remains.node, nodes) {
        preface += &format!("Beware: {warning}.\n");
    }
    let (ahead, mut extra_flag) = (survivors.ahead_of(best), "");
    if !ahead.is_empty() {
        let ahead = nodes.labels(&ahead);
        preface +=
            &format!("Other entries are committed on {ahead}: no log has all that was answered.\n");
        extra_flag = " --lose-committed";
    }
    let (well, needed) = survivors.quorum_counts();
    let are_needed = match needed {
        1 => "1 replica is needed".to_owned(),
        more => format!("{more} replicas are needed"),
    };
    let is_well = match well {
        0 => "none is".to_owned(),
        1 => "1 is".to_owned(),
        more => format!("{more} are"),
    };
    format!(
        "{are_needed}, and {is_well} well. {preface}The group can continue with the log of one node, \
         and loses what only others have:\n  margay recover apply {group} --keep {}{lost}{extra_flag}",
        best.remains.node,
    )
}
