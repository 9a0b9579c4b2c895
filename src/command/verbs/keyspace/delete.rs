//! `margay keyspace delete`: deletes a keyspace (a named set of Raft groups) with all its data. The command is safe to
//! repeat.
//!
//! The deletion is an entry of group 0, the metadata group. A group whose quorum misses that entry could go on serving
//! clients. So the command refuses unless most voters of each group are in contact with group 0, and it *seals* the
//! groups first: each commits an entry after which it serves nobody.
//!
//! Some groups cannot commit that entry, for example because their disks are full, or because they still wait for a
//! backup. For those, the command succeeds only once most voters have removed their replicas.

use super::holders::Holders;
use super::report::ReportKeyspace;
use super::sealing::seal;
use crate::cluster::{
    ClusterSnapshot, GroupOverview, attempts, endpoint_failure, in_parallel, node_label,
    node_names, retry,
};
use crate::terminal::{Console, Globals, Outcome, argument_value, counted, refused};
use clap::Args;
use margay_client::operator::{self, Deadline, PAUSE, ask};
use margay_engine::codes::{Code, Exit, Failure};
use margay_types::{GroupId, NodeId};
use margay_wire::admin::{
    GroupStatus, Keyspace, KeyspaceDelete, KeyspaceDeleted, MapNode, StatusRequest,
};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long to wait for most voters of each group to be in contact with group 0.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long to wait for the nodes to remove their replicas. Nodes that take longer are listed as pending in the output.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(2);

/// Delete a keyspace with everything in it; this cannot be undone
#[derive(Args, Debug)]
pub(super) struct Delete {
    /// Name of the keyspace
    #[arg(value_parser = argument_value::name)]
    name: String,

    /// Do it; without this, only show what would be lost
    #[arg(short, long)]
    yes: bool,

    /// Accept that most voters of a group are away, and may go on serving it
    #[arg(long)]
    without_quorum: bool,

    /// Accept that clients may still rely on their locks when the command ends
    #[arg(long)]
    no_wait: bool,
}

/// The JSON output, which describes the keyspace that was deleted, or would be deleted with `--yes`.
#[derive(Serialize)]
struct Report {
    /// Whether the keyspace existed. It can be false although this command has deleted the keyspace: if the answer is
    /// lost, the repeated request finds the keyspace gone.
    existed: bool,
    deleted: bool,
    /// Null if the keyspace did not exist.
    keyspace: Option<ReportKeyspace>,
    /// The approximate number of log entries that the keyspace's groups have written. Null if the keyspace did not
    /// exist, or if it has a group on which no node reported.
    entries: Option<u64>,
    /// The number of open client sessions. Null whenever `entries` is null.
    sessions: Option<u64>,
    /// The nodes that are not known to have removed their replicas. Empty unless `deleted` is true.
    pending_nodes: Vec<PendingNode>,
}

/// A node that may still have replicas of the deleted keyspace.
#[derive(Serialize)]
struct PendingNode {
    node: u16,
    address: String,
}

