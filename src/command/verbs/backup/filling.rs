//! Brings a new group from nothing to serving. It looks at the members before each step, so it can begin anywhere.

use super::nodes::Nodes;
use super::pace::{Pace, SHORT_PAUSE, Setback};
use super::source::Source;
use margay_client::operator::{Deadline, OperatorError, PAUSE};
use margay_engine::codes::{Code, Failure};
use margay_engine::limits::CHECKPOINT_CHUNK_BYTES;
use margay_types::{GroupId, NodeId};
use margay_wire::Refusal;
use margay_wire::admin::backup::{Blob, RestoreAction, RestoreStage, RestoreStep};
use std::time::Duration;
use xxhash_rust::xxh3::Xxh3;

/// How often the state of a group is sent in one step. Then the restore ends unfinished.
const ATTEMPTS_MAX: usize = 5;

/// Members that answer have this long to get a state from each other, beyond the time for its size.
const SPREADING_TIME: Duration = Duration::from_secs(60);

/// The lowest speed at which they are expected to do that, in bytes per second.
const SPREADING_RATE_MIN: u64 = 2 << 20;

/// How far a group is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reached {
    Nothing,
    /// A member has a part of the state.
    Begun,
    /// A member has all of it.
    Filled,
    /// A quorum has.
    Ready,
    Open,
}

impl Reached {
    fn of(stage: &RestoreStage) -> Self {
        match stage {
            RestoreStage::WantsChunk(_) | RestoreStage::Reading | RestoreStage::WantsEntries => {
                Self::Begun
            }
            RestoreStage::Filled => Self::Filled,
            RestoreStage::Ready => Self::Ready,
            RestoreStage::Open => Self::Open,
            RestoreStage::Empty | RestoreStage::Failed(_) | _ => Self::Nothing,
        }
    }
}

/// What the members of a group have said.
struct Look {
    /// The one that is furthest.
    best: Option<(Reached, NodeId)>,
    /// What keeps the group from going on, if anything does.
    obstacle: Option<String>,
}

/// One new group, with its state in the backup.
pub(super) struct Filling<'a, 'b> {
    pub(super) nodes: &'a mut Nodes,
    pub(super) pace: &'a mut Pace<'b>,
    pub(super) group: GroupId,
    pub(super) source: &'a Source,
}

impl Filling<'_, '_> {
    /// How far the group is, as far as its members answer.
    pub(super) fn reached(&mut self) -> Reached {
        self.ask_members(&[])
            .best
            .map_or(Reached::Nothing, |(reached, _)| reached)
    }

    /// Does what is missing, and waits, until the group is this far.
    pub(super) fn reach(&mut self, goal: Reached) -> Result<(), Failure> {
        let (timeout, bytes) = (self.nodes.globals.timeout(), self.source.plain_bytes());
        let spreading_time =
            timeout + SPREADING_TIME + Duration::from_secs(bytes / SPREADING_RATE_MIN);
        let (mut hindered, mut spreading) =
            (Deadline::after(timeout), Deadline::after(spreading_time));
        let (mut tried, mut setback) = (Vec::new(), None);
        loop {
            let Look { best, obstacle } = self.ask_members(&tried);
            match best {
                Some((reached, _)) if reached >= goal => return Ok(()),
                // The next look tells whether it has worked.
                Some((Reached::Ready, leader)) => drop(self.ask(leader, RestoreAction::Open)),
                Some((Reached::Nothing | Reached::Begun, _)) if tried.len() == ATTEMPTS_MAX => {
                    return Err(self.unfinished(setback.or(obstacle)));
                }
                Some((Reached::Nothing | Reached::Begun, node)) => {
                    tried.push(node);
                    setback = match self.send(node) {
                        Ok(()) => None,
                        Err(Setback::Again(reason)) => Some(reason),
                        Err(Setback::Final(failure)) => return Err(failure),
                    };
                    (hindered, spreading) =
                        (Deadline::after(timeout), Deadline::after(spreading_time));
                    continue;
                }
                Some((Reached::Filled | Reached::Open, _)) | None => {}
            }
            if obstacle.is_none() {
                hindered = Deadline::after(timeout);
            } else {
                self.nodes.refresh();
            }
            if hindered.left().is_none() || spreading.left().is_none() {
                return Err(self.unfinished(obstacle));
            }
            self.pace.begin(
                format!("group {}: waiting until a quorum has its state", self.group),
                0,
            );
            self.pace.wait(if goal == Reached::Open {
                SHORT_PAUSE
            } else {
                PAUSE
            })?;
        }
    }

