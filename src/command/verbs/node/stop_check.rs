//! `margay node stop-check`: checks whether every Raft group stays available if the given nodes stop now. It is meant
//! for scripts that reboot hosts.
//!
//! The exit code is 0 if stopping is safe. It is 10 if stopping is unsafe, and the causes are printed:
//!
//! * A group with a voter on these nodes would lack a quorum of *ready* voters. A ready voter is up to date, and can
//!   store more entries.
//! * One of the nodes holds data that it might not be able to read back from disk after a restart. Either log entries
//!   that a state machine needs are lost, or the node is still rewriting damaged log segments.
//!
//! Under load, a voter nearly always lacks the newest entries. So the command takes up to two samples of the cluster's
//! state. A voter is up to date if, in the last sample, it has the entries that were committed in the first.
//!
//! Other nodes that are draining count as stopped, because they may have passed this check already and be about to
//! stop.
//!
//! Stopping the last working etcd proxy or JSON gateway loses no data, but cuts off its clients. The command only warns
//! about that.

use crate::cluster::services::{last_child_warning, last_serving_children};
use crate::cluster::{
    ClusterSnapshot, GroupOverview, MemberOverview, NamedNode, Outage, find_outages, logs_of,
    node_names,
};
use crate::terminal::{Console, Globals, Outcome, counted, table};
use clap::Args;
use margay_engine::codes::{Code, Exit};
use margay_types::{GroupId, Index, NodeId};
use margay_wire::admin::{LogsReport, NodeState, ReplicaRole, SpaceMark};
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;

/// The time between the two samples.
const SAMPLE_PAUSE: Duration = Duration::from_millis(500);

/// A voter is not ready if its leader has not heard from it for this many milliseconds, even if the voter's node
/// answers this command.
const SILENCE_MS_MAX: u64 = 1_000;

/// Say whether nodes can be stopped now (exit 0), or which groups would stop (exit 10)
#[derive(Args, Debug)]
pub(super) struct StopCheck {
    /// The nodes that would be down together: numbers or addresses, from `margay node list`
    #[arg(value_name = "NODE", required = true, value_delimiter = ',')]
    nodes: Vec<NamedNode>,
}

/// The JSON output.
#[derive(Debug, Serialize)]
struct Report {
    safe: bool,
    nodes: Vec<u16>,
    /// Other nodes that are draining, and count as stopped.
    draining: Vec<u16>,
    /// The groups that would lose their quorum.
    groups: Vec<QuorumLoss>,
    /// The groups whose state machine is running on one of the given nodes, but could not be rebuilt after a restart.
    /// Such a group has lost *kept entries*, which are log entries that are part of the machine's state.
    unrebuildable: Vec<u32>,
    /// The given nodes that are rewriting damaged or deleted log segments.
    rewriting: Vec<u16>,
    /// The services that the given nodes provide, and that no other node would still provide: `etcd` for the etcd
    /// proxy, and `gateway` for the JSON gateway.
    last_serving: Vec<String>,
}

/// A group that would lack a quorum.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct QuorumLoss {
    group: u32,
    keyspace: String,
    /// The size of the group's quorum.
    needed: usize,
    /// The nodes that keep running and count towards the quorum. Their voters are ready, and can reach a common leader.
    left: Vec<u16>,
    /// The other nodes with a voter, apart from those to be stopped. These voters do not count towards the quorum. For
    /// example, they are down, behind, draining, unable to store entries, or cut off from the nodes in `left`.
    lacking: Vec<u16>,
}

