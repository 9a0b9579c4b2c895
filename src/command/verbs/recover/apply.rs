//! `margay recover apply`: forces Raft groups that have lost their quorum to continue. For each group, it keeps the log
//! of one surviving replica. With `--empty`, a group that has no replica left restarts without data.
//!
//! It also recovers groups that have lost *kept entries*. These are log entries that a state machine retains as part of
//! its state, so their loss stops the machine.
//!
//! A recovery can lose acknowledged writes, so the command proceeds in steps:
//!
//! 1. It chooses a replica for each group, and checks the consequences. Without `--yes`, it stops here.
//! 2. It picks a unique number (a *ballot*), and makes the reachable nodes promise to reject runs with lower ballots.
//!    It then checks that the choices still hold.
//! 3. It recovers group 0, which holds the cluster's metadata, if that group is among the chosen ones.
//! 4. It *gives up* the nodes named by `--lost`: it records in group 0 that they must not return with their data. This
//!    step is skipped if group 0 has no quorum.
//! 5. It recovers the other groups.

use super::lost_nodes::{require_disconnected, require_no_other_loss, warn_of_losses};
use super::nodes;
use super::report::Summary;
use super::steps::{PAUSE, Runner, ask_with_retries, evaluate_answer, unknown_outcome};
use super::survivors::{self, GROUPS_AT_ONCE};
use super::system::record_recovery;
use crate::cluster::{LossPolicy, NamedNode, attempts, in_parallel};
use crate::terminal::{Console, Globals, Outcome, counted};
use clap::Args;
use margay_engine::admin::recovery::{
    Choice, GroupSurvivors, Nodes, RecoveryOptions, format_entries, refused, unfilled_failure,
};
use margay_engine::codes::{Code, Exit, Failure};
use margay_types::{GroupId, Index, NodeId};
use margay_wire::admin::{LogEnd, RecoveryAction, RecoveryRestart};
use serde::Serialize;
use std::str::FromStr;

/// Continue each group with one log; what no node that answers has is lost
#[derive(Args, Debug)]
pub(super) struct Apply {
    /// Numbers of the groups: see `margay recover plan`
    #[arg(value_name = "GROUP", required_unless_present = "all")]
    groups: Vec<u32>,

    /// All groups that cannot go on by themselves
    #[arg(long, conflicts_with = "groups")]
    all: bool,

    /// The node whose log is kept, or `newest` for each group
    #[arg(long, value_name = "NODE", default_value = "newest")]
    keep: KeepChoice,

    /// Give up this silent node: it never returns with its data; may be repeated
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    lost: Vec<NamedNode>,

    /// Keep a log that lacks committed entries: those of another node, or lost ones
    #[arg(long)]
    lose_committed: bool,

    /// Start groups again, empty, of which no replica is left
    #[arg(long)]
    empty: bool,
    /// Give up nodes that other groups need, and perhaps lose their writes
    #[arg(long)]
    lose_writes: bool,

    /// Do it; without this, only show the groups
    #[arg(short, long)]
    yes: bool,
}

/// The value of `--keep`. `None` selects the node with the newest log.
#[derive(Clone, Debug)]
struct KeepChoice(Option<NamedNode>);

impl FromStr for KeepChoice {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let named = (text != "newest").then(|| text.parse());
        named.transpose().map(Self)
    }
}

/// The result of a recovery, for the JSON and text output.
#[derive(Debug, Serialize)]
struct RecoveryReport {
    /// The node whose log the first group in `groups` continues with, or 0 if `groups` is empty.
    kept: u16,
    groups: Vec<GroupReport>,
    /// The nodes of `--lost` that do not answer, and so are to be given up.
    lost: Vec<u16>,
}

/// The result for one recovered group.
#[derive(Debug, Serialize)]
struct GroupReport {
    group: u32,
    /// The index of the last entry in the log that the group continues with, or 0 if the group restarts empty.
    last: u64,
    /// The node whose replica the group continues with.
    node: u16,
    /// The indexes of the kept entries that are lost. The group continues without them.
    lost_entries: Vec<Index>,
}

impl GroupReport {
    /// Returns the result that `choice` leads to, or `None` if an earlier run has already recovered the group.
    fn of(survivors: &GroupSurvivors, choice: Choice) -> Option<Self> {
        let (node, last) = match choice {
            Choice::Keep(node, last) => (node.number(), last.index.number()),
            Choice::Empty(node) => (node.number(), 0),
            Choice::AlreadyRecovered => return None,
        };
        let group = survivors.group.number();
        let lost_entries = survivors.lost_entries.lost_on(NodeId::new(node)).to_vec();
        Some(Self {
            group,
            last,
            node,
            lost_entries,
        })
    }