    /// Asks all members. Of those without the state, the best is one that was `tried` least often.
    fn ask_members(&mut self, tried: &[NodeId]) -> Look {
        let mut members = self.nodes.members(self.group);
        // The member that gets the state leads first, and sends it on. That work should be spread.
        let (count, group) = (members.len(), self.group.number() as usize);
        members.rotate_left(group % count.max(1));
        let (mut stages, mut failed, mut silent) = (Vec::new(), None, None);
        for node in members {
            match self.ask(node, RestoreAction::Look) {
                Ok(stage) => {
                    if let RestoreStage::Failed(reason) = &stage {
                        failed = Some(format!("node {node} cannot run its state: {reason}"));
                    }
                    stages.push((Reached::of(&stage), node));
                }
                Err(error) => silent = Some(error.to_string()),
            }
        }
        let too_few = (stages.len() <= count / 2).then(|| {
            let why = silent.as_deref().unwrap_or("the keyspace was deleted");
            format!("{} of its {count} members answer: {why}", stages.len())
        });
        let rank = |(reached, node): &(Reached, NodeId)| {
            let tries = tried.iter().filter(|it| *it == node).count();
            (
                (*reached).max(Reached::Begun),
                std::cmp::Reverse(tries),
                *reached,
            )
        };
        Look {
            best: stages.into_iter().max_by_key(rank),
            obstacle: too_few.or(failed),
        }
    }

    /// Sends a member what it lacks.
    fn send(&mut self, node: NodeId) -> Result<(), Setback> {
        let (source, outline) = (self.source, &self.source.outline);
        let (group, bytes) = (self.group, source.state_bytes());
        let chunks =
            u32::try_from(bytes.div_ceil(CHECKPOINT_CHUNK_BYTES as u64)).unwrap_or(u32::MAX);
        self.pace.begin(
            format!("group {group} to node {node}"),
            source.plain_bytes(),
        );
        let begin = RestoreAction::Begin {
            index: outline.index,
            term: outline.term,
            chunks,
            bytes,
        };
        let (mut stage, mut number) = (self.step(node, begin)?, 0);
        let mut hash = Xxh3::new();
        source.read_state(group, &mut |chunk| {
            hash.update(&chunk);
            let bytes = chunk.len();
            if stage == RestoreStage::WantsChunk(number) {
                stage = self.step(node, RestoreAction::Chunk(number, Blob::new(chunk)))?;
                self.pace.transfer(bytes)?;
            } else {
                self.pace.count(bytes)?;
            }
            number += 1;
            Ok(())
        })?;
        source.read_entries(group, &mut |records| {
            while stage == RestoreStage::Reading {
                self.pace.wait(SHORT_PAUSE)?;
                stage = self.step(node, RestoreAction::Look)?;
            }
            let bytes = records.len();
            stage = self.step(node, RestoreAction::Entries(Blob::new(records)))?;
            Ok(self.pace.transfer(bytes)?)
        })?;
        self.step(node, RestoreAction::End(hash.digest128()))
            .map(drop)
    }

    /// One request, repeated while the member is busy. It is a setback if the member takes no more before the end.
    fn step(&mut self, node: NodeId, action: RestoreAction) -> Result<RestoreStage, Setback> {
        let deadline = self.nodes.globals.deadline();
        let step = RestoreStep::new(self.group, self.source.hash, action);
        let is_end = matches!(step.action, RestoreAction::End(_));
        loop {
            let reason = match self.nodes.ask(node, &step) {
                Ok(RestoreStage::Empty) if is_end => {
                    format!(
                        "node {node} has dropped what it had got: it may have had other bytes than the backup"
                    )
                }
                Ok(stage) if Reached::of(&stage) == Reached::Begun || is_end => {
                    return Ok(stage);
                }
                Ok(RestoreStage::Failed(reason)) => {
                    format!("node {node} cannot run its state: {reason}")
                }
                Ok(_) => format!("node {node} has dropped what it had got"),
                Err(error)
                    if error.refusal().is_some_and(Refusal::is_transient)
                        && deadline.left().is_some() =>
                {
                    self.pace.wait(SHORT_PAUSE)?;
                    continue;
                }
                Err(error) => error.to_string(),
            };
            return Err(Setback::Again(reason));
        }
    }

    fn ask(&mut self, node: NodeId, action: RestoreAction) -> Result<RestoreStage, OperatorError> {
        self.nodes.ask(
            node,
            &RestoreStep::new(self.group, self.source.hash, action),
        )
    }

    fn unfinished(&self, reason: Option<String>) -> Failure {
        let reason = reason.unwrap_or_else(|| {
            "no quorum has got its state in time: see `margay health`".to_owned()
        });
        Failure::new(Code::RestoreUnfinished)
            .with("group", self.group)
            .with("reason", reason)
    }
}
