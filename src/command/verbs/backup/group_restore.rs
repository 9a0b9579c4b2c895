//! Restores one newly created Raft group from a backup: sends its saved state to one member, waits until a quorum has
//! the state, and opens the group for clients.
//!
//! A restore can be interrupted and repeated. The members are therefore polled before each step, so that the work can
//! resume at any stage.

use super::nodes::NodeConnections;
use super::pacer::{AttemptError, Pacer, SHORT_PAUSE};
use super::source::Source;
use margay_client::operator::{Deadline, OperatorError, PAUSE};
use margay_engine::codes::{Code, Failure};
use margay_engine::limits::CHECKPOINT_CHUNK_BYTES;
use margay_types::{GroupId, NodeId};
use margay_wire::Refusal;
use margay_wire::admin::backup::{Blob, RestoreAction, RestoreStage, RestoreStep};
use std::sync::PoisonError;
use std::time::Duration;
use xxhash_rust::xxh3::Xxh3;

/// The maximum number of attempts to send a group's state within one call of `advance_to`. After that, the restore
/// fails as unfinished.
const ATTEMPTS_MAX: usize = 5;

/// The fixed part of the time that the members have to replicate a state among themselves. The full time is this
/// constant, plus `--timeout`, plus the time to transfer the states that were sent together at `REPLICATION_RATE_MIN`.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(60);

/// The lowest expected speed at which members replicate a state among themselves, in bytes per second.
const REPLICATION_RATE_MIN: u64 = 2 << 20;

/// The progress of a group's restore, in ascending order. It is a coarser form of the `RestoreStage` that a member
/// reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FillStage {
    Nothing,
    /// A member has received part of the state.
    Begun,
    /// A member needs no more data from the backup. It has the complete state, or will get it from its leader.
    Received,
    /// A quorum has the state, so the group can be opened.
    Ready,
    Open,
}

impl FillStage {
    fn of(stage: &RestoreStage) -> Self {
        match stage {
            RestoreStage::WantsChunk(_) | RestoreStage::Reading | RestoreStage::WantsEntries => {
                Self::Begun
            }
            RestoreStage::Filled => Self::Received,
            RestoreStage::Ready => Self::Ready,
            RestoreStage::Open => Self::Open,
            RestoreStage::Empty | RestoreStage::Failed(_) | _ => Self::Nothing,
        }
    }
}

/// Returns the number of bytes of the backup that `step` carries.
fn payload_bytes(step: &RestoreStep) -> usize {
    let (RestoreAction::Chunk(_, payload) | RestoreAction::Entries(payload)) = &step.action else {
        return 0;
    };
    payload.bytes().len()
}

/// The result of polling the members of a group.
struct MemberPoll {
    /// The member with which to continue, and its stage. `poll_members` chooses it. `None` if no member answered.
    chosen: Option<(FillStage, NodeId)>,
    /// The problem that prevents the restore from continuing, if there is any.
    obstacle: Option<String>,
}

/// The restore of one new group from its saved state.
pub(super) struct GroupRestore<'a, 'b> {
    pub(super) nodes: &'a mut NodeConnections,
    pub(super) pacer: &'a mut Pacer<'b>,
    pub(super) group: GroupId,
    pub(super) source: &'a Source,
}

impl GroupRestore<'_, '_> {
    /// Returns the stage of the most advanced member that answers.
    pub(super) fn poll_stage(&self) -> FillStage {
        self.poll_members(&[])
            .chosen
            .map_or(FillStage::Nothing, |(fill_stage, _)| fill_stage)
    }

    /// Asks the member on `node` to open the group, and does not wait until that is committed. The answer is ignored,
    /// because `advance_to` checks whether the group has opened, and asks again if necessary.
    pub(super) fn request_open(&self, node: NodeId) {
        let _ = self.ask(node, RestoreAction::Open);
    }