impl StopCheck {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let sample = || ClusterSnapshot::ask(globals);
        let first = sample()?;
        let nodes = self.nodes.iter().map(|it| it.resolve(&first.map));
        let nodes = nodes.map(|found| found.map(|it| it.node));
        let mut nodes: Vec<NodeId> = nodes.collect::<Result<_, _>>()?;
        nodes.sort_unstable();
        nodes.dedup();
        let commits = commit_indexes(&first);
        let up = first
            .up()
            .map(|(node, _)| (node.node, first.contact_address(node)));
        let logs = logs_of(up, globals.deadline());
        let mut groups = quorum_losses([&first, &first], &logs, &nodes, &commits);
        // Take a second sample in two cases:
        // * A group would lose its quorum, and has a voter that does not count. That voter may only be slightly behind.
        // * A node sent no `LogsReport`. A full log can look free for a moment.
        //   Without the report, which would reveal that, a second sample is another chance to notice the full log.
        if logs.len() < first.up().count() || groups.iter().any(|it| !it.lacking.is_empty()) {
            std::thread::sleep(SAMPLE_PAUSE);
            groups = quorum_losses([&first, &sample()?], &logs, &nodes, &commits);
        }
        let unrebuildable = unrebuildable(&first, &nodes);
        let rewriting = rewriting(&first, &nodes);
        let report = Report {
            safe: groups.is_empty() && unrebuildable.is_empty() && rewriting.is_empty(),
            nodes: numbers(&nodes),
            draining: numbers(&draining(&first, &nodes)),
            groups,
            unrebuildable,
            rewriting,
            last_serving: last_serving_children(&first, &nodes, &draining(&first, &nodes)),
        };
        for service in &report.last_serving {
            console.warn(&last_child_warning(service));
        }
        console.result(&report, |report| text(report, &first));
        Ok(match report.safe {
            true => Exit::Done,
            false => Exit::ConditionFalse,
        })
    }
}

fn commit_indexes(snapshot: &ClusterSnapshot) -> BTreeMap<GroupId, Index> {
    let groups = GroupOverview::all(snapshot).into_iter();
    groups.map(|it| (it.group, it.commit)).collect()
}

fn numbers(nodes: &[NodeId]) -> Vec<u16> {
    nodes.iter().map(|it| it.number()).collect()
}

/// Returns the draining nodes that are not among `nodes`.
fn draining(snapshot: &ClusterSnapshot, nodes: &[NodeId]) -> Vec<NodeId> {
    let rows = snapshot
        .member_rows()
        .filter(|it| it.state == NodeState::Draining);
    rows.map(|it| it.node)
        .filter(|it| !nodes.contains(it))
        .collect()
}

/// Returns the groups that would lack a quorum without `nodes`. `first` and `snapshot` are the first and the last
/// sample, and may be the same. `commits` has the commit indexes of the first sample.
fn quorum_losses(
    [first, snapshot]: [&ClusterSnapshot; 2],
    logs: &BTreeMap<NodeId, LogsReport>,
    nodes: &[NodeId],
    commits: &BTreeMap<GroupId, Index>,
) -> Vec<QuorumLoss> {
    let draining = draining(snapshot, nodes);
    let is_ready = |group: &GroupOverview<'_>, it: &MemberOverview<'_>| {
        let commit = commits.get(&group.group).copied().unwrap_or(group.commit);
        let log = logs.get(&it.node).zip(it.status);
        let was_full = log.is_some_and(|(log, replica)| log.lately_full.contains(&replica.shard));
        let can_store = !was_full && !cannot_store(first, it) && !cannot_store(snapshot, it);
        is_up_to_date(it, commit)
            && can_store
            && !has_problem(snapshot, it, Code::MemberBehind)
            && !draining.contains(&it.node)
    };
    let stopping = |it: Outage| QuorumLoss {
        group: it.group.number(),
        keyspace: it.keyspace,
        needed: it.quorum,
        left: numbers(&it.connected_ready),
        lacking: numbers(&it.unready),
    };
    let outages = find_outages(snapshot, &GroupOverview::all(snapshot), nodes, is_ready);
    outages.into_iter().map(stopping).collect()
}

