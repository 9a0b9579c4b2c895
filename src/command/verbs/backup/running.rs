//! Saves the groups of a running cluster, one after the other. Each leader pins a checkpoint, and sends it in pieces.

use super::manifest::{Keys, Manifest, SavedGroup, SavedKeyspace};
use super::nodes::{Nodes, is_deleted};
use super::pace::{Pace, SHORT_PAUSE, Setback};
use super::target::{GroupFiles, Target};
use crate::cluster::{Named, attempts, groups_being_restored, keyspaces, operator_failure};
use crate::terminal::Globals;
use margay_client::operator::{self, Deadline, OperatorError, PAUSE};
use margay_engine::codes::{Code, Failure};
use margay_engine::storage::record;
use margay_machine::CommandView;
use margay_types::{GroupId, Index, NodeId, OperationId};
use margay_wire::Refusal;
use margay_wire::admin::backup::{BackupAction, BackupAnswer, BackupStep, Blob};
use margay_wire::admin::{Keyspace, KeyspaceList, KeyspaceListRequest};
use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

/// How often a group is begun. Then the backup fails.
const ATTEMPTS_MAX: usize = 5;

/// How many checkpoints a group may begin before one is pinned. A node without space begins one after the other.
const CHECKPOINTS_MAX: usize = 5;

/// How long a checkpoint may stand still, at least. It may wait for the encoder, which another group has.
const STANDSTILL_TIME: Duration = Duration::from_secs(60);

const DELETED: &str = "it was deleted meanwhile";

/// Saves these keyspaces, or all.
pub(super) fn save(
    globals: &Globals,
    names: &[String],
    target: &Target,
    pace: &mut Pace<'_>,
) -> Result<Manifest, Failure> {
    let mut nodes = Nodes::find(globals)?;
    let mut manifest = Manifest::new(nodes.map.cluster);
    let mut chosen = confirmed_list(&mut nodes, pace)?.keyspaces;
    names
        .iter()
        .try_for_each(|name| keyspaces::named(&chosen, name).map(drop))?;
    chosen.retain(|it| names.is_empty() || names.contains(&it.name));
    let (mut done, count) = (0, chosen.iter().map(|it| it.groups.len()).sum::<usize>());
    for keyspace in &chosen {
        match save_keyspace(&mut nodes, keyspace, target, pace, done, count) {
            Ok(saved) => manifest.keyspaces.push(saved),
            Err(Setback::Final(failure)) => return Err(failure),
            Err(Setback::Again(reason)) if names.is_empty() => {
                if reason == BackupAnswer::BEING_RESTORED {
                    demand_closed(globals, keyspace)?;
                }
                keyspace.groups.iter().for_each(|it| target.drop_group(*it));
                manifest
                    .left_out
                    .push(format!("keyspace {}: {reason}", keyspace.name));
            }
            Err(Setback::Again(reason)) => {
                return Err(
                    not_taken(keyspace, &reason).remedy("repeat the command without this keyspace")
                );
            }
        }
        done += keyspace.groups.len();
    }
    Ok(manifest)
}

/// A keyspace must not be left out if it may have acknowledged commands, as groups that began empty do.
fn demand_closed(globals: &Globals, keyspace: &Keyspace) -> Result<(), Failure> {
    let closed = groups_being_restored(globals);
    match keyspace.groups.iter().find(|it| !closed.contains(it)) {
        None => Ok(()),
        Some(group) => {
            let reason = format!("it is being restored, but group {group} may serve already");
            Err(not_taken(keyspace, &reason)
                .remedy("finish the restore, or name the other keyspaces with --keyspace"))
        }
    }
}

/// All keyspaces that were created before now. A deposed leader of group 0 would list too few. It cannot pin a
/// checkpoint, because a quorum must commit an entry for that.
fn confirmed_list(nodes: &mut Nodes, pace: &mut Pace<'_>) -> Result<KeyspaceList, Failure> {
    let mut saving = Saving {
        nodes,
        pace,
        keyspace: None,
        group: GroupId::SYSTEM,
        run: 0,
    };
    let mut reason = String::new();
    for _ in 0..ATTEMPTS_MAX {
        let node = match saving.pin() {
            Ok((node, ..)) => node,
            Err(Setback::Final(failure)) => return Err(failure),
            Err(Setback::Again(reason)) => return Err(saving.not_taken(&reason)),
        };
        // Otherwise the pin ends by itself.
        let _ = saving.ask(node, BackupAction::Release);
        match saving.nodes.ask(node, &KeyspaceListRequest) {
            Ok(list) => return Ok(list),
            Err(error) => reason = error.to_string(),
        }
    }
    Err(saving.not_taken(&reason))
}

