//! Saves one Raft group of a running cluster into a backup.
//!
//! The group's leader *pins* a checkpoint (a snapshot of the state): it retains the checkpoint until the backup has
//! fetched it. `GroupSaver` either requests that pin itself, or uses a pin that the module `consistent_cut` has
//! obtained for many groups at once. In both cases, it polls the pin with the action `Look` of the request `HoldStep`.
//!
//! The state is fetched in chunks, followed by the *kept entries*. These are log entries that the state machine keeps
//! as part of its state. Several chunks are requested at once, and a second thread compresses them, so that the node's
//! disk, the network and the compression overlap.

use super::manifest::SavedGroup;
use super::nodes::{NodeConnections, is_deleted};
use super::pacer::{AttemptError, Pacer, SHORT_PAUSE};
use super::target::{GroupFiles, Target};
use crate::cluster::endpoint_failure;
use crate::terminal::Globals;
use margay_client::operator::{Deadline, OperatorError, PAUSE, Question};
use margay_engine::codes::{Code, Failure};
use margay_engine::limits::BACKUP_CHUNKS_IN_FLIGHT_MAX;
use margay_engine::storage::record;
use margay_machine::CommandView;
use margay_types::{GroupId, Index, NodeId, OperationId};
use margay_wire::Refusal;
use margay_wire::admin::Keyspace;
use margay_wire::admin::backup::{
    BackupAction, BackupAnswer, BackupStep, Blob, HoldAction, HoldAnswer, HoldStage, HoldStep,
    PinnedState,
};
use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::panic::resume_unwind;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;
use xxhash_rust::xxh3::Xxh3;

/// The maximum number of attempts to save one group. The module `running` uses the same limit for its own retries.
pub(super) const ATTEMPTS_MAX: usize = 5;

/// The maximum number of checkpoints that a group may begin while the backup waits for a pin. A node that lacks space
/// begins one checkpoint after another without finishing any, so the backup would otherwise wait forever.
const CHECKPOINTS_MAX: usize = 5;

/// The maximum number of times that a request is repeated after its connection was lost. Repeating is worthwhile
/// because the pin may still exist on the node.
const RECONNECTS_MAX: usize = 3;

/// How long the backup waits for a checkpoint that makes no progress, unless `--timeout` is longer. It is generous
/// because the node may be encoding another group's checkpoint first.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The reason that is reported if a keyspace is deleted during the backup.
pub(super) const DELETED_REASON: &str = "it was deleted meanwhile";

/// Fails with `AttemptError::Retry` if `keyspace` has been deleted. Here that variant means "nothing to save".
pub(super) fn require_not_deleted(
    globals: &Globals,
    keyspace: &Keyspace,
) -> Result<(), AttemptError> {
    match is_deleted(globals, keyspace) {
        true => Err(AttemptError::Retry(DELETED_REASON.to_owned())),
        false => Ok(()),
    }
}

/// Tracks the leader's reports about the checkpoints that it is writing.
#[derive(Default)]
struct CheckpointProgress {
    /// The number of checkpoints that the leader was seen to begin.
    begun_count: usize,
    /// The bytes of the current checkpoint that have been written so far. `None` if the latest answer did not report a
    /// checkpoint in progress.
    written: Option<u64>,
}

impl CheckpointProgress {
    /// Records the byte count from the latest answer. A new checkpoint has begun if the count is lower than before, or
    /// if the previous answer had no count.
    ///
    /// If the count has changed, returns the time that the caller should wait from now on. That time is `timeout`,
    /// raised to at least `STALL_TIMEOUT` while a checkpoint is being written.
    fn record(&mut self, written: Option<u64>, timeout: Duration) -> Option<Duration> {
        let before = std::mem::replace(&mut self.written, written);
        let is_new = written.is_some_and(|now| before.is_none_or(|before| now < before));
        self.begun_count += usize::from(is_new);
        (written != before).then(|| written.map_or(timeout, |_| timeout.max(STALL_TIMEOUT)))
    }
}

/// A piece of a group, on its way from the receiving thread to the compressing thread.
enum Piece {
    Chunk(Blob),
    KeptEntries(Blob),
}