/// Returns the groups that have lost kept entries, and whose state machine is still running on one of `nodes`.
///
/// It is enough that any member of the group reports the loss. The member on `nodes` may have a damaged copy of the
/// entry too, without having noticed yet.
fn unrebuildable(snapshot: &ClusterSnapshot, nodes: &[NodeId]) -> Vec<u32> {
    let runs_on_stopping_node = |it: &MemberOverview<'_>| {
        nodes.contains(&it.node) && it.status.is_some_and(|replica| replica.stopped.is_none())
    };
    let has_lost = |it: &MemberOverview<'_>| has_problem(snapshot, it, Code::KeptEntriesLost);
    let groups = GroupOverview::all(snapshot).into_iter();
    let groups = groups.filter(|it| {
        it.members.iter().any(has_lost) && it.members.iter().any(runs_on_stopping_node)
    });
    groups.map(|it| it.group.number()).collect()
}

/// Returns the nodes among `nodes` that are rewriting damaged or deleted log segments.
fn rewriting(snapshot: &ClusterSnapshot, nodes: &[NodeId]) -> Vec<u16> {
    let rewrites = |node: &&NodeId| {
        let mut reasons = snapshot
            .status(**node)
            .into_iter()
            .flat_map(|it| &it.health);
        reasons.any(|it| it.code == Code::DamageFound.number())
    };
    nodes
        .iter()
        .filter(rewrites)
        .map(|it| it.number())
        .collect()
}

/// Returns whether the member's node reports the health problem `code` for the member's replica. A replica whose state
/// machine is being rebuilt is reported as `MemberBehind`.
fn has_problem(snapshot: &ClusterSnapshot, member: &MemberOverview<'_>, code: Code) -> bool {
    let mut reasons = snapshot
        .status(member.node)
        .into_iter()
        .flat_map(|it| &it.health);
    member.status.is_some_and(|replica| {
        reasons.any(|it| (it.code, it.group) == (code.number(), Some(replica.group)))
    })
}

fn is_up_to_date(voter: &MemberOverview<'_>, commit: Index) -> bool {
    voter.status.is_some_and(|replica| {
        replica.role != ReplicaRole::Inactive
            && replica.durable >= commit
            && voter.match_index.is_none_or(|it| it >= commit)
            && voter
                .silent_ms
                .is_none_or(|silent_ms| silent_ms < SILENCE_MS_MAX)
    })
}

/// Returns whether a voter cannot be relied on to store more entries. That is the case if its log is nearly full, if
/// its disk hangs or is damaged, or if its node is stopping. Such a voter can still be up to date if its group is idle.
///
/// A log is nearly full once it reaches its soft limit. From then on, the leader does not rely on the voter for
/// commands.
///
/// A log on a full disk briefly has free space whenever it reuses a segment, so the caller checks both samples.
fn cannot_store(snapshot: &ClusterSnapshot, voter: &MemberOverview<'_>) -> bool {
    let (Some(status), Some(replica)) = (snapshot.status(voter.node), voter.status) else {
        return false;
    };
    let mut shards = status.shards.iter();
    let is_full = shards.any(|it| it.shard == replica.shard && it.space != SpaceMark::Free);
    let disk_codes = [Code::DiskHangs, Code::DamageFound].map(Code::number);
    let is_hindered = status.health.iter().any(|it| {
        it.code == Code::NodeStopping.number()
            || (disk_codes.contains(&it.code) && it.shard == Some(replica.shard))
    });
    is_full || is_hindered
}