impl Delete {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let deadline = globals.deadline();
        let endpoints = globals.addresses();
        let list =
            operator::keyspace_list(&endpoints, globals.timeout()).map_err(endpoint_failure)?;
        let mut keyspaces = list.keyspaces.into_iter();
        let Some(keyspace) = keyspaces.find(|known| known.name == self.name) else {
            console.result(&Report::absent(), |_| self.absent_text());
            return Ok(Exit::Done);
        };
        // Group 0 may just be electing a leader, which its followers then learn a moment later.
        let snapshot = retry(
            deadline.share(2).at_most(CONTACT_TIMEOUT),
            PAUSE,
            || ClusterSnapshot::of(&endpoints, deadline.share(2)),
            |it| (it.as_ref()).is_ok_and(|it| self.require_contact(it, &keyspace).is_err()),
        )?;
        let contact = self.require_contact(&snapshot, &keyspace);
        let groups = groups_of(&snapshot, &keyspace);
        let mut report = Report::of(keyspace.clone(), &snapshot);
        if !self.yes {
            console.result(&report, text);
            let consequence = "only a backup can bring its data back";
            return Err(refused::without_yes(
                "would delete",
                &self.name,
                consequence,
            ));
        }
        contact?;
        let sealed = seal(&snapshot, &groups, deadline.share(2));
        let mut holders = match self.no_wait {
            true => Holders::default(),
            false => Holders::ask(globals, &snapshot, &keyspace.machine, &groups, deadline),
        };
        // Waiting here keeps the name taken. But a group that is not sealed renews its sessions until it is removed.
        if sealed.len() == groups.len() {
            holders.wait(console);
        }
        let deadline = globals.deadline();
        self.commit_deletion(globals, keyspace)?;
        report.deleted = true;
        let could_serve = |pending: &[PendingNode]| {
            let is_pending = |node: NodeId| pending.iter().any(|it| it.node == node.number());
            let mut unsealed = groups.iter().filter(|it| !sealed.contains(&it.group));
            !self.without_quorum && unsealed.any(|it| !has_quorum_without(it, is_pending))
        };
        let wait = |deadline| wait_for_removal(&snapshot, &groups, deadline);
        report.pending_nodes = wait(deadline.at_most(REMOVAL_TIMEOUT));
        if could_serve(&report.pending_nodes) {
            report.pending_nodes = wait(deadline);
        }
        holders.wait(console);
        console.result(&report, text);
        match could_serve(&report.pending_nodes) {
            true => Err(self.removal_unconfirmed()),
            false => Ok(Exit::Done),
        }
    }

    /// Commits the deletion in group 0.
    fn commit_deletion(&self, globals: &Globals, keyspace: Keyspace) -> Result<(), Failure> {
        let request = KeyspaceDelete {
            name: keyspace.name,
            created: keyspace.created,
        };
        match operator::keyspace_delete(&globals.addresses(), &request, globals.timeout())
            .map_err(endpoint_failure)?
        {
            // `Gone` means that an earlier attempt succeeded but its answer was lost, or that another operator has just
            // deleted the keyspace. In both cases the data that this command has listed is deleted.
            KeyspaceDeleted::Deleted(_) | KeyspaceDeleted::Gone => Ok(()),
            KeyspaceDeleted::RulesNeeded(rules) => {
                let reason =
                    format!("to delete it needs rules {rules}, but older ones are in force");
                let failure = refused::keyspace(&self.name).because(reason);
                Err(failure.remedy(
                    "margay upgrade finalize   puts them in force once all nodes run the new version",
                ))
            }
        }
    }

    /// Refuses unless most voters of each group are on nodes that answer and that know a leader of group 0. Those nodes
    /// learn of the deletion at once.
    fn require_contact(
        &self,
        snapshot: &ClusterSnapshot,
        keyspace: &Keyspace,
    ) -> Result<(), Failure> {
        if self.without_quorum {
            return Ok(());
        }
        let knows_leader = |it: &GroupStatus| it.group == GroupId::SYSTEM && it.leader.is_some();
        // The operator has given up a node that is no longer in the map.
        let is_away = |node: NodeId| {
            let status = snapshot.status(node);
            snapshot.map.node(node).is_some()
                && !status.is_some_and(|it| it.groups.iter().any(knows_leader))
        };
        let groups = groups_of(snapshot, keyspace);
        let Some(group) = groups.iter().find(|it| !has_quorum_without(it, is_away)) else {
            return Ok(());
        };
        let away = group.voters().map(|it| it.node).filter(|it| is_away(*it));
        Err(refused::keyspace(&self.name)
            .because(format!(
                "most voters of its group {} are out of reach, and could go on serving it",
                group.group
            ))
            .with("away", node_names(&snapshot.map, away))
            .remedy("bring these nodes back, and repeat the command")
            .remedy("if they are lost or stopped, add --without-quorum"))
    }

    fn removal_unconfirmed(&self) -> Failure {
        Failure::new(Code::BeingDeleted)
            .with("keyspace", &self.name)
            .with("reason", "it is deleted, but the nodes that have not removed their replicas may still serve it")
            .remedy("margay health --wait   must succeed before you use the name again")
    }

    fn absent_text(&self) -> String {
        format!("there is no keyspace {}: nothing was deleted", self.name)
    }
}

fn groups_of<'a>(snapshot: &'a ClusterSnapshot, keyspace: &Keyspace) -> Vec<GroupOverview<'a>> {
    let mut groups = GroupOverview::all(snapshot);
    groups.retain(|it| keyspace.groups.contains(&it.group));
    groups
}