    /// Performs the missing steps, and waits until the group has reached the stage `goal`. Returns the node of a member
    /// that has reported that stage. If `likely_node` reports it at once, the other members are not polled.
    ///
    /// The wait has two deadlines, and each attempt to send the state resets both. `stall_deadline` expires if the
    /// polls keep finding an obstacle for `--timeout`. `replication_deadline` limits the wait even without an obstacle.
    /// It allows for `concurrent_bytes`, the estimated size of all states that the nodes replicate at the same time.
    pub(super) fn advance_to(
        &mut self,
        goal: FillStage,
        likely_node: Option<NodeId>,
        concurrent_bytes: u64,
    ) -> Result<NodeId, Failure> {
        self.pacer.add_progress(0)?;
        if let Some(node) = likely_node
            && let Ok(stage) = self.ask(node, RestoreAction::Look)
            && FillStage::of(&stage) >= goal
        {
            return Ok(node);
        }
        let timeout = self.nodes.globals.timeout();
        let replication_timeout = timeout
            + REPLICATION_TIMEOUT
            + Duration::from_secs(concurrent_bytes / REPLICATION_RATE_MIN);
        let (mut stall_deadline, mut replication_deadline) = (
            Deadline::after(timeout),
            Deadline::after(replication_timeout),
        );
        let (mut tried, mut retry_reason, mut pause) = (Vec::new(), None, SHORT_PAUSE);
        loop {
            let MemberPoll { chosen, obstacle } = self.poll_members(&tried);
            match chosen {
                Some((fill_stage, node)) if fill_stage >= goal => return Ok(node),
                Some((FillStage::Ready, leader)) => self.request_open(leader),
                Some((FillStage::Nothing | FillStage::Begun, _)) if tried.len() == ATTEMPTS_MAX => {
                    return Err(self.unfinished_failure(retry_reason.or(obstacle)));
                }
                Some((FillStage::Nothing | FillStage::Begun, node)) => {
                    tried.push(node);
                    retry_reason = match self.send_state(node) {
                        Ok(stage) if FillStage::of(&stage) >= goal => return Ok(node),
                        Ok(_) => None,
                        Err(AttemptError::Retry(reason)) => Some(reason),
                        Err(AttemptError::Fatal(failure)) => return Err(failure),
                    };
                    (stall_deadline, replication_deadline) = (
                        Deadline::after(timeout),
                        Deadline::after(replication_timeout),
                    );
                    continue;
                }
                Some((FillStage::Received | FillStage::Open, _)) | None => {}
            }
            if obstacle.is_none() {
                stall_deadline = Deadline::after(timeout);
            } else if pause == PAUSE {
                // Reading the map is costly. Do not do it for the short time that the members take to create the group.
                self.nodes.refresh();
            }
            if stall_deadline.left().is_none() || replication_deadline.left().is_none() {
                return Err(self.unfinished_failure(obstacle));
            }
            self.pacer.begin_task(
                format!("group {}: waiting until a quorum has its state", self.group),
                0,
            );
            self.pacer.wait(pause)?;
            pause = (2 * pause).min(PAUSE);
        }
    }

    /// Polls all members, and chooses the one with which to continue. If any member has reached `Received`, the most
    /// advanced member is chosen. Otherwise the member with the fewest attempts is chosen, and a partly received state
    /// breaks a tie.
    ///
    /// `tried` has one element for each attempt to send the state: the node to which it was sent.
    fn poll_members(&self, tried: &[NodeId]) -> MemberPoll {
        let mut members = self.nodes.members(self.group);
        // The member that receives the state becomes the first leader, and sends the state to the others. Rotate the
        // members by the group's id to spread that work over the nodes.
        let (count, group) = (members.len(), self.group.number() as usize);
        members.rotate_left(group % count.max(1));
        let (mut stages, mut state_error, mut request_error) = (Vec::new(), None, None);
        for node in members {
            match self.ask(node, RestoreAction::Look) {
                Ok(stage) => {
                    if let RestoreStage::Failed(reason) = &stage {
                        state_error = Some(format!("node {node} cannot run its state: {reason}"));
                    }
                    stages.push((FillStage::of(&stage), node));
                }
                Err(error) => request_error = Some(error.to_string()),
            }
        }
        let too_few = (stages.len() <= count / 2).then(|| {
            let why = request_error
                .as_deref()
                .unwrap_or("the keyspace was deleted");
            format!("{} of its {count} members answer: {why}", stages.len())
        });
        let rank = |(fill_stage, node): &(FillStage, NodeId)| {
            let tries = tried.iter().filter(|it| *it == node).count();
            (
                (*fill_stage).max(FillStage::Begun),
                std::cmp::Reverse(tries),
                *fill_stage,
            )
        };
        MemberPoll {
            chosen: stages.into_iter().max_by_key(rank),
            obstacle: too_few.or(state_error),
        }
    }