fn text(report: &Report, snapshot: &ClusterSnapshot) -> String {
    let names = |nodes: &[u16]| match nodes {
        [] => "none".to_owned(),
        _ => node_names(&snapshot.map, nodes.iter().copied().map(NodeId::new)),
    };
    let nodes = names(&report.nodes);
    if report.safe {
        return format!("safe to stop: yes   every group keeps its quorum without {nodes}");
    }
    let unrebuildable_lines = report.unrebuildable.iter().map(|group| {
        format!(
            "safe to stop: no   group {group} has lost kept entries ({}): its machine could not be rebuilt",
            Code::KeptEntriesLost
        )
    });
    let mut lines: Vec<String> = unrebuildable_lines.collect();
    if !report.rewriting.is_empty() {
        let (nodes, code) = (names(&report.rewriting), Code::DamageFound);
        lines.push(format!(
            "safe to stop: no   lost segments are being written again ({code}) on {nodes}"
        ));
    }
    let rows = report.groups.iter().map(|it| {
        let (group, needed) = (it.group.to_string(), it.needed.to_string());
        let keyspace = it.keyspace.clone();
        vec![group, keyspace, needed, names(&it.left), names(&it.lacking)]
    });
    let header = [
        "GROUP",
        "KEYSPACE",
        "NEEDS",
        "LEFT",
        "DOWN, BEHIND, FULL OR CUT OFF",
    ];
    if !report.groups.is_empty() {
        lines.push(format!(
            "safe to stop: no   {} would have no quorum without {nodes}\n{}",
            counted(report.groups.len(), "group"),
            table(&header, rows)
        ));
        let is_lacking = |node: &u16| report.groups.iter().any(|it| it.lacking.contains(node));
        let draining: Vec<u16> = report.draining.iter().copied().filter(is_lacking).collect();
        if !draining.is_empty() {
            lines.push(format!(
                "draining, and so counted as stopped: {}",
                names(&draining)
            ));
        }
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::samples::{NodeAnswer, ONE, TWO, group, snapshot, up};
    use margay_types::{ReplicaNumber, ShardId};
    use margay_wire::admin::{
        Durability, HealthReason, IoSettings, MemberStatus, ShardStatus, Status,
    };

    /// The third voter, which is to stop.
    const THREE: NodeId = NodeId::new(3);

    static NO_LOGS: BTreeMap<NodeId, LogsReport> = BTreeMap::new();

    /// Builds a snapshot in which node 1 leads, and node 2 has this role and durable index.
    fn with(role: ReplicaRole, durable: u64) -> ClusterSnapshot {
        let mut leader = group(1, ReplicaRole::Leader, 9, 9);
        leader.members.push(MemberStatus {
            node: THREE,
            replica: ReplicaNumber::new(3),
            ..leader.members[0]
        });
        let follower = group(1, role, durable, durable);
        snapshot(&[1], up(ONE, vec![leader]), up(TWO, vec![follower]))
    }

    fn shard(number: u16, space: SpaceMark) -> ShardStatus {
        ShardStatus {
            shard: ShardId::new(number),
            replicas: 1,
            leads: 0,
            sessions: 0,
            connections: 0,
            hopped_requests: 0,
            requests: 0,
            turns: 0,
            space,
            durability: Durability::Memory,
            io: IoSettings {
                write_unit_bytes: 4_096,
                in_flight_writes_max: 1,
                registered_buffers: false,
                sync: String::new(),
                device: String::new(),
            },
        }
    }

    #[test]
    fn a_voter_counts_only_if_its_shard_can_store_entries() {
        let is_safe = |change: &dyn Fn(&mut Status)| {
            let mut snapshot = with(ReplicaRole::Follower, 9);
            let Some(NodeAnswer::Up(status)) = snapshot.answers.get_mut(&TWO) else {
                unreachable!("it is up")
            };
            change(status);
            let later = with(ReplicaRole::Follower, 9);
            quorum_losses(
                [&snapshot, &later],
                &NO_LOGS,
                &[THREE],
                &commit_indexes(&snapshot),
            )
            .is_empty()
        };
        for space in [SpaceMark::Soft, SpaceMark::Hard] {
            assert!(!is_safe(&|it| it.shards = vec![shard(0, space)]));
            let elsewhere = [shard(0, SpaceMark::Free), shard(1, space)];
            assert!(is_safe(&|it| it.shards = elsewhere.to_vec()));
        }
        for code in [Code::DiskHangs, Code::NodeStopping, Code::DamageFound] {
            let reason = HealthReason {
                code: code.number(),
                since_ms: 0,
                shard: Some(ShardId::FIRST),
                group: None,
                text: String::new(),
            };
            assert!(!is_safe(&|it| it.health = vec![reason.clone()]));
        }
    }

    #[test]
    fn a_voter_needs_the_entries_committed_in_the_first_sample() {
        let behind = with(ReplicaRole::Follower, 7);
        let found = quorum_losses([&behind; 2], &NO_LOGS, &[THREE], &commit_indexes(&behind));
        assert_eq!((&found[0].left, &found[0].lacking), (&vec![1], &vec![2]));
        let earlier = BTreeMap::from([(GroupId::new(1), Index::new(7))]);
        assert_eq!(
            quorum_losses([&behind; 2], &NO_LOGS, &[THREE], &earlier),
            []
        );
        let inactive = with(ReplicaRole::Inactive, 9);
        assert_eq!(
            quorum_losses([&inactive; 2], &NO_LOGS, &[THREE], &earlier).len(),
            1
        );
        assert_eq!(
            quorum_losses([&inactive; 2], &NO_LOGS, &[NodeId::new(4)], &earlier),
            []
        );
    }

    #[test]
    fn a_voter_that_has_less_than_its_leader_believes_does_not_count() {
        let mut snapshot = with(ReplicaRole::Follower, 5);
        let Some(NodeAnswer::Up(leader)) = snapshot.answers.get_mut(&ONE) else {
            unreachable!("it is up")
        };
        leader.groups[0].members[1].match_index = Some(Index::new(9));
        let found = quorum_losses(
            [&snapshot; 2],
            &NO_LOGS,
            &[THREE],
            &commit_indexes(&snapshot),
        );
        assert_eq!(found[0].lacking, [2]);
    }

    #[test]
    fn a_voter_whose_log_was_full_a_moment_ago_does_not_count_although_it_shows_free() {
        let snapshot = with(ReplicaRole::Follower, 9);
        for (shard, count) in [(0, 1), (1, 0)] {
            let mut log = LogsReport::default();
            log.lately_full.push(ShardId::new(shard));
            let logs = BTreeMap::from([(TWO, log)]);
            assert_eq!(
                quorum_losses([&snapshot; 2], &logs, &[THREE], &commit_indexes(&snapshot)).len(),
                count
            );
        }
    }

    fn snapshot_reporting(code: Code, stopped: Option<&str>) -> ClusterSnapshot {
        let mut snapshot = with(ReplicaRole::Follower, 9);
        let Some(NodeAnswer::Up(status)) = snapshot.answers.get_mut(&TWO) else {
            unreachable!("it is up")
        };
        status.groups[0].stopped = stopped.map(str::to_owned);
        status.health.push(HealthReason {
            code: code.number(),
            since_ms: 0,
            shard: Some(ShardId::FIRST),
            group: Some(GroupId::new(1)),
            text: String::new(),
        });
        snapshot
    }

    #[test]
    fn a_voter_that_is_being_rebuilt_does_not_count() {
        let snapshot = snapshot_reporting(Code::MemberBehind, None);
        let found = quorum_losses(
            [&snapshot; 2],
            &NO_LOGS,
            &[THREE],
            &commit_indexes(&snapshot),
        );
        assert_eq!(found[0].lacking, [2]);
    }

    #[test]
    fn a_group_being_restored_does_not_block_a_stop() {
        let mut snapshot = snapshot_reporting(Code::BeingRestored, None);
        snapshot.answers.insert(ONE, up(ONE, Vec::new()));
        assert_eq!(
            quorum_losses([&snapshot; 2], &NO_LOGS, &[TWO], &commit_indexes(&snapshot)),
            []
        );
    }

    #[test]
    fn a_node_that_rewrites_segments_must_not_stop() {
        assert_eq!(
            rewriting(&snapshot_reporting(Code::DamageFound, None), &[ONE, TWO]),
            [2]
        );
    }

    #[test]
    fn a_running_machine_that_lost_kept_entries_must_not_stop() {
        assert_eq!(
            unrebuildable(&snapshot_reporting(Code::KeptEntriesLost, None), &[TWO]),
            [1]
        );
        let stopped = snapshot_reporting(Code::KeptEntriesLost, Some("lost"));
        assert_eq!(unrebuildable(&stopped, &[ONE]), [1]);
        assert_eq!(unrebuildable(&stopped, &[TWO]), [0; 0]);
    }
}