/// Compresses `pieces` into `files`. Returns the size and the hash of the state's chunks.
fn write_pieces(pieces: Receiver<Piece>, files: &mut GroupFiles) -> Result<(u64, u128), Failure> {
    let (mut state_bytes, mut hash) = (0, Xxh3::new());
    for piece in pieces {
        match piece {
            Piece::Chunk(chunk) => {
                state_bytes += chunk.bytes().len() as u64;
                hash.update(chunk.bytes());
                files.state.write(chunk.bytes())?;
            }
            Piece::KeptEntries(records) => files.kept.write(records.bytes())?,
        }
    }
    Ok((state_bytes, hash.digest128()))
}

/// Copies one group into the backup.
pub(super) struct GroupSaver<'a, 'b> {
    pub(super) nodes: &'a mut NodeConnections,
    pub(super) pacer: &'a mut Pacer<'b>,
    /// The group's keyspace. `None` for group 0, which holds the cluster's metadata.
    pub(super) keyspace: Option<&'a Keyspace>,
    pub(super) group: GroupId,
    /// The random id by which the node identifies the pin. For `save_pinned`, it is the cut's `attempt_id`. Each call
    /// of `pin` chooses a new id.
    pub(super) pin_id: u64,
}

impl GroupSaver<'_, '_> {
    /// Pins a new checkpoint of the group and saves it, independently of other groups.
    ///
    /// Failed copies are retried here. A returned [`AttemptError::Retry`] therefore means that there is nothing to
    /// save: the keyspace was deleted, or is itself still being restored.
    pub(super) fn save(&mut self, target: &Target) -> Result<SavedGroup, AttemptError> {
        let mut attempts = 0;
        loop {
            let (node, chunks, bytes) = self.pin()?;
            let files = self
                .wait_for_pinned_state(node)
                .and_then(|state| match state {
                    Some(state) => self.copy_checked(node, &state, target),
                    None => self
                        .copy(node, (chunks, bytes), target)
                        .map(|(files, _)| files),
                });
            self.release(node);
            attempts += 1;
            match files {
                Ok(files) => return Ok(target.end_group(files, self.pacer)?),
                Err(AttemptError::Fatal(failure)) => return Err(AttemptError::Fatal(failure)),
                Err(AttemptError::Retry(reason)) if attempts == ATTEMPTS_MAX => {
                    return Err(self.give_up(&reason));
                }
                Err(AttemptError::Retry(reason)) => self
                    .pacer
                    .note(&format!("group {} begins again: {reason}", self.group)),
            }
        }
    }

    /// Saves the checkpoint at `index`, which `node` has already pinned under this saver's pin id. Returns
    /// [`AttemptError::Retry`] with the reason if the pin is lost or the copy from the node fails.
    pub(super) fn save_pinned(
        &mut self,
        (node, index): (NodeId, Index),
        target: &Target,
    ) -> Result<SavedGroup, AttemptError> {
        self.pacer
            .begin_task(format!("{}: waiting for its checkpoint", self.title()), 0);
        let state = self
            .wait_for_pinned_state(node)?
            .filter(|it| it.index == index);
        let state = state
            .ok_or_else(|| AttemptError::Retry(format!("node {node} has another checkpoint")))?;
        let bytes = state.bytes.saturating_add(state.kept_bytes);
        let _staging_space = target.reserve_staging_space(bytes, self.pacer)?;
        let files = self.copy_checked(node, &state, target)?;
        self.release(node);
        Ok(target.end_group(files, self.pacer)?)
    }

    /// Releases the pin. Errors are ignored, because the pin also times out.
    pub(super) fn release(&self, node: NodeId) {
        let _ = self.ask(node, BackupAction::Release);
    }

    /// Waits until the pinned checkpoint can be read, and returns the node's description of it, including its size and
    /// hash. Returns `None` if the node's version is too old to provide a description.
    ///
    /// Only a checkpoint that `consistent_cut` has pinned can need the wait. After `pin`, the checkpoint is complete.
    fn wait_for_pinned_state(&mut self, node: NodeId) -> Result<Option<PinnedState>, AttemptError> {
        let poll = HoldStep::new(self.pin_id, HoldAction::Look, vec![self.group]);
        let timeout = self.nodes.globals.timeout().max(STALL_TIMEOUT);
        let (mut deadline, mut written) = (Deadline::after(timeout), None);
        while deadline.left().is_some() {
            let stage = match self.ask_with_retries(node, &poll)? {
                Ok(HoldAnswer::Stages(stages)) => stages.into_iter().next(),
                Ok(_) => None,
                Err(error) if error.refusal() == Some(&Refusal::BadRequest) => return Ok(None),
                Err(error) => return Err(AttemptError::Retry(error.to_string())),
            };
            match stage {
                Some(HoldStage::Pinned(state)) => return Ok(Some(*state)),
                Some(HoldStage::Writing { progress })
                    if written.replace(progress) != Some(progress) =>
                {
                    deadline = Deadline::after(timeout);
                }
                Some(HoldStage::Writing { .. }) => {}
                Some(HoldStage::Lost(reason)) => return Err(AttemptError::Retry(reason)),
                _ => {
                    return Err(AttemptError::Retry(format!(
                        "node {node} has the group no more"
                    )));
                }
            }
            self.pacer.wait(SHORT_PAUSE)?;
        }
        Err(AttemptError::Retry(format!(
            "the checkpoint of node {node} makes no progress"
        )))
    }

