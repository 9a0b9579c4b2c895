//! What an operator sees of groups that cannot go on by themselves.

use super::nodes::Nodes;
use super::scene::{Replica, Scene};
use crate::codes::{Code, Failure};
use crate::command::terminal::table;
use margay_client::operator::Deadline;
use margay_types::GroupId;
use serde::Serialize;

/// The groups that cannot go on by themselves, for programs.
#[derive(Debug, Serialize)]
pub(super) struct Summary {
    schema: u32,
    groups: Vec<Report>,
}

/// The plan, for programs.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    schema: u32,
    group: u32,
    /// Does the group need an operator's decision?
    is_stuck: bool,
    replicas: Vec<Replica>,
    /// The nodes with a vote that do not answer.
    silent: Vec<u16>,
    /// The node with the most complete log.
    best: Option<u16>,
    /// The number of voters that are well, and of those that are needed.
    well: usize,
    needed: usize,
    advice: String,
}

impl Summary {
    pub(super) fn new(scenes: &[Scene]) -> Self {
        Self {
            schema: 1,
            groups: scenes.iter().map(Report::new).collect(),
        }
    }

    /// One line for each group.
    pub(super) fn text(&self) -> String {
        if self.groups.is_empty() {
            return "no group needs to be recovered".to_owned();
        }
        let header = ["GROUP", "WELL", "NEEDED", "NEWEST LOG", "SILENT"];
        let rows = self.groups.iter().map(|report| {
            vec![
                report.group.to_string(),
                report.well.to_string(),
                report.needed.to_string(),
                report
                    .best
                    .map_or_else(|| "-".to_owned(), |node| nodes_named(&[node])),
                nodes_named(&report.silent),
            ]
        });
        format!(
            "{}\n\nmargay recover plan GROUP   shows what can be done about one of them",
            table(&header, rows)
        )
    }
}

impl Report {
    /// The replicas, and what can be done.
    pub(super) fn text(&self) -> String {
        let header = [
            "NODE",
            "REPLICA",
            "STATE",
            "LAST ENTRY",
            "COMMITTED",
            "WHAT IS WRONG",
        ];
        let rows = self.replicas.iter().map(|replica| {
            let Replica {
                last, last_term, ..
            } = replica;
            vec![
                replica.node.to_string(),
                replica
                    .replica
                    .map_or_else(|| "-".to_owned(), |it| it.to_string()),
                replica.state.name().to_owned(),
                format!("{last} of term {last_term}"),
                replica.committed.to_string(),
                replica.reason.clone().unwrap_or_default(),
            ]
        });
        let silent = self.silent.iter().map(|node| {
            let dash = || "-".to_owned();
            vec![
                node.to_string(),
                dash(),
                "silent".to_owned(),
                dash(),
                dash(),
                String::new(),
            ]
        });
        format!("{}\n\n{}", table(&header, rows.chain(silent)), self.advice)
    }

    pub(super) fn new(scene: &Scene) -> Self {
        Self {
            schema: 1,
            group: scene.group.number(),
            is_stuck: scene.is_stuck(),
            silent: scene.silent(),
            best: scene.best().map(|replica| replica.node),
            well: scene.well(),
            needed: scene.needed(),
            advice: advice(scene),
            replicas: scene.replicas.clone(),
        }
    }
}

/// All groups that need an operator's decision.
pub(super) fn stuck(nodes: &Nodes, deadline: Deadline) -> Result<Vec<Scene>, Failure> {
    let mut stuck = Vec::new();
    for group in nodes.groups(deadline)? {
        let scene = Scene::of(group, nodes, deadline)?;
        if scene.is_stuck() {
            stuck.push(scene);
        }
    }
    Ok(stuck)
}

fn advice(scene: &Scene) -> String {
    let group = scene.group;
    if let Some(leader) = scene.leader() {
        return format!("node {leader} leads the group: there is nothing to recover");
    }
    let (well, needed) = (scene.well(), scene.needed());
    if !scene.is_stuck() {
        return format!(
            "{well} of its replicas are well, and {needed} are enough: they elect a leader by themselves"
        );
    }
    if scene.replicas.is_empty() {
        return "no node that answers has a replica of it: start the other nodes".to_owned();
    }
    let Some(best) = scene.best() else {
        return "none of the nodes that answer is known to have a vote: start another node"
            .to_owned();
    };
    let silent = scene.silent();
    let mut first = String::new();
    if scene.has_damaged() {
        first +=
            "Damaged replicas repair each other within seconds, if they can: look again first.\n";
    }
    if !silent.is_empty() {
        let silent = nodes_named(&silent);
        first +=
            &format!("First try to bring {silent} back, with the data: then nothing is lost.\n");
    }
    if group == GroupId::SYSTEM {
        first +=
            "The cluster then forgets what was created or deleted after the end of that log.\n";
    }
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
        "{are_needed}, and {is_well} well. {first}The group can continue with the log of one node, and loses what only \
         others have:\n  margay recover apply {group} --keep {}{}",
        best.node,
        lost_option(&silent)
    )
}

