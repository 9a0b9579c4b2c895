//! `margay recover apply`: lets groups continue with the log of one node.

use super::nodes::Nodes;
use super::report::{Summary, lost_option, nodes_named, refused, stuck};
use super::scene::{Replica, Scene};
use crate::codes::{Code, Exit, Failure};
use crate::command::terminal::{Console, Globals, Outcome, counted};
use clap::Args;
use margay_client::operator::{Deadline, OperatorError, ask};
use margay_types::{GroupId, Index, ReplicaNumber, Term};
use margay_wire::admin::{LogEnd, RecoverStep, ReplicaRecover, ReplicaRecovered};
use margay_wire::refusal::Refusal;
use serde::Serialize;
use std::time::Duration;

/// The pause between two questions to a replica that is being read.
const LOOK: Duration = Duration::from_millis(100);

/// Continue groups with the log of one node; what only the others have is lost
#[derive(Args, Debug)]
pub(super) struct Apply {
    /// Numbers of the groups: see `margay recover plan`
    #[arg(value_name = "GROUP", required_unless_present = "all")]
    groups: Vec<u32>,

    /// All groups that cannot go on by themselves
    #[arg(long, conflicts_with = "groups")]
    all: bool,

    /// The node whose replica is kept: see `margay recover plan`
    #[arg(long, value_name = "N")]
    keep: u16,

    /// Give up this silent node: it must never start with its data again; may be repeated
    #[arg(long, value_name = "N", value_delimiter = ',')]
    lost: Vec<u16>,

    /// Do it; without this, only show the groups
    #[arg(short, long)]
    yes: bool,
}

/// The result, for programs.
#[derive(Debug, Serialize)]
struct Recovered {
    schema: u32,
    kept: u16,
    groups: Vec<Kept>,
    /// Nodes that were given up.
    #[serde(skip)]
    lost: Vec<u16>,
}

/// A group that continues.
#[derive(Debug, Serialize)]
struct Kept {
    group: u32,
    /// The last entry that was kept.
    last: u64,
}

impl Recovered {
    fn text(&self) -> String {
        let node = self.kept;
        let each = self.groups.iter().map(|Kept { group, last }| {
            format!("group {group} continues with node {node}, up to entry {last}\n")
        });
        let each: String = each.collect();
        let lost = self.lost.iter().map(|lost| {
            format!("\nPut a blank node in the place of node {lost}:\n  margay node replace {lost} ADDRESS")
        });
        let lost: String = lost.collect();
        format!("{each}The nodes that answer get new replicas:\n  margay health --wait{lost}")
    }
}