    fn text(&self, nodes: &Nodes) -> String {
        let (group, node) = (self.group, nodes.name(NodeId::new(self.node)));
        match self.last {
            0 => format!("group {group} continues with {node}, empty"),
            last if self.lost_entries.is_empty() => {
                format!("group {group} continues with {node}, up to entry {last}")
            }
            _ => format!(
                "group {group} continues with {node}, without the kept {}",
                format_entries(&self.lost_entries)
            ),
        }
    }
}

impl RecoveryReport {
    fn text(&self, nodes: &Nodes) -> String {
        let mut lines: Vec<String> = self.groups.iter().map(|it| it.text(nodes)).collect();
        if lines.is_empty() {
            lines.push("no group needs to be recovered".to_owned());
        }
        lines.push("The nodes that answer get new replicas:\n  margay health --wait".to_owned());
        lines.extend(self.lost.iter().map(|lost| {
            let name = nodes.name(NodeId::new(*lost));
            format!(
                "Put a blank node in the place of {name}:\n  margay node replace {lost} ADDRESS"
            )
        }));
        lines.join("\n")
    }
}

impl Apply {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let nodes = nodes::find(globals)?;
        let runner = Runner::without_ballot(&nodes, globals.timeout());
        let (all_survivors, mut left_out) = self.all_survivors(&runner)?;
        let Some(mut recovered) = self.recover(console, runner, &all_survivors)? else {
            if left_out.is_empty() {
                console.result(&Summary::new(&[], &nodes), Summary::text);
            }
            return require_none_left_out(&left_out, |it| nodes.gone.contains(it));
        };
        if self.all && recovered.groups.first().is_some_and(|it| it.group == 0) {
            // The recovery has let group 0 apply the rest of its log, which may have created more groups. These may
            // need a recovery too, so search again.
            let nodes = nodes::find_after_creations(globals)?;
            let runner = Runner::without_ballot(&nodes, globals.timeout());
            let (mut new_groups, now_left_out) = self.all_survivors(&runner)?;
            new_groups.retain(|it| all_survivors.iter().all(|known| known.group != it.group));
            left_out = now_left_out;
            if !new_groups.is_empty() {
                let more = self.recover(console, runner, &new_groups)?;
                recovered
                    .groups
                    .extend(more.into_iter().flat_map(|it| it.groups));
            }
        }
        console.result(&recovered, |it| it.text(&nodes));
        require_none_left_out(&left_out, |it| {
            nodes.gone.contains(it) || recovered.lost.contains(&it.number())
        })
    }

    /// Plans and performs the recovery of the groups in `all_survivors`. Returns `None` if there is nothing to do.
    fn recover(
        &self,
        console: &Console,
        runner: Runner<'_>,
        all_survivors: &[GroupSurvivors],
    ) -> Result<Option<RecoveryReport>, Failure> {
        let nodes = runner.nodes;
        let options = self.options(&runner)?;
        let choices = all_survivors
            .iter()
            .map(|survivors| options.choose(survivors, nodes));
        let choices = choices.collect::<Result<Vec<_>, _>>()?;
        let kept = all_survivors.iter().zip(&choices);
        let kept: Vec<GroupReport> = kept
            .filter_map(|(it, choice)| GroupReport::of(it, *choice))
            .collect();
        let mut lost = options.lost.clone();
        for node in lost.extract_if(.., |node| nodes.up.contains_key(node)) {
            console.note(&format!(
                "{} answers, and is not given up",
                nodes.name(node)
            ));
        }
        // An earlier run may have recovered the groups, but ended before it gave up the lost nodes. This run must then
        // give them up, even if no group needs a recovery.
        let must_record_loss =
            lost.iter().any(|it| !nodes.gone.contains(it)) && nodes.has_recovered_group();
        if kept.is_empty() && !must_record_loss {
            return Ok(None);
        }
        let newly_lost: Vec<NodeId> = lost
            .iter()
            .copied()
            .filter(|it| !nodes.gone.contains(it))
            .collect();
        if !newly_lost.is_empty() {
            require_disconnected(&newly_lost, &runner)?;
            let is_accepted = self.lose_writes;
            require_no_other_loss(
                &newly_lost,
                all_survivors,
                &runner,
                LossPolicy {
                    console,
                    is_accepted,
                },
            )?;
        }
        warn_of_losses(all_survivors, &choices, &runner, console)?;
        if !self.yes {
            console.result(&Summary::new(all_survivors, nodes), Summary::text);
            return Err(unconfirmed_failure(all_survivors, &kept, &lost, &runner));
        }

        let group_0_node = kept.iter().find(|it| it.group == 0).map_or(0, |it| it.node);
        let runner = runner.acquire_ballot(NodeId::new(group_0_node))?;
        // The nodes have promised the ballot, so a run with a lower ballot can no longer change a replica. Read the
        // replicas again, and check that the choices are unchanged.
        let groups: Vec<GroupId> = all_survivors
            .iter()
            .map(|survivors| survivors.group)
            .collect();
        let all_survivors = survivors::collect_each(&groups, &runner)?;
        for (survivors, choice) in all_survivors.iter().zip(&choices) {
            if options.choose(survivors, nodes)? != *choice {
                return Err(refused(
                    survivors.group,
                    "its replicas have changed meanwhile",
                ));
            }
        }
        let chosen = all_survivors.iter().zip(choices).collect();
        carry_out_all(console, &runner, chosen, &lost)?;
        Ok(Some(RecoveryReport {
            kept: kept.first().map_or(0, |first| first.node),
            groups: kept,
            lost: lost.iter().map(|node| node.number()).collect(),
        }))
    }

    fn options(&self, runner: &Runner<'_>) -> Result<RecoveryOptions, Failure> {
        let nodes = runner.nodes;
        let lost = self.lost.iter().map(|named| nodes::resolve(nodes, named));
        let keep = self
            .keep
            .0
            .as_ref()
            .map(|named| nodes::resolve(nodes, named));
        Ok(RecoveryOptions {
            keep: keep.transpose()?,
            lost: lost.collect::<Result<_, _>>()?,
            may_lose_committed: self.lose_committed,
            may_start_empty: self.empty,
            restart_nodes: match self.empty {
                true => survivors::collect_existing(GroupId::SYSTEM, runner)?.restart_nodes(),
                false => Vec::new(),
            },
        })
    }

    /// Selects the groups that the command line asks for, and collects their surviving replicas. Returns the groups to
    /// recover, and the groups that `--all` leaves out although they need a recovery. That happens in two cases:
    ///
    /// * No reachable node has a replica of the group, and `--empty` is not given.
    /// * The reachable nodes have only new replicas of the group, which never caught up and take no part in it.
    fn all_survivors(
        &self,
        runner: &Runner<'_>,
    ) -> Result<(Vec<GroupSurvivors>, Vec<GroupSurvivors>), Failure> {
        if !self.all {
            let mut groups: Vec<GroupId> = self.groups.iter().copied().map(GroupId::new).collect();
            groups.sort_unstable();
            groups.dedup();
            return Ok((survivors::collect_each(&groups, runner)?, Vec::new()));
        }
        let stuck = survivors::collect_stuck(runner)?.into_iter();
        Ok(
            stuck
                .partition(|it| (!it.replicas.is_empty() || self.empty) && !it.has_only_unfilled()),
        )
    }
}