/// [`Setback::Again`] says why there is nothing to save: the keyspace is gone, or has no state yet.
fn save_keyspace(
    nodes: &mut Nodes,
    keyspace: &Keyspace,
    target: &Target,
    pace: &mut Pace<'_>,
    done: usize,
    count: usize,
) -> Result<SavedKeyspace, Setback> {
    let keys = keys_of(&nodes.globals, keyspace)?;
    let mut groups = Vec::new();
    for group in keyspace.groups.iter().copied() {
        pace.enter(done + groups.len(), count);
        let mut saving = Saving {
            nodes,
            pace,
            keyspace: Some(keyspace),
            group,
            run: 0,
        };
        groups.push(saving.save(target)?);
    }
    Ok(SavedKeyspace {
        replicas: keyspace
            .groups
            .first()
            .map_or(0, |it| nodes.members(*it).len()),
        name: keyspace.name.clone(),
        machine: keyspace.machine.clone(),
        created: keyspace.created.number(),
        keys: Some(keys),
        all_groups: keyspace.groups.iter().map(|it| it.number()).collect(),
        groups,
    })
}

/// How the keys of a keyspace are spread. Some nodes may not know it yet.
fn keys_of(globals: &Globals, keyspace: &Keyspace) -> Result<Keys, Setback> {
    let (mut endpoints, deadline) = (globals.addresses(), Deadline::after(globals.timeout()));
    for () in attempts(deadline, PAUSE) {
        let known = operator::slot_map(&endpoints, globals.timeout())
            .map_err(|error| operator_failure(error, Named::WithEndpoints))?;
        if known.map.keyspace(&keyspace.name).map(|it| it.created) == Some(keyspace.created) {
            return Keys::of(known.slots_of(&keyspace.name), &keyspace.groups).ok_or_else(|| {
                let failure = not_taken(keyspace, "this version cannot save its slots");
                Setback::Final(failure.remedy("use the binary of the nodes"))
            });
        }
        demand_undeleted(globals, keyspace)?;
        endpoints.rotate_left(1);
    }
    let failure = not_taken(keyspace, "the nodes that answer do not know it yet");
    Err(Setback::Final(failure.remedy("repeat the command")))
}

fn demand_undeleted(globals: &Globals, keyspace: &Keyspace) -> Result<(), Setback> {
    match is_deleted(globals, keyspace) {
        true => Err(Setback::Again(DELETED.to_owned())),
        false => Ok(()),
    }
}

fn not_taken(keyspace: &Keyspace, reason: &str) -> Failure {
    Failure::new(Code::BackupNotTaken)
        .with("keyspace", &keyspace.name)
        .with("reason", reason)
}

/// What a leader has said about the checkpoints that it writes.
#[derive(Default)]
struct Checkpoints {
    begun: usize,
    /// The bytes of the one that is being written.
    written: Option<u64>,
}

impl Checkpoints {
    /// Takes the bytes in the latest answer. Returns how long to wait from now on, if there is progress.
    fn follow(&mut self, written: Option<u64>, timeout: Duration) -> Option<Duration> {
        let before = std::mem::replace(&mut self.written, written);
        let is_new = written.is_some_and(|now| before.is_none_or(|before| now < before));
        self.begun += usize::from(is_new);
        (written != before).then(|| written.map_or(timeout, |_| timeout.max(STANDSTILL_TIME)))
    }
}

/// One group on its way into the backup.
struct Saving<'a, 'b> {
    nodes: &'a mut Nodes,
    pace: &'a mut Pace<'b>,
    /// `None` for group 0.
    keyspace: Option<&'a Keyspace>,
    group: GroupId,
    run: u64,
}

impl Saving<'_, '_> {
    /// [`Setback::Again`] is as for [`save_keyspace`].
    fn save(&mut self, target: &Target) -> Result<SavedGroup, Setback> {
        let mut attempts = 0;
        loop {
            let (node, chunks, bytes) = self.pin()?;
            let title = self.title();
            self.pace.begin(title, bytes);
            let files = target.begin_group(self.group).map_err(Setback::Final);
            let files = files.and_then(|files| self.copy(node, chunks, files));
            // Otherwise the pin ends by itself.
            let _ = self.ask(node, BackupAction::Release);
            attempts += 1;
            match files {
                Ok(files) => return Ok(target.end_group(files, self.pace)?),
                Err(Setback::Final(failure)) => return Err(Setback::Final(failure)),
                Err(Setback::Again(reason)) if attempts == ATTEMPTS_MAX => {
                    return Err(self.give_up(&reason));
                }
                Err(Setback::Again(reason)) => self
                    .pace
                    .note(&format!("group {} begins again: {reason}", self.group)),
            }
        }
    }