impl Apply {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let nodes = Nodes::of(globals)?;
        let deadline = || Deadline::after(globals.timeout());
        let scenes = match self.all {
            true => {
                let (lost, stuck): (Vec<_>, Vec<_>) = stuck(&nodes, deadline())?
                    .into_iter()
                    .partition(|scene| scene.replicas.is_empty());
                for group in lost.iter().map(|scene| scene.group) {
                    console.note(&format!(
                        "group {group} is left out: no node that answers has a replica of it"
                    ));
                }
                stuck
            }
            false => {
                let groups = self.groups.iter().map(|group| GroupId::new(*group));
                let scenes = groups.map(|group| Scene::named(group, &nodes, deadline()));
                scenes.collect::<Result<_, _>>()?
            }
        };
        if scenes.is_empty() {
            console.result(&Summary::new(&scenes), Summary::text);
            return Ok(Exit::Done);
        }
        let chosen = scenes.iter().map(|scene| Ok((scene, self.check(scene)?)));
        let chosen = chosen.collect::<Result<Vec<_>, Failure>>()?;
        let groups = counted(chosen.len(), "group");
        if !self.yes {
            console.result(&Summary::new(&scenes), Summary::text);
            return Err(Failure::new(Code::Unconfirmed)
                .with(
                    "would keep",
                    format!("the log of node {} for {groups}", self.keep),
                )
                .with("then", "what only the other nodes have is lost for good")
                .remedy("repeat with --yes"));
        }
        let mut recovered = Recovered {
            schema: 1,
            kept: self.keep,
            groups: Vec::new(),
            lost: self.lost.clone(),
        };
        for (scene, kept) in chosen {
            self.recover(scene, kept, deadline())?;
            recovered.groups.push(Kept {
                group: scene.group.number(),
                last: kept.last,
            });
        }
        console.result(&recovered, Recovered::text);
        Ok(Exit::Done)
    }

    /// Lets all others stand aside, and the chosen one lead.
    fn recover(&self, scene: &Scene, kept: &Replica, deadline: Deadline) -> Result<(), Failure> {
        for other in scene
            .replicas
            .iter()
            .filter(|other| other.node != kept.node)
        {
            let kept = ReplicaNumber::new(kept.replica.unwrap_or_default());
            tell(scene, other, RecoverStep::StandAside { kept }, deadline)?;
        }
        let last = LogEnd {
            term: Term::new(kept.last_term),
            index: Index::new(kept.last),
        };
        let greatest = ReplicaNumber::new(scene.greatest);
        tell(
            scene,
            kept,
            RecoverStep::TakeOver { last, greatest },
            deadline,
        )
    }

    /// The replica to keep, if the operator may choose it.
    fn check<'a>(&self, scene: &'a Scene) -> Result<&'a Replica, Failure> {
        if let Some(leader) = scene.leader() {
            return Err(refused(
                scene,
                format!("node {leader} leads the group: it needs no recovery"),
            ));
        }
        if !scene.is_stuck() {
            return Err(refused(
                scene,
                "enough replicas are well: they elect a leader by themselves",
            ));
        }
        if scene.voters.is_empty() {
            let reason = "no node that answers knows which nodes have a vote: start another one";
            return Err(refused(scene, reason));
        }
        let kept = scene.at(self.keep).filter(|kept| scene.has_vote(kept));
        let Some(kept) = kept else {
            let node = self.keep;
            let reason = match scene.at(node) {
                Some(_) => format!("the replica of node {node} has no vote"),
                None if scene.silent().contains(&node) => format!("node {node} does not answer"),
                None => format!("node {node} has no replica of this group"),
            };
            let failure = refused(scene, reason);
            return Err(match self.all {
                true => failure
                    .remedy("name the groups one by one instead of --all, each with its node"),
                false => failure,
            });
        };
        if let Some(alive) = self.lost.iter().find(|node| scene.at(**node).is_some()) {
            return Err(refused(
                scene,
                format!("node {alive} is not lost: it answers"),
            ));
        }
        let silent = scene.silent();
        let unnamed: Vec<u16> = silent
            .into_iter()
            .filter(|node| !self.lost.contains(node))
            .collect();
        if !unnamed.is_empty() {
            let reason = format!(
                "{} may come back, and go on with the old log",
                nodes_named(&unnamed)
            );
            return Err(refused(scene, reason).remedy(format!(
                "if the data there is lost for good, add{}",
                lost_option(&unnamed)
            )));
        }
        Ok(kept)
    }
}

