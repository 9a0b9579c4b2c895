//! Plans a membership change, begins it, and waits for it. This code is shared by the subcommands that change the
//! members of Raft groups.
//!
//! * An *order* is an operator's request, such as to rebalance the replicas.
//! * A *change* is the work that results from an order. It may involve many groups, and is identified by its `Cause`.
//! * A *move* is the part of a change that concerns one group.
//!
//! The cluster also begins changes by itself. For example, a `Survey` asks groups for their members, and a `Refill`
//! adds missing members.
//!
//! The leader of group 0 (the metadata group) directs each change. Once the change has begun, the subcommand only polls
//! the progress, so it can be interrupted and run again.

use super::capacity_needs::CapacityNeeds;
use super::cluster_choice::with_fallback_nodes;
use super::handle::Cluster;
use super::map::read_map;
use super::named_node::node_name;
use super::operator_failure::endpoint_failure;
use super::usage::Usage;
use crate::terminal::{Console, Globals, Outcome, Progress, counted, refused, rough_size, table};
use clap::Args;
use margay_client::operator::{Deadline, Question};
use margay_engine::codes::{Code, Exit, Failure};
use margay_types::NodeId;
use margay_wire::admin::{
    Cause, Change, ChangeListRequest, ChangeRefusal, ChangeRequest, Intent, Map, Members, Move,
    Obstacle, Order,
};
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::Duration;

/// The shortest pause between two polls of a change. The pause grows while the change lasts, because each poll costs
/// the cluster a pass over all groups.
const POLL_PAUSE_MIN: Duration = Duration::from_millis(100);
/// The longest pause between two polls of a change.
const POLL_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Without `--timeout`, a subcommand gives up after this long if the change is stuck or the cluster does not answer.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum number of moves in a printed table. Further moves are only counted.
const MOVES_SHOWN_MAX: usize = 20;

/// How far a verb goes.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct ChangeOptions {
    /// Only show what would be done
    #[arg(long)]
    pub(crate) dry_run: bool,

    /// Return once the change has begun; the cluster goes on with it
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) no_wait: bool,
}

/// Sends a request about changes to the leader of group 0. If the leader refuses the change, returns
/// `Ok(Err(refusal))`.
///
/// # Errors
/// Fails if the request itself fails, for example because the leader does not answer in time.
pub(crate) fn ask<T, Q: Question<Answer = Result<T, ChangeRefusal>>>(
    globals: &Globals,
    question: &Q,
) -> Result<Q::Answer, Failure> {
    Cluster::of(globals)
        .try_ask(question)
        .map_err(endpoint_failure)
}

/// Returns the changes that are in progress.
///
/// # Errors
/// Fails if the cluster does not answer.
pub(crate) fn list(globals: &Globals) -> Result<Vec<Change>, Failure> {
    ask(globals, &ChangeListRequest::default())?.map_err(|refusal| change_failure(&refusal, None))
}

