//! `margay recover apply`: lets groups continue with the log of one node each.

use super::giving_up::{announce_losses, demand_no_other_loss, demand_silent};
use super::nodes;
use super::report::Summary;
use super::scenes::{self, GROUPS_AT_ONCE};
use super::steps::{PAUSE, Runner, insist, judge, unknown};
use super::system::conclude;
use crate::cluster::{LossPolicy, NamedNode, at_once, attempts};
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
    keep: Keep,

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

/// The value of `--keep`. `None` stands for the newest log.
#[derive(Clone, Debug)]
struct Keep(Option<NamedNode>);

impl FromStr for Keep {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let named = (text != "newest").then(|| text.parse());
        named.transpose().map(Self)
    }
}

/// The result, for programs.
#[derive(Debug, Serialize)]
struct Recovered {
    /// The node that is kept for the first group.
    kept: u16,
    groups: Vec<Kept>,
    /// The nodes that are given up.
    lost: Vec<u16>,
}

/// A group that continues.
#[derive(Debug, Serialize)]
struct Kept {
    group: u32,
    /// The last entry that was kept; 0 if the group starts again empty.
    last: u64,
    /// The node that it continues with.
    node: u16,
    /// The kept entries that it goes on without.
    lost_entries: Vec<Index>,
}

impl Kept {
    fn of(scene: &GroupSurvivors, choice: Choice) -> Option<Self> {
        let (node, last) = match choice {
            Choice::Keep(node, last) => (node.number(), last.index.number()),
            Choice::Empty(node) => (node.number(), 0),
            Choice::Done => return None,
        };
        let group = scene.group.number();
        let lost_entries = scene.lost_entries.of(NodeId::new(node)).to_vec();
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

impl Recovered {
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
        let runner = Runner::looking(&nodes, globals.timeout());
        let (scenes, mut left_out) = self.scenes(&runner)?;
        let Some(mut recovered) = self.recover(console, runner, &scenes)? else {
            if left_out.is_empty() {
                console.result(&Summary::new(&[], &nodes), Summary::text);
            }
            return demand_none(&left_out, |it| nodes.gone.contains(it));
        };
        if self.all && recovered.groups.first().is_some_and(|it| it.group == 0) {
            // Group 0 has applied the rest of its log only now, and may have created groups.
            let nodes = nodes::find_with_births(globals)?;
            let runner = Runner::looking(&nodes, globals.timeout());
            let (mut late, lacking) = self.scenes(&runner)?;
            late.retain(|it| scenes.iter().all(|known| known.group != it.group));
            left_out = lacking;
            if !late.is_empty() {
                let more = self.recover(console, runner, &late)?;
                recovered
                    .groups
                    .extend(more.into_iter().flat_map(|it| it.groups));
            }
        }
        console.result(&recovered, |it| it.text(&nodes));
        demand_none(&left_out, |it| {
            nodes.gone.contains(it) || recovered.lost.contains(&it.number())
        })
    }

    /// `None` if there is nothing to do.
    fn recover(
        &self,
        console: &Console,
        runner: Runner<'_>,
        scenes: &[GroupSurvivors],
    ) -> Result<Option<Recovered>, Failure> {
        let nodes = runner.nodes;
        let wishes = self.wishes(&runner)?;
        let choices = scenes.iter().map(|scene| wishes.choose(scene, nodes));
        let choices = choices.collect::<Result<Vec<_>, _>>()?;
        let kept = scenes.iter().zip(&choices);
        let kept: Vec<Kept> = kept
            .filter_map(|(it, choice)| Kept::of(it, *choice))
            .collect();
        let mut lost = wishes.lost.clone();
        for node in lost.extract_if(.., |node| nodes.up.contains_key(node)) {
            console.note(&format!(
                "{} answers, and is not given up",
                nodes.name(node)
            ));
        }
        // An earlier run may have ended before it had given up the nodes.
        let is_repeated = lost.iter().any(|it| !nodes.gone.contains(it)) && nodes.has_recovered();
        if kept.is_empty() && !is_repeated {
            return Ok(None);
        }
        let ending: Vec<NodeId> = lost
            .iter()
            .copied()
            .filter(|it| !nodes.gone.contains(it))
            .collect();
        if !ending.is_empty() {
            demand_silent(&ending, &runner)?;
            let is_accepted = self.lose_writes;
            demand_no_other_loss(
                &ending,
                scenes,
                &runner,
                LossPolicy {
                    console,
                    is_accepted,
                },
            )?;
        }
        announce_losses(scenes, &choices, &runner, console)?;
        if !self.yes {
            console.result(&Summary::new(scenes, nodes), Summary::text);
            return Err(unconfirmed(scenes, &kept, &lost, &runner));
        }

        let keeper = kept.iter().find(|it| it.group == 0).map_or(0, |it| it.node);
        let runner = runner.with_promises(NodeId::new(keeper))?;
        // No other run changes a replica after this look.
        let groups: Vec<GroupId> = scenes.iter().map(|scene| scene.group).collect();
        let scenes = scenes::all_of(&groups, &runner)?;
        for (scene, choice) in scenes.iter().zip(&choices) {
            if wishes.choose(scene, nodes)? != *choice {
                return Err(refused(scene.group, "its replicas have changed meanwhile"));
            }
        }
        let mut chosen: Vec<(&GroupSurvivors, Choice)> = scenes.iter().zip(choices).collect();
        for (scene, choice) in chosen.extract_if(.., |(scene, _)| scene.group == GroupId::SYSTEM) {
            carry_out(&runner, scene, choice)?;
        }
        conclude(console, &runner, &lost)?;
        for some in chosen.chunks(GROUPS_AT_ONCE) {
            let done = at_once(some, |(scene, choice)| carry_out(&runner, scene, *choice));
            done.into_iter().collect::<Result<(), _>>()?;
        }
        Ok(Some(Recovered {
            kept: kept.first().map_or(0, |first| first.node),
            groups: kept,
            lost: lost.iter().map(|node| node.number()).collect(),
        }))
    }

    fn wishes(&self, runner: &Runner<'_>) -> Result<RecoveryOptions, Failure> {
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
                true => scenes::named(GroupId::SYSTEM, runner)?.restart_nodes(),
                false => Vec::new(),
            },
        })
    }

    /// The groups to recover, and those that are left out.
    fn scenes(
        &self,
        runner: &Runner<'_>,
    ) -> Result<(Vec<GroupSurvivors>, Vec<GroupSurvivors>), Failure> {
        if !self.all {
            let mut groups: Vec<GroupId> = self.groups.iter().copied().map(GroupId::new).collect();
            groups.sort_unstable();
            groups.dedup();
            return Ok((scenes::all_of(&groups, runner)?, Vec::new()));
        }
        let stuck = scenes::all_stuck(runner)?.into_iter();
        Ok(stuck.partition(|it| (!it.replicas.is_empty() || self.empty) && !it.has_only_new()))
    }
}