/// Fails if `--all` has left out any group. `is_gone` returns whether a node has left the cluster for good.
fn require_none_left_out(
    left_out: &[GroupSurvivors],
    is_gone: impl Fn(&NodeId) -> bool,
) -> Outcome {
    let Some(first) = left_out.first() else {
        return Ok(Exit::Done);
    };
    let count = counted(left_out.len(), "group");
    Err(unfilled_failure(
        first,
        &format!("; left out: {count}"),
        is_gone,
    ))
}

/// Builds the error for a run without `--yes`, which lists what the recovery would do. `kept` has the planned result
/// for each group.
fn unconfirmed_failure(
    all_survivors: &[GroupSurvivors],
    kept: &[GroupReport],
    lost: &[NodeId],
    runner: &Runner<'_>,
) -> Failure {
    let nodes = runner.nodes;
    let mut failure = Failure::new(Code::Unconfirmed);
    for node in nodes.up.keys() {
        let on_node = || kept.iter().filter(|it| it.node == node.number());
        let empty = on_node().filter(|it| it.last == 0).count();
        let name = nodes.name(*node);
        if on_node().count() > empty {
            let groups = counted(on_node().count() - empty, "group");
            failure = failure.with("would keep", format!("the log of {name} for {groups}"));
        }
        if empty > 0 {
            let groups = counted(empty, "group");
            failure = failure.with("would start", format!("{groups} again on {name}, empty"));
        }
    }
    for kept in kept.iter().filter(|it| it.last > 0) {
        let mut all_survivors = all_survivors
            .iter()
            .filter(|it| it.group.number() == kept.group);
        if let Some(warning) =
            all_survivors.find_map(|it| it.stale_log_warning(NodeId::new(kept.node), nodes))
        {
            failure = failure.with("beware", warning);
        }
    }
    for survivors in all_survivors
        .iter()
        .filter(|it| it.is_blocked_by_lost_entries())
    {
        for kept in kept
            .iter()
            .filter(|it| it.group == survivors.group.number())
        {
            let entries = survivors.lost_entries.describe(NodeId::new(kept.node));
            failure = failure.with(
                "would lose",
                format!("of group {}, the {entries}", kept.group),
            );
        }
    }
    if !lost.is_empty() {
        failure = failure.with("would give up", nodes.labels(lost));
    }
    failure
        .with("then", "what only the other nodes have is lost for good")
        .with(
            "beware",
            "a lock whose grant is lost is free at once: wait until its holder's --ttl has passed",
        )
        .remedy("repeat with --yes")
}