    /// Copies the pinned checkpoint, and verifies that the received state has the size and the hash that the node
    /// computed while encoding it.
    fn copy_checked(
        &mut self,
        node: NodeId,
        state: &PinnedState,
        target: &Target,
    ) -> Result<GroupFiles, AttemptError> {
        let bytes = state.bytes.saturating_add(state.kept_bytes);
        let (mut files, received) = self.copy(node, (state.chunks, bytes), target)?;
        if received != (state.bytes, state.hash) {
            return Err(AttemptError::Retry(format!(
                "the state that has arrived is not the one that node {node} has encoded"
            )));
        }
        (files.state_hash, files.history) = (Some(state.hash), Some(state.history.clone()));
        Ok(files)
    }

    /// Chooses a new id for the pin, finds the leader, and waits until the leader has pinned a checkpoint. Returns the
    /// leader's node, the checkpoint's number of chunks, and its size in bytes. [`AttemptError::Retry`] means that
    /// there is nothing to save, as in [`Self::save`].
    pub(super) fn pin(&mut self) -> Result<(NodeId, u32, u64), AttemptError> {
        self.pin_id = RandomState::new().hash_one(self.group);
        let title = self.title();
        self.pacer
            .begin_task(format!("{title}: waiting for a checkpoint"), 0);
        let timeout = self.nodes.globals.timeout();
        let (mut deadline, mut reason) = (Deadline::after(timeout), None);
        let mut members = self.nodes.members(self.group).into_iter().peekable();
        let (mut checkpoints, mut restoring_nodes) =
            (CheckpointProgress::default(), BTreeSet::new());
        while deadline.left().is_some() {
            let Some(node) = members.peek().copied() else {
                self.pacer.wait(PAUSE)?;
                self.nodes.refresh();
                members = self.nodes.members(self.group).into_iter().peekable();
                restoring_nodes.clear();
                if members.peek().is_none() {
                    self.require_not_deleted()?;
                }
                continue;
            };
            let answer = self.ask(node, BackupAction::Pin);
            let written = if let Ok(BackupAnswer::Writing { bytes }) = &answer {
                Some(*bytes)
            } else {
                None
            };
            deadline = checkpoints
                .record(written, timeout)
                .map_or(deadline, Deadline::after);
            match answer {
                _ if checkpoints.begun_count > CHECKPOINTS_MAX => {
                    return Err(self.give_up(&format!("node {node} cannot finish a checkpoint")));
                }
                Ok(BackupAnswer::Pinned { chunks, bytes }) => return Ok((node, chunks, bytes)),
                Ok(BackupAnswer::Writing { .. }) => {
                    reason = Some(format!("the checkpoint of node {node} makes no progress"));
                }
                Ok(BackupAnswer::Ended(why)) if why == BackupAnswer::SHORT_OF_SPACE => {
                    return Err(self.give_up(&format!("node {node} is {why} for a checkpoint")));
                }
                Err(error) if error.refusal() == Some(&Refusal::DENIED) => {
                    return Err(AttemptError::Fatal(
                        endpoint_failure(error).remedy("a backup needs the role backup on '*'"),
                    ));
                }
                // The group counts as being restored only if a majority says so. A single member without a state may
                // just be lagging.
                Ok(BackupAnswer::Ended(why)) if why == BackupAnswer::BEING_RESTORED => {
                    restoring_nodes.insert(node);
                    if 2 * restoring_nodes.len() > self.nodes.members(self.group).len() {
                        return Err(AttemptError::Retry(why));
                    }
                    members.next();
                }
                Err(error) if matches!(error.refusal(), Some(Refusal::NotReady { .. })) => {
                    reason = Some(format!(
                        "its leader, node {node}, has taken no checkpoint in time"
                    ));
                }
                Err(error) if matches!(error.refusal(), Some(Refusal::NotLeader { .. })) => {
                    _ = members.next()
                }
                other => {
                    reason = Some(unexpected_answer_text(other));
                    members.next();
                }
            }
            self.pacer.wait(SHORT_PAUSE)?;
        }
        Err(self.give_up(reason.as_deref().unwrap_or("it has no leader")))
    }