/// Gives up these nodes.
pub(super) fn lost_option(nodes: &[u16]) -> String {
    let names: Vec<String> = nodes.iter().map(u16::to_string).collect();
    match names.is_empty() {
        true => String::new(),
        false => format!(" --lost {}", names.join(",")),
    }
}

/// `node 3`, `nodes 2 and 3`.
pub(super) fn nodes_named(numbers: &[u16]) -> String {
    let names: Vec<String> = numbers.iter().map(u16::to_string).collect();
    match names.as_slice() {
        [] => "-".to_owned(),
        [only] => format!("node {only}"),
        _ => format!("nodes {}", names.join(" and ")),
    }
}

/// Why nothing was changed.
pub(super) fn refused(scene: &Scene, reason: impl Into<String>) -> Failure {
    let group = scene.group;
    Failure::new(Code::Refused)
        .with("group", group)
        .with("reason", reason.into())
        .remedy(format!(
            "margay recover plan {group}   shows what can be done"
        ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::verbs::recover::scene::State;

    fn replica(node: u16, state: State, last: u64) -> Replica {
        Replica {
            node,
            address: format!("n{node}:7400"),
            replica: Some(node),
            state,
            last,
            last_term: 2,
            committed: last,
            leads: false,
            reason: None,
        }
    }

    fn scene(replicas: Vec<Replica>) -> Scene {
        Scene {
            group: GroupId::new(7),
            replicas,
            voters: vec![(1, 1), (2, 2), (3, 3)],
            outgoing: Vec::new(),
            greatest: 3,
        }
    }

    #[test]
    fn the_plan_names_the_longest_log_and_who_is_silent() {
        let scene = scene(vec![
            replica(1, State::Forgot, 90),
            replica(2, State::Whole, 120),
        ]);
        let report = Report::new(&scene);
        assert!(report.is_stuck);
        assert_eq!((report.best, report.silent.as_slice()), (Some(2), &[3][..]));
        let advice = report.advice;
        assert!(
            advice.contains("recover apply 7 --keep 2 --lost 3"),
            "{advice}"
        );
    }

    /// An old copy of a disk was put back, and went on in a later term.
    #[test]
    fn a_log_without_committed_entries_is_not_the_best() {
        let newer = Replica {
            last_term: 3,
            ..replica(1, State::Forgot, 90)
        };
        let mut scene = scene(vec![newer, replica(2, State::Whole, 120)]);
        assert_eq!(scene.best().map(|it| it.node), Some(2));
        scene.replicas[1].committed = 80;
        assert_eq!(scene.best().map(|it| it.node), Some(1));
    }

    /// Replica 4 was about to take the place of replica 3, which has ended, when node 2 was lost.
    #[test]
    fn a_group_is_stuck_if_its_outgoing_voters_have_no_majority() {
        let new = Replica {
            replica: Some(4),
            ..replica(3, State::Whole, 9)
        };
        let mut scene = scene(vec![replica(1, State::Whole, 9), new]);
        scene.outgoing = std::mem::replace(&mut scene.voters, vec![(1, 1), (2, 2), (4, 3)]);
        assert!(scene.is_stuck());
        scene.replicas.push(replica(2, State::Whole, 9));
        assert!(!scene.is_stuck());
    }

    #[test]
    fn a_group_without_any_replica_left_is_stuck() {
        let mut scene = scene(Vec::new());
        scene.voters.clear();
        let summary = Summary::new(&[scene]);
        assert!(summary.groups[0].is_stuck);
        assert!(summary.text().contains("7"), "{}", summary.text());
    }

    #[test]
    fn a_group_that_can_elect_or_has_a_leader_needs_no_recovery() {
        let mut replicas = vec![replica(1, State::Whole, 9), replica(3, State::Whole, 9)];
        assert!(!Report::new(&scene(replicas.clone())).is_stuck);
        replicas[0].leads = true;
        let advice = Report::new(&scene(replicas)).advice;
        assert!(advice.contains("node 1 leads"), "{advice}");
    }
}