    /// Sends the state to the member on `node`, skipping the chunks that the member already has. Then sends the log
    /// entries that the state machine keeps as part of its state, and finally the hash of the chunks. Returns the
    /// member's last stage.
    fn send_state(&mut self, node: NodeId) -> Result<RestoreStage, AttemptError> {
        let (source, outline) = (self.source, &self.source.outline);
        let (group, bytes) = (self.group, source.state_bytes());
        let chunks =
            u32::try_from(bytes.div_ceil(CHECKPOINT_CHUNK_BYTES as u64)).unwrap_or(u32::MAX);
        self.pacer.begin_task(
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
        let (mut hash, mut batch) = (Xxh3::new(), Vec::new());
        source.read_state(group, &mut |chunk| {
            hash.update(&chunk);
            self.pacer.add_progress(chunk.len())?;
            if matches!(stage, RestoreStage::WantsChunk(wanted) if wanted <= number) {
                batch.push(self.request(RestoreAction::Chunk(number, Blob::new(chunk))));
            }
            number += 1;
            if batch.len() == self.pacer.chunks_in_flight_max() {
                self.send_chunks(node, &std::mem::take(&mut batch), &mut stage)?;
            }
            Ok(())
        })?;
        self.send_chunks(node, &batch, &mut stage)?;
        source.read_entries(group, &mut |records| {
            while stage == RestoreStage::Reading {
                self.pacer.wait(SHORT_PAUSE)?;
                stage = self.step(node, RestoreAction::Look)?;
            }
            self.pacer.add_progress(records.len())?;
            stage = self.step(node, RestoreAction::Entries(Blob::new(records)))?;
            Ok(())
        })?;
        self.step(node, RestoreAction::End(hash.digest128()))
    }

    /// Sends the consecutive chunks in `batch` in one round trip, and updates the member's `stage`.
    ///
    /// A member that refuses a chunk ignores the following ones. The chunks that it still lacks are then sent again one
    /// at a time, which also classifies any error.
    fn send_chunks(
        &mut self,
        node: NodeId,
        batch: &[RestoreStep],
        stage: &mut RestoreStage,
    ) -> Result<(), AttemptError> {
        if batch.len() > 1 {
            let answers = self.nodes.ask_batch(node, self.group, batch);
            let stages = answers.into_iter().flatten().flatten();
            if let Some(latest) = stages
                .rev()
                .find(|it| FillStage::of(it) == FillStage::Begun)
            {
                *stage = latest;
            }
            self.pacer
                .limit_rate(batch.iter().map(payload_bytes).sum())?;
        }
        for step in batch {
            if let RestoreAction::Chunk(number, _) = step.action
                && *stage == RestoreStage::WantsChunk(number)
            {
                *stage = self.send_step(node, step)?;
            }
        }
        Ok(())
    }

    fn request(&self, action: RestoreAction) -> RestoreStep {
        RestoreStep::new(self.group, self.source.hash, action)
    }

    fn step(&mut self, node: NodeId, action: RestoreAction) -> Result<RestoreStage, AttemptError> {
        self.send_step(node, &self.request(action))
    }

    /// Sends one step of a state transfer, and returns the member's new stage. Repeats the request after a temporary
    /// refusal, until the timeout. Returns `AttemptError::Retry` if the request fails, or if the member has dropped the
    /// data or stopped accepting it.
    fn send_step(
        &mut self,
        node: NodeId,
        step: &RestoreStep,
    ) -> Result<RestoreStage, AttemptError> {
        let mut deadline = self.nodes.globals.deadline();
        let is_end = matches!(step.action, RestoreAction::End(_));
        // A node refuses a chunk until its allowance for background I/O permits it. Each retry sends the chunk again,
        // so the pause grows. After `NotReady` for a step with data, the workers also take turns to retry with that
        // node. Otherwise they would flood the network, and some would time out while the others made progress. Other
        // temporary refusals, such as `NoSpace`, are retried without waiting for a turn.
        let (mut pause, retry_lock) = (SHORT_PAUSE, self.nodes.retry_lock(node));
        let mut turn = None;
        loop {
            let reason = match self.nodes.ask(node, self.group, step) {
                Ok(RestoreStage::Empty) if is_end => {
                    format!(
                        "node {node} has dropped what it had got: it may have had other bytes than the backup"
                    )
                }
                Ok(stage) if FillStage::of(&stage) == FillStage::Begun || is_end => {
                    drop(turn);
                    self.pacer.limit_rate(payload_bytes(step))?;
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
                    let is_throttled = payload_bytes(step) > 0
                        && matches!(error.refusal(), Some(Refusal::NotReady { .. }));
                    if is_throttled && turn.is_none() {
                        turn = Some(retry_lock.lock().unwrap_or_else(PoisonError::into_inner));
                        deadline = self.nodes.globals.deadline();
                    }
                    self.pacer.wait(pause)?;
                    pause = (pause * 3 / 2).min(20 * SHORT_PAUSE);
                    continue;
                }
                Err(error) => error.to_string(),
            };
            return Err(AttemptError::Retry(reason));
        }
    }

    /// Sends one request without retrying, and returns the member's stage. `RestoreAction::Look` only asks for the
    /// stage.
    fn ask(&self, node: NodeId, action: RestoreAction) -> Result<RestoreStage, OperatorError> {
        self.nodes.ask(node, self.group, &self.request(action))
    }

    fn unfinished_failure(&self, reason: Option<String>) -> Failure {
        let reason = reason.unwrap_or_else(|| {
            "no quorum has got its state in time: see `margay health`".to_owned()
        });
        Failure::new(Code::RestoreUnfinished)
            .with("group", self.group)
            .with("reason", reason)
    }
}