    /// Fetches the chunks of the state and then the kept entries, and writes them to the group's files. Returns the
    /// files, and the size and the hash of the received state.
    fn copy(
        &mut self,
        node: NodeId,
        (chunks, bytes): (u32, u64),
        target: &Target,
    ) -> Result<(GroupFiles, (u64, u128)), AttemptError> {
        self.pacer.begin_task(self.title(), bytes);
        let mut files = target.begin_group(self.group)?;
        let (sender, pieces) = sync_channel(BACKUP_CHUNKS_IN_FLIGHT_MAX);
        let (fetched, written) = thread::scope(|scope| {
            let compressor = scope.spawn(|| write_pieces(pieces, &mut files));
            let fetched = self.fetch_all(node, chunks, &sender);
            drop(sender);
            (fetched, compressor.join())
        });
        // A write error comes first, because it also makes the fetching fail.
        let received = written.unwrap_or_else(|panic| resume_unwind(panic))?;
        fetched.map(|()| (files, received))
    }

    /// Fetches the `chunks` chunks of the state and then the kept entries, and sends them to `compressor` in order.
    fn fetch_all(
        &mut self,
        node: NodeId,
        chunks: u32,
        compressor: &SyncSender<Piece>,
    ) -> Result<(), AttemptError> {
        let send = |piece| {
            let sent = compressor.send(piece);
            sent.map_err(|_| AttemptError::Retry("its files cannot be written".to_owned()))
        };
        let mut missing = 0..chunks;
        while !missing.is_empty() {
            for chunk in self.fetch_first_chunks(node, missing.clone())? {
                send(Piece::Chunk(chunk))?;
                missing.start += 1;
            }
        }
        let (mut operation, mut index) = (OperationId::new(0), Index::ZERO);
        loop {
            let piece = self.fetch_piece(node, BackupAction::Entries(operation, index))?;
            let Some(last) = record::records(piece.bytes()).last() else {
                return Ok(());
            };
            let last = last.ok().and_then(|it| {
                Some((
                    CommandView::decode(it.payload()).ok()?.operation,
                    it.index(),
                ))
            });
            (operation, index) =
                last.ok_or_else(|| AttemptError::Retry("a kept entry is damaged".to_owned()))?;
            send(Piece::KeptEntries(piece))?;
        }
    }

    /// Fetches one or more consecutive chunks from the start of `missing`.
    ///
    /// A node may refuse all but the first request of a batch, because it is busy or runs an older version. If the
    /// first request fails too, it is repeated alone, which also classifies the error.
    fn fetch_first_chunks(
        &mut self,
        node: NodeId,
        missing: Range<u32>,
    ) -> Result<Vec<Blob>, AttemptError> {
        let (first, numbers) = (
            missing.start,
            missing.take(self.pacer.chunks_in_flight_max()),
        );
        let steps: Vec<_> = numbers
            .map(|it| BackupStep::new(self.group, self.pin_id, BackupAction::Chunk(it)))
            .collect();
        let answers = self.within_fetch_limit(node, |saver| {
            Ok(saver.nodes.ask_batch(node, saver.group, &steps))
        })?;
        let mut chunks = Vec::new();
        for (position, answer) in answers.into_iter().flatten().enumerate() {
            match answer {
                Ok(BackupAnswer::Piece(chunk)) if position == chunks.len() => {
                    self.pacer.record_transfer(chunk.bytes().len())?;
                    chunks.push(chunk);
                }
                // A chunk after a gap is fetched again later.
                Ok(BackupAnswer::Piece(chunk)) => self.pacer.limit_rate(chunk.bytes().len())?,
                _ => {}
            }
        }
        if chunks.is_empty() {
            chunks.push(self.fetch_piece(node, BackupAction::Chunk(first))?);
        }
        Ok(chunks)
    }

    fn fetch_piece(&mut self, node: NodeId, action: BackupAction) -> Result<Blob, AttemptError> {
        let step = BackupStep::new(self.group, self.pin_id, action);
        match self.within_fetch_limit(node, |saver| saver.ask_with_retries(node, &step))? {
            Ok(BackupAnswer::Piece(piece)) => {
                self.pacer.record_transfer(piece.bytes().len())?;
                Ok(piece)
            }
            other => Err(AttemptError::Retry(unexpected_answer_text(other))),
        }
    }