fn demand_none(left_out: &[GroupSurvivors], is_gone: impl Fn(&NodeId) -> bool) -> Outcome {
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

fn unconfirmed(
    scenes: &[GroupSurvivors],
    kept: &[Kept],
    lost: &[NodeId],
    runner: &Runner<'_>,
) -> Failure {
    let nodes = runner.nodes;
    let mut failure = Failure::new(Code::Unconfirmed);
    for node in nodes.up.keys() {
        let here = || kept.iter().filter(|it| it.node == node.number());
        let empty = here().filter(|it| it.last == 0).count();
        let name = nodes.name(*node);
        if here().count() > empty {
            let groups = counted(here().count() - empty, "group");
            failure = failure.with("would keep", format!("the log of {name} for {groups}"));
        }
        if empty > 0 {
            let groups = counted(empty, "group");
            failure = failure.with("would start", format!("{groups} again on {name}, empty"));
        }
    }
    for kept in kept.iter().filter(|it| it.last > 0) {
        let mut scenes = scenes.iter().filter(|it| it.group.number() == kept.group);
        if let Some(warning) = scenes.find_map(|it| it.warning(NodeId::new(kept.node), nodes)) {
            failure = failure.with("beware", warning);
        }
    }
    for scene in scenes.iter().filter(|it| it.is_blocked_by_lost_entries()) {
        for kept in kept.iter().filter(|it| it.group == scene.group.number()) {
            let entries = scene.lost_entries.describe(NodeId::new(kept.node));
            failure = failure.with(
                "would lose",
                format!("of group {}, the {entries}", kept.group),
            );
        }
    }
    if !lost.is_empty() {
        failure = failure.with("would give up", nodes.names(lost));
    }
    if nodes::has_old_rules(nodes, runner.deadline()) {
        let rules =
            "the rules in force set nothing aside: copy the directories of the survivors first";
        failure = failure.with("beware", rules);
    }
    failure
        .with("then", "what only the other nodes have is lost for good")
        .remedy("repeat with --yes")
}

fn carry_out(runner: &Runner<'_>, scene: &GroupSurvivors, choice: Choice) -> Result<(), Failure> {
    match choice {
        Choice::Keep(node, last) => take_over(runner, scene, node, last),
        Choice::Empty(node) => start_empty(runner, scene.group, node),
        Choice::Done => Ok(()),
    }
}

/// Lets all others stand aside, and the chosen one lead.
fn take_over(
    runner: &Runner<'_>,
    scene: &GroupSurvivors,
    node: NodeId,
    last: LogEnd,
) -> Result<(), Failure> {
    for (told, stamp, step) in scene.steps_to_keep(node, last) {
        let action = match scene.lost_entries.of(node).first() {
            Some(lost) => RecoveryAction::StepWithout(*lost, step),
            None => RecoveryAction::Step(step),
        };
        if !runner.tell(told, scene.group, stamp, action)? && told == node {
            let reason = "the replica to keep has ended meanwhile";
            return Err(refused(scene.group, reason));
        }
    }
    Ok(())
}

fn start_empty(runner: &Runner<'_>, group: GroupId, node: NodeId) -> Result<(), Failure> {
    let (name, deadline) = (runner.nodes.name(node), runner.deadline());
    let asked = RecoveryRestart(runner.run, group);
    let address = runner.nodes.up.get(&node).map_or("", String::as_str);
    for () in attempts(deadline, PAUSE) {
        let answer = insist(address, &asked, deadline);
        let answer = answer.map_err(|error| unknown(group, &name, &error))?;
        judge(group, &name, &answer)?;
        if scenes::named(group, runner)?.leader().is_some() {
            return Ok(());
        }
    }
    Err(Failure::new(Code::OutcomeUnknown)
        .with("group", group)
        .with("reason", format!("{name} does not lead it yet"))
        .remedy("margay health   shows whether that node has room"))
}