/// Returns whether the voters of `group` on the nodes that are not `is_away` form a quorum.
fn has_quorum_without(group: &GroupOverview<'_>, is_away: impl Fn(NodeId) -> bool) -> bool {
    let away_count = group.voters().filter(|it| is_away(it.node)).count();
    away_count == 0 || group.voters().count() - away_count >= group.quorum()
}

/// Waits until the member nodes of `groups` have removed their replicas. Returns the nodes that have not done so by the
/// deadline, or that do not answer.
fn wait_for_removal(
    snapshot: &ClusterSnapshot,
    groups: &[GroupOverview<'_>],
    deadline: Deadline,
) -> Vec<PendingNode> {
    let members = groups.iter().flat_map(|it| &it.members);
    let members: BTreeSet<NodeId> = members.map(|it| it.node).collect();
    let groups: Vec<GroupId> = groups.iter().map(|it| it.group).collect();
    let members: Vec<&MapNode> = members
        .iter()
        .filter_map(|it| snapshot.map.node(*it))
        .collect();
    // The groups of a keyspace have consecutive numbers. So it is enough to ask each node for its first replica at or
    // after the lowest number, and to check whether that replica belongs to the keyspace.
    let request = StatusRequest {
        from_group: groups.iter().copied().min().unwrap_or(GroupId::SYSTEM),
        groups_max: 1,
    };
    let await_removal = |node: &&MapNode| {
        let is_up = snapshot.status(node.node).is_some();
        for () in attempts(deadline, PAUSE).take_while(|()| is_up) {
            let status = ask(snapshot.contact_address(node), &request, deadline);
            if status.is_ok_and(|it| !it.groups.iter().any(|it| groups.contains(&it.group))) {
                return None;
            }
        }
        Some(PendingNode {
            node: node.node.number(),
            address: node.address.clone(),
        })
    };
    let pending = in_parallel(&members, await_removal);
    pending.into_iter().flatten().collect()
}

impl Report {
    /// Returns the report for a keyspace that does not exist.
    const fn absent() -> Self {
        Self {
            existed: false,
            deleted: false,
            keyspace: None,
            entries: None,
            sessions: None,
            pending_nodes: Vec::new(),
        }
    }

    /// Returns the report for a keyspace that is not deleted yet. The numbers for each group come from the replica with
    /// the highest commit index.
    fn of(keyspace: Keyspace, snapshot: &ClusterSnapshot) -> Self {
        let statuses = snapshot.up().flat_map(|(_, status)| &status.groups);
        let mut newest_status: BTreeMap<GroupId, &GroupStatus> = BTreeMap::new();
        for status in statuses.filter(|status| keyspace.groups.contains(&status.group)) {
            let known = newest_status.entry(status.group).or_insert(status);
            if status.commit > known.commit {
                *known = status;
            }
        }
        let has_all_groups = newest_status.len() == keyspace.groups.len();
        let entries = newest_status.values().map(|status| status.commit.number());
        let sessions = newest_status
            .values()
            .map(|status| u64::from(status.sessions));
        Self {
            existed: true,
            deleted: false,
            entries: has_all_groups.then(|| entries.sum()),
            sessions: has_all_groups.then(|| sessions.sum()),
            keyspace: Some(keyspace.into()),
            pending_nodes: Vec::new(),
        }
    }
}

fn text(report: &Report) -> String {
    let Some(keyspace) = &report.keyspace else {
        return String::new();
    };
    let verb = match report.deleted {
        true => "deleted",
        false => "would be deleted with everything in it",
    };
    let mut text = format!(
        "keyspace {} {verb}: machine {}, {}",
        keyspace.name,
        keyspace.machine,
        counted(keyspace.groups.len(), "group"),
    );
    if let (Some(entries), Some(sessions)) = (report.entries, report.sessions) {
        let sessions = counted(
            usize::try_from(sessions).unwrap_or(usize::MAX),
            "open session",
        );
        text += &format!(", about {entries} log entries, {sessions}");
    }
    for pending in &report.pending_nodes {
        let node = node_label(NodeId::new(pending.node), &pending.address);
        text += &format!(
            "\n{node} has not removed its replicas yet: it will when it hears from the cluster"
        );
    }
    text
}