    /// Waits until this worker may request pieces from `node`, and calls `fetch`. The time that `fetch` takes adjusts
    /// the node's limit (see the module `request_limit`).
    fn within_fetch_limit<T>(
        &mut self,
        node: NodeId,
        fetch: impl FnOnce(&mut Self) -> Result<Result<T, OperatorError>, Failure>,
    ) -> Result<Result<T, OperatorError>, Failure> {
        let limit = self.nodes.fetch_limit(node);
        let _permit = limit.acquire();
        // The command may have been interrupted during the wait.
        self.pacer.add_progress(0)?;
        let stopwatch = Deadline::after(Duration::ZERO);
        fetch(self).inspect(|answer| limit.adapt(answer, stopwatch.elapsed()))
    }

    /// Sends a request. Repeats it after a temporary refusal, until the timeout. If the node cannot be reached, repeats
    /// it up to `RECONNECTS_MAX` times.
    ///
    /// The inner result is the node's last answer. The outer error means that the command was interrupted.
    fn ask_with_retries<Q: Question>(
        &mut self,
        node: NodeId,
        question: &Q,
    ) -> Result<Result<Q::Answer, OperatorError>, Failure> {
        let (deadline, mut reconnects) = (self.nodes.globals.deadline(), 0);
        loop {
            match self.nodes.ask(node, self.group, question) {
                Err(OperatorError::NotReached { .. }) if reconnects < RECONNECTS_MAX => {
                    reconnects += 1
                }
                Err(error)
                    if error.refusal().is_some_and(Refusal::is_transient)
                        && deadline.left().is_some() => {}
                answer => return Ok(answer),
            }
            self.pacer.wait(SHORT_PAUSE)?;
        }
    }

    fn ask(&self, node: NodeId, action: BackupAction) -> Result<BackupAnswer, OperatorError> {
        let step = BackupStep::new(self.group, self.pin_id, action);
        self.nodes.ask(node, self.group, &step)
    }

    /// Returns the name of the group for progress messages.
    fn title(&self) -> String {
        let keyspace = self
            .keyspace
            .map_or("the list of keyspaces", |it| it.name.as_str());
        format!("{keyspace}, group {}", self.group)
    }

    fn require_not_deleted(&self) -> Result<(), AttemptError> {
        self.keyspace
            .map_or(Ok(()), |it| require_not_deleted(&self.nodes.globals, it))
    }

    /// Returns the error for a group that cannot be saved. The error is fatal for the backup, unless the group's
    /// keyspace has been deleted.
    fn give_up(&self, reason: &str) -> AttemptError {
        self.require_not_deleted()
            .err()
            .unwrap_or_else(|| AttemptError::Fatal(self.not_taken_failure(reason)))
    }

    /// Returns the error that tells the user why this group could not be saved, and what to try next.
    pub(super) fn not_taken_failure(&self, reason: &str) -> Failure {
        let mut failure = Failure::new(Code::BackupNotTaken)
            .remedy("margay health   shows what the group waits for; then repeat the command,");
        if let Some(keyspace) = self.keyspace {
            failure = failure
                .with("keyspace", &keyspace.name)
                .remedy("or name the other keyspaces with --keyspace,");
        }
        failure
            .with("group", self.group)
            .with("reason", reason)
            .remedy("or stop a node that has the group, and save its files with --data")
    }
}

/// Describes an error or an unexpected answer for the user.
fn unexpected_answer_text(answer: Result<BackupAnswer, OperatorError>) -> String {
    match answer {
        Ok(BackupAnswer::Ended(reason)) => reason,
        Ok(_) => "a node has answered another question".to_owned(),
        Err(error) => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_checkpoint_progress_extends_the_deadline() {
        let (mut checkpoints, timeout) = (CheckpointProgress::default(), Duration::from_secs(1));
        let answers = [
            None,
            Some(0),
            Some(0),
            Some(9),
            Some(9),
            Some(0),
            None,
            None,
        ];
        let long = Some(STALL_TIMEOUT);
        assert_eq!(
            answers.map(|it| checkpoints.record(it, timeout)),
            [None, long, None, long, None, long, Some(timeout), None]
        );
        assert_eq!(checkpoints.begun_count, 2);
    }
}
