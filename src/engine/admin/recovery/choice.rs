//! Chooses the replica from which a group continues in a forced recovery, or explains why the recovery is refused.
//!
//! A forced recovery lets a group go on without its quorum, so it can lose acknowledged writes. For some losses, such
//! as the loss of entries that are known to be committed, the operator must pass a flag to `margay recover apply`. If
//! that flag is missing, the refusal names it.
//!
//! A *survivor* is a replica on a reachable node, and its `remains` describe its log and its state. A *silent* node is
//! unreachable, and may have a voter of the group. Group 0 (`GroupId::SYSTEM`) stores the cluster's metadata.

use super::group_survivors::GroupSurvivors;
use super::nodes::Nodes;
use crate::codes::{Code, Failure};
use margay_types::{GroupId, NodeId};
use margay_wire::admin::{LogEnd, Survivor};

/// The advice to the operator for a group that is being restored, and is still waiting for its state from the backup.
pub const RESTORE_FIRST: &str = "repeat the restore first, or delete the keyspace";

/// The operator's choices for a forced recovery.
#[derive(Debug, Default)]
pub struct RecoveryOptions {
    /// The node whose log is kept (`--keep`). With `None`, each group keeps its best log, which is usually the newest.
    pub keep: Option<NodeId>,
    /// The unreachable nodes that the operator declares lost for good (`--lost`).
    pub lost: Vec<NodeId>,
    /// Whether the operator accepts the loss of entries that are known to be committed (`--lose-committed`).
    pub may_lose_committed: bool,
    /// Whether a group with no surviving replica may restart without any data (`--empty`).
    pub may_start_empty: bool,
    /// The nodes on which a group may restart empty. An empty list allows any reachable node. The list is ignored if
    /// `keep` names a reachable node.
    pub restart_nodes: Vec<NodeId>,
}

/// The action that a forced recovery takes for one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice {
    /// The group continues from the log on this node. The second field is the last entry of that log.
    Keep(NodeId, LogEnd),
    /// The group restarts on this node, without any data.
    Empty(NodeId),
    /// No action is needed. The group is not stuck, and appears to have been recovered by an earlier run of the
    /// command.
    AlreadyRecovered,
}

impl RecoveryOptions {
    /// Decides how to recover the group that `survivors` describes.
    ///
    /// # Errors
    /// Fails if the group cannot be recovered from the replicas that answered, or if the recovery would lose more than
    /// the operator has accepted. Also fails if the group needs no recovery, unless it appears to have had one already.
    pub fn choose(&self, survivors: &GroupSurvivors, nodes: &Nodes) -> Result<Choice, Failure> {
        let refused = |reason: &str| refused(survivors.group, reason);
        if survivors.is_forked() {
            return Err(refused("it was recovered twice, and has two histories"));
        }
        if survivors.current().any(|it| it.is_taking_over) {
            return Err(refused("another run has just chosen a replica for it"));
        }
        if survivors.awaits_restore() {
            return Err(
                refused("no replica that answers has got its state from the backup")
                    .remedy(RESTORE_FIRST),
            );
        }
        let running = survivors.lost_entries.running_nodes();
        if !survivors.is_stuck() && !running.is_empty() {
            let running = nodes.labels(&running);
            return Err(refused(&format!(
                "its machine has not stopped on {running}: no entry is given up"
            )));
        }
        if !survivors.is_stuck() {
            return match survivors.leader().map(|leader| nodes.name(leader)) {
                _ if survivors.was_recovered() => Ok(Choice::AlreadyRecovered),
                Some(leader) => Err(refused(&format!("{leader} leads it: it needs no recovery"))),
                None => Err(refused(
                    "enough replicas are well: they elect a leader by themselves",
                )),
            };
        }
        if let Some(alive) = self
            .lost
            .iter()
            .find(|node| survivors.replica_on(**node).is_some())
        {
            let alive = nodes.name(*alive);
            return Err(refused(&format!("{alive} is not lost: it answers")));
        }
        let choice = match survivors.replicas.is_empty() {
            true => Choice::Empty(self.node_for_empty_restart(survivors.group, nodes)?),
            false => {
                let kept = &self.survivor_to_keep(survivors, nodes)?.remains;
                Choice::Keep(kept.node, kept.last)
            }
        };
        let mut not_declared_lost = survivors.silent.clone();
        not_declared_lost.retain(|node| !self.lost.contains(node));
        if not_declared_lost.is_empty() {
            return Ok(choice);
        }
        let (names, flag) = (
            nodes.labels(&not_declared_lost),
            lost_flag(&not_declared_lost),
        );
        let failure = refused(&format!(
            "{names} may come back, and go on with the old log"
        ));
        Err(failure.remedy(format!("if the data there is lost for good, add{flag}")))
    }