/// Converts the refusal of a change into a `Failure` with a reason and a remedy. If the cluster map is given, nodes are
/// named with their addresses.
pub(crate) fn change_failure(refusal: &ChangeRefusal, map: Option<&Map>) -> Failure {
    use ChangeRefusal as Why;
    let name = |node: &NodeId| map.map_or(format!("node {node}"), |map| node_name(map, *node));
    let show = |group| format!("margay group show {group}   shows its members");
    let nodes = || "margay node list   shows the nodes and their states".to_owned();
    let changes = || "margay change list   shows what is under way".to_owned();
    let (reason, remedy) = match refusal {
        Why::RulesNeeded => (
            "this needs newer rules than those in force".to_owned(),
            "margay upgrade finalize   puts them in force once all nodes run the new version"
                .to_owned(),
        ),
        Why::Busy(cause) => (format!("the change {cause} must end first"), changes()),
        Why::NoSuchGroup(group) => (
            format!("there is no group {group}"),
            "margay group list   shows all groups".to_owned(),
        ),
        Why::NoSuchKeyspace(name) => (
            format!("there is no keyspace {name}"),
            "margay keyspace list   shows all keyspaces".to_owned(),
        ),
        Why::NoSuchNode(node) => (format!("the cluster has no node {node}"), nodes()),
        Why::SystemGroup => ("every node has a replica of group 0".to_owned(), show(0)),
        Why::NoReplica(group, node) => (
            format!("{} has no replica of group {group}", name(node)),
            show(group.number()),
        ),
        Why::HasReplica(group, node) => (
            format!("{} has a replica of group {group} already", name(node)),
            show(group.number()),
        ),
        Why::NotActive(node) => (format!("{} is draining or leaving", name(node)), nodes()),
        Why::Full(node) => (format!("{} has no room for a replica", name(node)), nodes()),
        Why::LacksMachine(node, machine, version) => (
            format!(
                "the binary of {} lacks version {version} of machine {machine}",
                name(node)
            ),
            "start it with the binary of the other nodes, and repeat this command".to_owned(),
        ),
        Why::Down(node) => (format!("{} does not answer", name(node)), nodes()),
        Why::NoQuorum(group) => (
            format!("too few voters of group {group} answer, now or after the change"),
            show(group.number()),
        ),
        Why::NoNode(group) => (
            format!(
                "group {group} would lack a replica: no other node is active, answers, and has room and its machine"
            ),
            "add a node, or ask for fewer replicas: margay keyspace alter NAME --replicas N"
                .to_owned(),
        ),
        Why::LastNode => ("no other node would remain".to_owned(), nodes()),
        Why::NotCancellable(cause @ (Cause::Join(node) | Cause::Replace(node))) => (
            format!("{cause} cannot be taken back: it ends when the new node has its replicas"),
            format!(
                "if that node is lost: margay node remove {node}, or margay node replace {node} ADDRESS"
            ),
        ),
        Why::NotCancellable(cause) => (
            format!("{cause} is no order: it follows from the nodes, and ends by itself"),
            changes(),
        ),
        Why::Invalid(text) => (text.clone(), "correct the command".to_owned()),
        _ => (
            "this version does not know the reason that the cluster gives".to_owned(),
            changes(),
        ),
    };
    let failure = refused::because(reason);
    failure.with("changed", "nothing").remedy(remedy)
}

/// Returns whether `wait` should treat this change as ended. This requires that all its remaining groups are stuck, and
/// that one of these holds:
///
/// * The change is a `Refill` or a `Survey`, which the cluster began by itself.
/// * The change removes a lost node, and no other node can take over the lost replicas.
fn is_hopeless(change: &Change) -> bool {
    let is_background = matches!(change.cause, Cause::Refill | Cause::Survey);
    let lacks_target_node = matches!(
        (&change.cause, &change.stuck),
        (Cause::Remove(_), Some((_, Obstacle::NoNode)))
    );
    change.stuck_count == change.left_count && (is_background || lacks_target_node)
}

/// Returns whether this change is the departure of a node, and only its last step remains: leaving group 0. That step
/// waits until the node holds no replica of any other group.
fn waits_for_node_to_empty(change: &Change) -> bool {
    matches!(change.cause, Cause::Leave(_)) && (change.left_count, change.stuck_count) == (1, 0)
}

/// Returns the combined progress of `changes`, in thousandths and as text. A group whose new replica is still catching
/// up counts in proportion to the bytes copied.
///
/// `count` is the total number of groups in these changes. The cluster reports only how many are unfinished, so the
/// caller uses the highest such number that it has seen.
pub(crate) fn progress_of(changes: &[Change], count: u64) -> (u64, String) {
    let sum = |of: fn(&Change) -> u64| changes.iter().map(of).sum::<u64>();
    let done_count = count.saturating_sub(sum(|it| it.left_count.into()));
    let (done_bytes, left_bytes) = (sum(|it| it.done_bytes), sum(|it| it.left_bytes));
    let bytes = done_bytes + left_bytes;
    let copied_permille = (done_bytes * 1_000).checked_div(bytes).unwrap_or(0);
    let permille =
        (done_count * 1_000 + copied_permille * sum(|it| it.filling_count.into())) / count.max(1);
    let mut text = format!(
        "{done_count} of {count} {}",
        if count == 1 { "group" } else { "groups" }
    );
    if bytes > 0 {
        text += &format!(
            ", copying {} of {}",
            rough_size(done_bytes),
            rough_size(bytes)
        );
    }
    (permille, text)
}