/// Tells a replica what to do, until it does it.
fn tell(
    scene: &Scene,
    replica: &Replica,
    step: RecoverStep,
    deadline: Deadline,
) -> Result<(), Failure> {
    let group = scene.group;
    let asked = ReplicaRecover { group, step };
    loop {
        let answer = match ask(&replica.address, &asked, deadline) {
            // For a while it believes in the last leader.
            Ok(ReplicaRecovered::Led) if deadline.pause(LOOK) => continue,
            Ok(answer) => answer,
            Err(error) if is_not_ready(&error) && deadline.pause(LOOK) => continue,
            Err(error) => return Err(unknown(scene, replica, &error)),
        };
        let node = replica.node;
        let reason = match answer {
            ReplicaRecovered::Done | ReplicaRecovered::NoReplica => return Ok(()),
            ReplicaRecovered::Led => "the group has a leader by now".to_owned(),
            ReplicaRecovered::Changed(_) | ReplicaRecovered::Found(_) => {
                format!("the log of node {node} has changed meanwhile")
            }
            ReplicaRecovered::TooDamaged => {
                format!("too much of the replica on node {node} is lost: keep another one")
            }
            ReplicaRecovered::NoVote => format!("the replica on node {node} has no vote"),
            ReplicaRecovered::RulesNeeded(rules) => {
                format!("this needs the rules of version {rules}")
            }
        };
        return Err(refused(scene, reason));
    }
}

/// Nobody knows whether the replica did what it was told. It may go on by itself.
fn unknown(scene: &Scene, replica: &Replica, error: &OperatorError) -> Failure {
    let reason = match is_not_ready(error) {
        true => "it is still being read, and goes on by itself".to_owned(),
        false => error.to_string(),
    };
    Failure::new(Code::OutcomeUnknown)
        .with("group", scene.group)
        .with("node", replica.node)
        .with("reason", reason)
        .remedy(
            "repeat the same command with a longer --timeout; start no other node until it succeeds",
        )
}

/// Is the replica being read?
fn is_not_ready(error: &OperatorError) -> bool {
    matches!(error.refusal(), Some(Refusal::NotReady { .. }))
}

#[cfg(test)]
mod tests {
    use super::super::scene::State;
    use super::*;

    fn apply(keep: u16, lost: &[u16]) -> Apply {
        Apply {
            groups: vec![7],
            all: false,
            keep,
            lost: lost.to_vec(),
            yes: true,
        }
    }

    fn scene() -> Scene {
        let replica = |node, state| Replica {
            node,
            address: String::new(),
            replica: Some(node),
            state,
            last: 9,
            last_term: 1,
            committed: 9,
            leads: false,
            reason: None,
        };
        Scene {
            group: GroupId::new(7),
            replicas: vec![replica(1, State::Whole), replica(2, State::Forgot)],
            voters: vec![(1, 1), (2, 2), (3, 3)],
            outgoing: Vec::new(),
            greatest: 3,
        }
    }

    /// It could come back together with another one, and go on with the old log.
    #[test]
    fn a_silent_node_must_be_given_up_by_name() {
        let scene = scene();
        let failure = apply(1, &[]).check(&scene).map(|it| it.node).unwrap_err();
        assert!(failure.to_string().contains("--lost 3"), "{failure}");
        let kept = apply(1, &[3]).check(&scene).map(|it| it.node);
        assert_eq!(kept.ok(), Some(1));
    }

    /// It may have only a part of the log.
    #[test]
    fn a_replica_without_a_vote_is_not_kept() {
        let mut scene = scene();
        scene.voters = vec![(1, 1), (3, 3), (4, 2)];
        let failure = apply(2, &[3]).check(&scene).map(|it| it.node).unwrap_err();
        assert!(failure.to_string().contains("no vote"), "{failure}");
        assert_eq!(scene.best().map(|it| it.node), Some(1));
        scene.voters.clear();
        let failure = apply(1, &[3]).check(&scene).map(|it| it.node).unwrap_err();
        assert!(failure.to_string().contains("start another"), "{failure}");
    }

    #[test]
    fn a_node_that_answers_is_not_lost_and_a_silent_one_is_not_kept() {
        let scene = scene();
        for (keep, lost, reason) in [
            (1, &[2, 3][..], "node 2 is not lost"),
            (3, &[3], "node 3 does not"),
        ] {
            let failure = apply(keep, lost)
                .check(&scene)
                .map(|it| it.node)
                .unwrap_err();
            assert!(failure.to_string().contains(reason), "{failure}");
        }
    }
}