    /// Begins a run: finds the leader, and waits for its checkpoint. Returns the node, the number of chunks, and the
    /// size. [`Setback::Again`] is as for [`save_keyspace`].
    fn pin(&mut self) -> Result<(NodeId, u32, u64), Setback> {
        self.run = RandomState::new().hash_one(self.group);
        let title = self.title();
        self.pace
            .begin(format!("{title}: waiting for a checkpoint"), 0);
        let timeout = self.nodes.globals.timeout();
        let (mut deadline, mut reason) = (Deadline::after(timeout), None);
        let mut members = self.nodes.members(self.group).into_iter().peekable();
        let (mut checkpoints, mut empty) = (Checkpoints::default(), BTreeSet::new());
        while deadline.left().is_some() {
            let Some(node) = members.peek().copied() else {
                self.pace.wait(PAUSE)?;
                self.nodes.refresh();
                members = self.nodes.members(self.group).into_iter().peekable();
                empty.clear();
                if members.peek().is_none() {
                    self.demand_undeleted()?;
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
                .follow(written, timeout)
                .map_or(deadline, Deadline::after);
            match answer {
                _ if checkpoints.begun > CHECKPOINTS_MAX => {
                    return Err(self.give_up(&format!("node {node} cannot finish a checkpoint")));
                }
                Ok(BackupAnswer::Pinned { chunks, bytes }) => return Ok((node, chunks, bytes)),
                Ok(BackupAnswer::Writing { .. }) => {
                    reason = Some(format!("the checkpoint of node {node} makes no progress"));
                }
                Ok(BackupAnswer::Ended(why)) if why == BackupAnswer::SHORT_OF_SPACE => {
                    return Err(self.give_up(&format!("node {node} is {why} for a checkpoint")));
                }
                // One member without a state may only be behind the others.
                Ok(BackupAnswer::Ended(why)) if why == BackupAnswer::BEING_RESTORED => {
                    empty.insert(node);
                    if 2 * empty.len() > self.nodes.members(self.group).len() {
                        return Err(Setback::Again(why));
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
                    reason = Some(in_words(other));
                    members.next();
                }
            }
            self.pace.wait(SHORT_PAUSE)?;
        }
        Err(self.give_up(reason.as_deref().unwrap_or("it has no leader")))
    }

    fn copy(
        &mut self,
        node: NodeId,
        chunks: u32,
        mut files: GroupFiles,
    ) -> Result<GroupFiles, Setback> {
        for number in 0..chunks {
            files
                .state
                .write(self.piece(node, BackupAction::Chunk(number))?.bytes())?;
        }
        let (mut operation, mut index) = (OperationId::new(0), Index::ZERO);
        loop {
            let piece = self.piece(node, BackupAction::Entries(operation, index))?;
            let Some(last) = record::records(piece.bytes()).last() else {
                return Ok(files);
            };
            let last = last.ok().and_then(|it| {
                Some((
                    CommandView::decode(it.payload()).ok()?.operation,
                    it.index(),
                ))
            });
            (operation, index) =
                last.ok_or_else(|| Setback::Again("a kept entry is damaged".to_owned()))?;
            files.kept.write(piece.bytes())?;
        }
    }

    fn piece(&mut self, node: NodeId, action: BackupAction) -> Result<Blob, Setback> {
        let deadline = Deadline::after(self.nodes.globals.timeout());
        loop {
            match self.ask(node, action) {
                Ok(BackupAnswer::Piece(piece)) => {
                    self.pace.transfer(piece.bytes().len())?;
                    return Ok(piece);
                }
                Err(error)
                    if error.refusal().is_some_and(Refusal::is_transient)
                        && deadline.left().is_some() =>
                {
                    self.pace.wait(SHORT_PAUSE)?;
                }
                other => return Err(Setback::Again(in_words(other))),
            }
        }
    }

    fn ask(&mut self, node: NodeId, action: BackupAction) -> Result<BackupAnswer, OperatorError> {
        self.nodes
            .ask(node, &BackupStep::new(self.group, self.run, action))
    }

    fn title(&self) -> String {
        let keyspace = self
            .keyspace
            .map_or("the list of keyspaces", |it| it.name.as_str());
        format!("{keyspace}, group {}", self.group)
    }

    fn demand_undeleted(&self) -> Result<(), Setback> {
        self.keyspace
            .map_or(Ok(()), |it| demand_undeleted(&self.nodes.globals, it))
    }

    /// The group cannot be saved. That ends the backup, unless its keyspace is gone.
    fn give_up(&self, reason: &str) -> Setback {
        self.demand_undeleted()
            .err()
            .unwrap_or_else(|| Setback::Final(self.not_taken(reason)))
    }

    fn not_taken(&self, reason: &str) -> Failure {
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

/// Why an answer is not the one that was asked for.
fn in_words(answer: Result<BackupAnswer, OperatorError>) -> String {
    match answer {
        Ok(BackupAnswer::Ended(reason)) => reason,
        Ok(_) => "a node has answered another question".to_owned(),
        Err(OperatorError::Refused {
            address,
            refusal: Refusal::BadRequest,
        }) => {
            format!(
                "{address} runs a version without backups: upgrade it, or stop it and use --data"
            )
        }
        Err(error) => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_checkpoint_that_moves_is_given_more_time() {
        let (mut checkpoints, timeout) = (Checkpoints::default(), Duration::from_secs(1));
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
        let long = Some(STANDSTILL_TIME);
        assert_eq!(
            answers.map(|it| checkpoints.follow(it, timeout)),
            [None, long, None, long, None, long, Some(timeout), None]
        );
        assert_eq!(checkpoints.begun, 2);
    }
}