/// Waits until each change with one of these causes has ended or `is_hopeless`, and shows their progress.
///
/// # Errors
/// Returns `ChangeUnfinished` when `--timeout` has passed. Without `--timeout`, returns that error once the changes
/// have been stuck, or the cluster has been silent, for `STALL_TIMEOUT`.
pub(crate) fn wait(console: &Console, globals: &Globals, causes: &[Cause]) -> Result<(), Failure> {
    let deadline = Deadline::after(globals.timeout.unwrap_or(Duration::MAX));
    let (mut progress, mut count, mut last_progress) = (Progress::new(console), 0, Duration::ZERO);
    // A survey may reveal that a group lacks a member, so waiting for a refill includes waiting for the survey.
    let is_awaited = |it: &Change| {
        causes.contains(&it.cause) || (it.cause == Cause::Survey && causes.contains(&Cause::Refill))
    };
    let mut reported = BTreeSet::new();
    loop {
        let mut failure = Failure::new(Code::ChangeUnfinished);
        match list(globals) {
            Ok(mut changes) => {
                changes.retain(is_awaited);
                let stuck = changes.iter().filter_map(|it| Some((it, it.stuck_text()?)));
                for (change, text) in stuck {
                    if reported.insert((
                        change.cause.clone(),
                        change.stuck.as_ref().map(|it| it.1.to_string()),
                    )) {
                        progress.note(&format!("{} waits for {text}", change.cause));
                    }
                    failure = failure.with("stuck", text);
                }
                changes.retain(|change| !is_hopeless(change));
                let Some(first) = changes.first() else {
                    return Ok(());
                };
                if changes
                    .iter()
                    .any(|it| it.stuck_count < it.left_count && !waits_for_node_to_empty(it))
                {
                    last_progress = deadline.elapsed();
                }
                if changes.iter().any(waits_for_node_to_empty) {
                    let why = "the node still holds a replica that no group counts on; margay health   names it";
                    failure = failure.with("stuck", why);
                }
                count = count.max(changes.iter().map(|it| u64::from(it.left_count)).sum());
                let (permille, text) = progress_of(&changes, count);
                progress.show(
                    deadline.elapsed(),
                    permille,
                    &format!("{}: {text}", first.cause),
                );
                failure = failure.with("change", &first.cause).with("done", text);
            }
            Err(error) => failure = failure.with("reason", error.summary()),
        }
        let is_stalled =
            globals.timeout.is_none() && deadline.elapsed() > last_progress + STALL_TIMEOUT;
        let pause = (deadline.elapsed() / 5).clamp(POLL_PAUSE_MIN, POLL_PAUSE_MAX);
        if is_stalled || !deadline.pause(pause) {
            return Err(failure
                .remedy("the cluster goes on with it; margay change list   shows how far it is"));
        }
    }
}

/// The JSON output for a change.
#[derive(Serialize)]
struct Report {
    change: String,
    /// `planned`, `begun` or `done`.
    state: &'static str,
    moves: Vec<ReportMove>,
    /// The groups for which a rebalance changes only the preferred leader, and moves no replica.
    leader_changes: Vec<u32>,
}

/// The JSON output for a move: the nodes of one group before and after the change. Passive members do not vote.
#[derive(Serialize)]
pub(crate) struct ReportMove {
    group: u32,
    voters_before: Vec<u16>,
    passive_before: Vec<u16>,
    voters: Vec<u16>,
    passive: Vec<u16>,
}