    /// Returns the replica from which the group continues: the one that `--keep` names, or else the best one. Fails if
    /// no replica is suitable, or if the choice loses committed entries without `--lose-committed`.
    fn survivor_to_keep<'a>(
        &self,
        survivors: &'a GroupSurvivors,
        nodes: &Nodes,
    ) -> Result<&'a Survivor, Failure> {
        let refused = |reason: &str| refused(survivors.group, reason);
        if survivors.has_only_unfilled() && survivors.best().is_none() {
            return Err(unfilled_failure(survivors, "", |it| {
                nodes.gone.contains(it)
            }));
        }
        if !survivors.are_voters_known() {
            return Err(refused(
                "no node that answers knows which nodes have a vote: start another one",
            ));
        }
        let kept = match self.keep {
            None if survivors.has_mixed_stamps() => {
                let failure = refused("the nodes have different groups by this number");
                return Err(failure.remedy("recover group 0 first, or choose with --keep NODE"));
            }
            None => survivors.best().ok_or_else(|| {
                refused("the replicas that answer are new, and may lack anything")
            })?,
            Some(node) => requested_survivor(survivors, node, nodes)?,
        };
        self.check_lost_entries(survivors, kept, nodes)?;
        let ahead = survivors.ahead_of(kept);
        if ahead.is_empty() || self.may_lose_committed {
            return Ok(kept);
        }
        let (kept, ahead) = (nodes.name(kept.remains.node), nodes.labels(&ahead));
        let failure = refused(&format!(
            "the log of {kept} lacks entries that are committed on {ahead}"
        ));
        let failure = match self.keep {
            Some(_) => failure.remedy("leave out --keep, and each group keeps its newest log;"),
            None => failure,
        };
        Err(failure.remedy("or accept the loss of answered commands: add --lose-committed"))
    }

    /// Checks whether the group may continue from the replica `kept` if a state machine has lost log entries.
    ///
    /// A state machine can retain log entries as part of its state, and stops if they are lost. Error messages call
    /// them "kept entries". If such a loss blocks the whole group, `kept` must be one of the replicas with a loss.
    /// Otherwise it must be a replica without one.
    ///
    /// The recovery gives the lost entries up under two conditions. No other reachable replica may still have them, as
    /// a copy or applied to its state. And the operator must have passed `--lose-committed`.
    fn check_lost_entries(
        &self,
        survivors: &GroupSurvivors,
        kept: &Survivor,
        nodes: &Nodes,
    ) -> Result<(), Failure> {
        let (node, entries) = (kept.remains.node, &survivors.lost_entries);
        let refused = |reason: String| refused(survivors.group, reason);
        if survivors.has_lost_entries(kept) != survivors.is_blocked_by_lost_entries() {
            let why = match survivors.is_blocked_by_lost_entries() {
                true => "waits for something else than the lost entries",
                false => "has lost kept entries, and another one may still run",
            };
            let failure = refused(format!("the machine on {} {why}", nodes.name(node)));
            return Err(failure.remedy("leave out --keep"));
        }
        if !survivors.is_blocked_by_lost_entries() {
            return Ok(());
        }
        if let Some(objection) = entries.objection(node, nodes) {
            return Err(refused(objection));
        }
        if self.may_lose_committed {
            return Ok(());
        }
        let failure = refused(format!(
            "no node that answers has its {}",
            entries.describe(node)
        ));
        Err(failure.remedy("accept the loss of answered commands: add --lose-committed"))
    }

    /// Chooses the node on which a group without survivors restarts empty. Unless `--keep` names a reachable node, the
    /// group's id selects one of the eligible nodes, which spreads the groups. Taking the id modulo 64 keeps the
    /// iteration short.
    ///
    /// Fails for group 0, without `--empty`, or if no node is eligible.
    fn node_for_empty_restart(&self, group: GroupId, nodes: &Nodes) -> Result<NodeId, Failure> {
        let failure = refused(group, "no node that answers has a replica of it");
        if group == GroupId::SYSTEM || !self.may_start_empty {
            let failure = failure.remedy("start the other nodes, with their data");
            return Err(match group == GroupId::SYSTEM {
                true => failure,
                false => failure.remedy("if that is lost for good, add --empty"),
            });
        }
        let is_eligible =
            |node: &&NodeId| self.restart_nodes.is_empty() || self.restart_nodes.contains(node);
        let restart_nodes = nodes.up.keys().filter(is_eligible);
        let by_group_id = || restart_nodes.cycle().nth(group.number() as usize % 64);
        let requested = self.keep.filter(|node| nodes.up.contains_key(node));
        requested.or_else(|| by_group_id().copied()).ok_or(failure)
    }
}