/// Recovers group 0 first, so that it can record which nodes are given up, and then the other groups in parallel.
fn carry_out_all(
    console: &Console,
    runner: &Runner<'_>,
    mut chosen: Vec<(&GroupSurvivors, Choice)>,
    lost: &[NodeId],
) -> Result<(), Failure> {
    for (survivors, choice) in chosen.extract_if(.., |(it, _)| it.group == GroupId::SYSTEM) {
        carry_out(runner, survivors, choice)?;
    }
    record_recovery(console, runner, lost)?;
    for batch in chosen.chunks(GROUPS_AT_ONCE) {
        let done = in_parallel(batch, |(survivors, choice)| {
            carry_out(runner, survivors, *choice)
        });
        done.into_iter().collect::<Result<(), _>>()?;
    }
    Ok(())
}

fn carry_out(
    runner: &Runner<'_>,
    survivors: &GroupSurvivors,
    choice: Choice,
) -> Result<(), Failure> {
    match choice {
        Choice::Keep(node, last) => force_leader(runner, survivors, node, last),
        Choice::Empty(node) => start_empty(runner, survivors.group, node),
        Choice::AlreadyRecovered => Ok(()),
    }
}

/// Makes the other reachable replicas stop taking part in the group, and makes the replica on `node` the leader. `last`
/// is the end of that replica's log.
fn force_leader(
    runner: &Runner<'_>,
    survivors: &GroupSurvivors,
    node: NodeId,
    last: LogEnd,
) -> Result<(), Failure> {
    for (target, stamp, step) in survivors.steps_to_keep(node, last) {
        let action = match survivors.lost_entries.lost_on(node).first() {
            Some(lost) => RecoveryAction::StepWithout(*lost, step),
            None => RecoveryAction::Step(step),
        };
        if !runner.send_action(target, survivors.group, stamp, action)? && target == node {
            let reason = "the replica to keep has ended meanwhile";
            return Err(refused(survivors.group, reason));
        }
    }
    Ok(())
}

/// Restarts `group` on `node` without any data, and waits until the group has a leader.
fn start_empty(runner: &Runner<'_>, group: GroupId, node: NodeId) -> Result<(), Failure> {
    let (name, deadline) = (runner.nodes.name(node), runner.deadline());
    let request = RecoveryRestart(runner.run, group);
    let address = runner.nodes.up.get(&node).map_or("", String::as_str);
    for () in attempts(deadline, PAUSE) {
        let answer = ask_with_retries(address, &request, deadline);
        let answer = answer.map_err(|error| unknown_outcome(group, &name, &error))?;
        evaluate_answer(group, &name, &answer)?;
        if survivors::collect_existing(group, runner)?
            .leader()
            .is_some()
        {
            return Ok(());
        }
    }
    Err(Failure::new(Code::OutcomeUnknown)
        .with("group", group)
        .with("reason", format!("{name} does not lead it yet"))
        .remedy("margay health   shows whether that node has room"))
}