impl From<&Move> for ReportMove {
    fn from(it: &Move) -> Self {
        let numbers = |nodes: &[NodeId]| nodes.iter().map(|node| node.number()).collect();
        Self {
            group: it.group.number(),
            voters_before: numbers(&it.before.voters),
            passive_before: numbers(&it.before.passive),
            voters: numbers(&it.after.voters),
            passive: numbers(&it.after.passive),
        }
    }
}

/// Formats the moves as a table with the node numbers of each group before and after the change.
pub(crate) fn moves_text(moves: &[Move]) -> String {
    let list = |nodes: &[NodeId]| {
        let numbers: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
        numbers.join(" ")
    };
    let members_text = |members: &Members| match list(&members.passive) {
        none if none.is_empty() => list(&members.voters),
        passive => format!("{}, passive {passive}", list(&members.voters)),
    };
    let shown = moves.iter().take(MOVES_SHOWN_MAX);
    let rows = shown.map(|it| {
        vec![
            it.group.to_string(),
            members_text(&it.before),
            members_text(&it.after),
        ]
    });
    let text = table(&["GROUP", "NODES BEFORE", "NODES AFTER"], rows);
    match moves.len().saturating_sub(MOVES_SHOWN_MAX) {
        0 => text,
        more => format!("{text}\nand {}", counted(more, "more group")),
    }
}

/// A change that an operator has requested, with the texts that the subcommand prints about it.
pub(crate) struct ChangeJob {
    pub(crate) order: Order,
    /// The identifier of the change that `order` begins.
    pub(crate) cause: Cause,
    /// The text to print when the change is done. It describes the resulting state.
    pub(crate) done_text: String,
    /// An extra line to print if there was nothing to move.
    pub(crate) advice: Option<String>,
}

impl ChangeJob {
    /// Plans the change, begins it, waits for it, and prints the result. With `--dry-run` it only plans, and with
    /// `--no-wait` it does not wait.
    ///
    /// # Errors
    /// Fails if the change is refused, does not fit on the nodes, is cancelled meanwhile, or does not finish in time.
    pub(crate) fn run(
        &self,
        console: &Console,
        globals: &Globals,
        options: ChangeOptions,
    ) -> Outcome {
        let globals = &with_fallback_nodes(globals)?;
        let planned = self.send(console, globals, Intent::Plan, options)?;
        let changes_only_leader =
            |it: &Move| self.order == Order::Rebalance && it.before == it.after;
        let (leader_changes, moves): (Vec<_>, Vec<_>) =
            planned.into_iter().partition(changes_only_leader);
        if !moves.is_empty() {
            let map = read_map(globals)?;
            let usage = Usage::of_map(&map);
            CapacityNeeds::of_moves(&usage, &moves).require_capacity(&usage, &map)?;
        }
        let is_this_change = |it: &Change| it.cause == self.cause;
        let mut state = "planned";
        let mut begun = Vec::new();
        if !options.dry_run {
            begun = self.send(console, globals, Intent::Begin, options)?;
            state = "begun";
        }
        if !options.dry_run && !options.no_wait {
            wait(console, globals, std::slice::from_ref(&self.cause))?;
            self.require_not_cancelled(globals, &begun)?;
            state = "done";
        } else if moves.is_empty() && (leader_changes.is_empty() || !options.dry_run) {
            let is_begun = list(globals)?.iter().any(is_this_change);
            state = if is_begun { "begun" } else { "done" };
        }
        let report = Report {
            change: self.cause.to_string(),
            state,
            moves: moves.iter().map(ReportMove::from).collect(),
            leader_changes: leader_changes.iter().map(|it| it.group.number()).collect(),
        };
        console.result(&report, |_| self.text(state, &moves, leader_changes.len()));
        Ok(Exit::Done)
    }