/// Returns the refusal for a group that has no *filled* replica on any reachable node, with advice on how to proceed. A
/// new replica is filled once it has caught up with its group. Before that, it may lack committed entries.
///
/// `reason_suffix` is appended to the reason. `is_gone` returns whether a node has left the cluster for good.
pub fn unfilled_failure(
    survivors: &GroupSurvivors,
    reason_suffix: &str,
    is_gone: impl Fn(&NodeId) -> bool,
) -> Failure {
    let group = survivors.group;
    let reason = format!("no node that answers has a filled replica of it{reason_suffix}");
    let failure = match !survivors.silent.is_empty() && survivors.silent.iter().all(is_gone) {
        true => refused(group, reason),
        false => refused(group, reason).remedy("start the other nodes, with their data"),
    };
    match survivors.replicas.first().map(|it| it.remains.node) {
        _ if group == GroupId::SYSTEM => failure,
        None => failure.remedy("if that is lost for good, add --empty"),
        Some(node) => failure.remedy(format!(
            "if that is lost for good: `margay recover drop {group} --node {node}`, then add --empty"
        )),
    }
}

/// Returns the replica on `node`, which the operator named with `--keep`. Fails if the group cannot continue from it.
fn requested_survivor<'a>(
    survivors: &'a GroupSurvivors,
    node: NodeId,
    nodes: &Nodes,
) -> Result<&'a Survivor, Failure> {
    let name = nodes.name(node);
    let reason = match survivors.replica_on(node) {
        Some(kept) if survivors.can_keep(kept) => return Ok(kept),
        Some(it) if it.lacks_first_state() => {
            format!("the replica of {name} has not got its state from the backup")
        }
        Some(_) => format!("the replica of {name} is new or out of date, and has no vote"),
        None if !nodes.up.contains_key(&node) => format!("{name} does not answer"),
        None => format!("{name} has no replica of this group"),
    };
    let failure = refused(survivors.group, reason);
    Err(failure.remedy("leave out --keep, and each group keeps its newest log"))
}

/// Returns the error that refuses the recovery of `group` for `reason`. It refers the operator to
/// `margay recover plan`.
pub fn refused(group: GroupId, reason: impl Into<String>) -> Failure {
    Failure::new(Code::Refused)
        .with("group", group)
        .with("reason", reason.into())
        .remedy(format!(
            "margay recover plan {group}   shows what can be done"
        ))
}

/// Returns the command-line flag that declares `nodes` lost, with a leading space: `" --lost 2,3"`. Returns an empty
/// string if `nodes` is empty.
pub fn lost_flag(nodes: &[NodeId]) -> String {
    let names: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
    match names.is_empty() {
        true => String::new(),
        false => format!(" --lost {}", names.join(",")),
    }
}
