//! Saves the groups of a running cluster, one after the other. Each leader pins a checkpoint, and sends it in pieces.

use super::manifest::{Keys, Manifest, SavedGroup, SavedKeyspace};
use super::nodes::Nodes;
use super::pace::{Pace, SHORT_PAUSE, Setback};
use super::target::{GroupFiles, Target};
use crate::codes::{Code, Failure};
use crate::command::cluster::{Named, keyspaces, operator_failure};
use crate::command::terminal::Globals;
use crate::storage::record;
use margay_client::operator::{self, Deadline, OperatorError, PAUSE};
use margay_machine::CommandView;
use margay_types::{GroupId, Index, NodeId, OperationId};
use margay_wire::Refusal;
use margay_wire::admin::Keyspace;
use margay_wire::admin::backup::{BackupAction, BackupAnswer, BackupStep, Blob};
use std::hash::{BuildHasher, RandomState};

/// How often a group is begun. Then the backup fails.
const ATTEMPTS_MAX: usize = 5;

/// How many checkpoints a group may begin before one is pinned. A node without space begins one after the other.
const CHECKPOINTS_MAX: usize = 5;

/// Saves these keyspaces, or all.
pub(super) fn save(
    globals: &Globals,
    names: &[String],
    target: &Target,
    pace: &mut Pace<'_>,
) -> Result<Manifest, Failure> {
    let mut nodes = Nodes::find(globals)?;
    let mut manifest = Manifest::new(nodes.map.cluster);
    let chosen = choose(&nodes.globals, names)?;
    let (mut done, count) = (0, chosen.iter().map(|(it, _)| it.groups.len()).sum());
    for (keyspace, keys) in chosen {
        let mut groups = Vec::new();
        for group in keyspace.groups.iter().copied() {
            pace.enter(done, count);
            let mut saving = Saving {
                nodes: &mut nodes,
                pace,
                keyspace: &keyspace.name,
                group,
                run: 0,
            };
            groups.push(saving.save(target)?);
            done += 1;
        }
        manifest.keyspaces.push(SavedKeyspace {
            replicas: keyspace
                .groups
                .first()
                .map_or(0, |it| nodes.members(*it).len()),
            name: keyspace.name,
            machine: keyspace.machine,
            created: keyspace.created.number(),
            keys: Some(keys),
            all_groups: keyspace.groups.iter().map(|it| it.number()).collect(),
            groups,
        });
    }
    Ok(manifest)
}

/// The keyspaces, from the leader of group 0, because another node may not know the newest one yet.
fn choose(globals: &Globals, names: &[String]) -> Result<Vec<(Keyspace, Keys)>, Failure> {
    let (mut endpoints, deadline) = (globals.addresses(), Deadline::after(globals.timeout()));
    let failed = |error| operator_failure(error, Named::WithEndpoints);
    let mut all = operator::keyspace_list(&endpoints, globals.timeout())
        .map_err(failed)?
        .keyspaces;
    names
        .iter()
        .try_for_each(|name| keyspaces::named(&all, name).map(drop))?;
    all.retain(|it| names.is_empty() || names.contains(&it.name));
    let mut known = operator::slot_map(&endpoints, globals.timeout()).map_err(failed)?;
    let mut chosen = Vec::new();
    for keyspace in all {
        let not_taken = |reason| {
            Failure::new(Code::BackupNotTaken)
                .with("keyspace", &keyspace.name)
                .with("reason", reason)
        };
        while known.map.keyspace(&keyspace.name).map(|it| it.created) != Some(keyspace.created) {
            if !deadline.pause(PAUSE) {
                return Err(not_taken("it was deleted meanwhile").remedy("repeat the command"));
            }
            endpoints.rotate_left(1);
            known = operator::slot_map(&endpoints, globals.timeout()).map_err(failed)?;
        }
        let keys = Keys::of(known.slots_of(&keyspace.name), &keyspace.groups);
        let keys = keys.ok_or_else(|| {
            not_taken("this version cannot save its slots").remedy("use the binary of the nodes")
        })?;
        chosen.push((keyspace, keys));
    }
    Ok(chosen)
}

/// One group on its way into the backup.
struct Saving<'a, 'b> {
    nodes: &'a mut Nodes,
    pace: &'a mut Pace<'b>,
    keyspace: &'a str,
    group: GroupId,
    run: u64,
}

impl Saving<'_, '_> {
    fn save(&mut self, target: &Target) -> Result<SavedGroup, Failure> {
        let mut attempts = 0;
        loop {
            self.run = RandomState::new().hash_one(self.group);
            self.pace.begin(
                format!(
                    "{}, group {}: waiting for a checkpoint",
                    self.keyspace, self.group
                ),
                0,
            );
            let (node, chunks, bytes) = self.pin()?;
            self.pace
                .begin(format!("{}, group {}", self.keyspace, self.group), bytes);
            let files = target.begin_group(self.group).map_err(Setback::Final);
            let files = files.and_then(|files| self.copy(node, chunks, files));
            // Otherwise the pin ends by itself.
            let _ = self.ask(node, BackupAction::Release);
            attempts += 1;
            match files {
                Ok(files) => return target.end_group(files, self.pace),
                Err(Setback::Final(failure)) => return Err(failure),
                Err(Setback::Again(reason)) if attempts == ATTEMPTS_MAX => {
                    return Err(self.not_taken(&reason));
                }
                Err(Setback::Again(reason)) => self
                    .pace
                    .note(&format!("group {} begins again: {reason}", self.group)),
            }
        }
    }

    /// Finds the leader, and waits for its checkpoint. Returns the node, the number of chunks, and the size.
    fn pin(&mut self) -> Result<(NodeId, u32, u64), Failure> {
        let timeout = self.nodes.globals.timeout();
        let (mut deadline, mut reason) = (Deadline::after(timeout), None);
        let mut members = self.nodes.members(self.group).into_iter().peekable();
        let (mut checkpoints, mut is_writing) = (0, false);
        while deadline.left().is_some() {
            let Some(node) = members.peek().copied() else {
                self.pace.wait(PAUSE)?;
                self.nodes.refresh();
                members = self.nodes.members(self.group).into_iter().peekable();
                if members.peek().is_none() {
                    reason = Some("its keyspace was deleted meanwhile".to_owned());
                }
                continue;
            };
            let answer = self.ask(node, BackupAction::Pin);
            let was_writing =
                std::mem::replace(&mut is_writing, answer == Ok(BackupAnswer::Writing));
            checkpoints += usize::from(is_writing && !was_writing);
            match answer {
                _ if checkpoints > CHECKPOINTS_MAX => {
                    return Err(self.not_taken(&format!("node {node} cannot finish a checkpoint")));
                }
                Ok(BackupAnswer::Pinned { chunks, bytes }) => return Ok((node, chunks, bytes)),
                // That takes as long as the state is large.
                Ok(BackupAnswer::Writing) => deadline = Deadline::after(timeout),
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
        Err(self.not_taken(reason.as_deref().unwrap_or("it has no leader")))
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

    fn not_taken(&self, reason: &str) -> Failure {
        Failure::new(Code::BackupNotTaken)
            .with("keyspace", self.keyspace)
            .with("group", self.group)
            .with("reason", reason)
            .remedy("margay health   shows what the group waits for; then repeat the command,")
            .remedy("or name the other keyspaces with --keyspace")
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