    /// Sends the order, and returns its moves. `intent` says whether to plan or to begin the change.
    ///
    /// If another change must end first, waits for that change and tries again. It fails instead with `--no-wait` or
    /// `--dry-run`, or if it has already waited for that same change.
    fn send(
        &self,
        console: &Console,
        globals: &Globals,
        intent: Intent,
        options: ChangeOptions,
    ) -> Result<Vec<Move>, Failure> {
        let request = ChangeRequest::new(self.order.clone(), intent);
        let mut awaited = BTreeSet::new();
        loop {
            match ask(globals, &request)? {
                Ok(moves) => return Ok(moves),
                Err(ChangeRefusal::Busy(other))
                    if !options.no_wait && !options.dry_run && awaited.insert(other.clone()) =>
                {
                    console.note(&format!("waiting for the change {other}"));
                    wait(console, globals, &[other])?;
                }
                Err(refusal) => {
                    return Err(change_failure(&refusal, read_map(globals).ok().as_ref()));
                }
            }
        }
    }

    /// Fails if the change has ended without being completed. A cancelled change disappears from the list of changes
    /// just like a completed one. To tell them apart, this plans the order again: after a completed change, no moves
    /// remain. A new plan of `Order::Rebalance` may have further moves, so its moves `begun` are looked up in the map.
    fn require_not_cancelled(&self, globals: &Globals, begun: &[Move]) -> Result<(), Failure> {
        let is_complete = if self.order == Order::Rebalance {
            let map = read_map(globals)?;
            begun.iter().all(|it| {
                let group = map.group(it.group);
                group.is_none_or(|group| it.after.nodes().all(|node| group.members.contains(&node)))
            })
        } else {
            let request = ChangeRequest::new(self.order.clone(), Intent::Plan);
            ask(globals, &request)? == Ok(Vec::new())
        };
        if is_complete {
            return Ok(());
        }
        Err(refused::about("change", &self.cause)
            .because("it was cancelled or superseded, or a new replica has not fitted on its node (M306)")
            .remedy("margay group list   shows the groups as they are now"))
    }

    /// Formats the result for people. `state` is that of `Report`, and `leader_count` is the number of groups that only
    /// get another preferred leader.
    fn text(&self, state: &str, moves: &[Move], leader_count: usize) -> String {
        let conclusion = match state {
            "planned" => format!(
                "{} would change; nothing was changed",
                counted(moves.len() + leader_count, "group")
            ),
            "begun" => format!("{} is under way: margay change list", self.cause),
            _ if moves.is_empty() => {
                let advice = self.advice.iter().map(|it| format!("\n{it}"));
                format!(
                    "nothing to move: {}{}",
                    self.done_text,
                    advice.collect::<String>()
                )
            }
            _ => self.done_text.clone(),
        };
        let table = (!moves.is_empty()).then(|| moves_text(moves));
        let leaders = (leader_count > 0).then(|| {
            let groups = counted(leader_count, "group");
            format!("another preferred leader, on the same nodes: {groups}")
        });
        let lines: Vec<String> = table
            .into_iter()
            .chain(leaders)
            .chain([conclusion])
            .collect();
        lines.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::GroupId;

    #[test]
    fn progress_includes_the_bytes_of_a_partial_copy() {
        let mut change = Change::new(Cause::Rebalance);
        (change.left_count, change.filling_count) = (2, 1);
        (change.done_bytes, change.left_bytes) = (3 << 19, 3 << 19);
        let text = "2 of 4 groups, copying 1.5 MiB of 3.0 MiB".to_owned();
        assert_eq!(progress_of(&[change], 4), (625, text));
    }

    #[test]
    fn a_stuck_removal_is_hopeless_only_without_a_target_node() {
        let stuck = |cause, obstacle| {
            let mut change = Change::new(cause);
            (change.left_count, change.stuck_count) = (1, 1);
            change.stuck = Some((GroupId::new(1), obstacle));
            is_hopeless(&change)
        };
        let node = NodeId::new(3);
        assert!(stuck(Cause::Remove(node), Obstacle::NoNode));
        assert!(!stuck(Cause::Remove(node), Obstacle::NoQuorum));
        assert!(!stuck(Cause::Leave(node), Obstacle::NoNode));
    }
}
