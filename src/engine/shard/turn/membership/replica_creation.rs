//! Creates the initial replicas of new groups. Group 0, the cluster's metadata group, is created from the *genesis*
//! (the cluster's initial configuration). That step is called *forming* or *bootstrapping* the cluster. All other
//! groups are created by entries of group 0.
//!
//! Group 0 replays its entries after a restart. A replica that was created a second time would have forgotten its
//! votes. To prevent that, the node's *manifest* file stores the index of the last entry that created replicas on this
//! node. The manifest *covers* the creations up to that index, and writing it is called *recording* them. A replica
//! starts only after that write is durable:
//!
//! ```text
//!   entry of group 0 ──> `created` record is durable ──> index in the manifest is durable ──> replica starts
//!                        (a write to the log)            (a background write)
//! ```
//!
//! Entries that the manifest covers create nothing. If a later entry is replayed, and a log already has the replica's
//! `created` record, the record is not written again. Several creations share one write of the manifest.

use super::restart::seed_of;
use crate::codes::Code;
use crate::shard::control::SystemGroup;
use crate::shard::parts::error::ShardError;
use crate::shard::parts::{Environment, SiblingPayload};
use crate::shard::replica::{Group, disk_rollback};
use crate::shard::stored::NewReplica;
use crate::shard::turn::shard::Shard;
use crate::storage::manifest::ManifestFiles;
use crate::storage::node_manifest::NodeManifest;
use crate::storage::{StorageError, record};
use margay_machine::Host;
use margay_raft::Replica;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, LogTime, ShardId};
use margay_wire::admin::system::{Creations, InitialSettings};
use margay_wire::genesis::Genesis;
use std::sync::Arc;

impl<S: Environment> Shard<S> {
    /// Appends the `created` record of a new replica to the log.
    pub(super) fn log_creation(&mut self, new_replica: NewReplica) {
        let written = match self.tombstones.has(new_replica.group) {
            true => self.tombstones.log_replica(&mut self.context, &new_replica),
            false => self
                .context
                .log
                .create_group(new_replica.group, &new_replica.created),
        };
        match written {
            Ok(sequence) => self.membership.pending.on_logging(sequence, new_replica),
            Err(error) => self.context.fail(error.into()),
        }
    }

    /// Makes space in the log for a new replica. Returns whether the replica can be created now.
    ///
    /// This does not check whether the binary can run the replica's state machine, because a refusal would block all
    /// later creations. Such a replica starts with a stopped machine, which the node's status reports.
    pub(super) fn make_space_for(&mut self, new_replica: &NewReplica) -> bool {
        let bytes = record::record_bytes(new_replica.created.encode().len());
        let has_slot = self.has_slot_for(new_replica.group);
        // Replacing a damaged replica frees log segments, so the new replica may use the log's reserve of space.
        let frees_space = self.repairs.is_damaged(new_replica.group);
        let log = &mut self.context.log;
        has_slot && (log.make_space(bytes) || (frees_space && log.make_space_using_reserve(bytes)))
    }

    /// Returns whether the log has a slot for this group. The log has a limited number of slots, one for each group. A
    /// group already has a slot if it has a running replica here, or a tombstone (the record of a removed replica).
    pub(super) fn has_slot_for(&self, group: GroupId) -> bool {
        let log = &self.context.log;
        self.groups.contains_key(&group)
            || self.tombstones.has(group)
            || log.group_count() < log.groups_max()
    }

    /// Creates this node's replicas of the groups that group 0 has added. A replica that belongs to another shard is
    /// passed to that shard. If the log has no space for a replica, the function stops there, and a later call
    /// continues.
    pub(super) fn carry_out_creations(&mut self) {
        let Some(system) = self.groups.get(&GroupId::SYSTEM) else {
            return;
        };
        let applied = system.machine.host.applied_index();
        if applied <= self.membership.pending.started_up_to
            || self.membership.history_conflict.is_some()
        {
            return;
        }
        let above = self.membership.pending.started_up_to;
        let Ok(list) = self.system().ask(&Creations { above }) else {
            return;
        };
        self.membership.pending.is_stalled = false;
        let mut for_siblings = Vec::new();
        // Caches the initial settings (`InitialSettings`) of the last keyspace that was looked up.
        let mut settings: Option<(String, Option<Vec<u8>>)> = None;
        for creation in list.creations {
            let exists = self.groups.contains_key(&creation.group)
                || self.repairs.is_damaged(creation.group)
                || self.membership.pending.has(creation.group);
            if exists || self.membership.pending.resume(creation.group) {
                continue;
            }
            let new_replica = NewReplica::of_creation(&creation, self.context.node);
            // Skip a creation that was meant for an earlier data directory (*incarnation*) with this node's id.
            let is_own = |it: &NewReplica| it.created.incarnation == self.context.facts.incarnation;
            let Some(mut new_replica) = new_replica.filter(is_own) else {
                continue;
            };
            new_replica.stamp(self.context.inventory.stamp_of(new_replica.group));
            if self.tombstones.forbids(&new_replica) {
                continue;
            }
            let keyspace = creation.keyspace;
            match &settings {
                Some((cached, settings)) if *cached == keyspace => {
                    new_replica.set_settings(settings)
                }
                Some(_) | None => {
                    let request = InitialSettings { keyspace };
                    let found = self.system().ask(&request).unwrap_or_default();
                    new_replica.set_settings(&found);
                    settings = Some((request.keyspace, found));
                }
            }
            if self.context.owning_shard(new_replica.group) != self.context.facts.shard {
                for_siblings.push(new_replica);
            } else if self.make_space_for(&new_replica) {
                self.log_creation(new_replica);
            } else {
                self.membership.pending.is_stalled = true;
                break;
            }
        }
        self.membership
            .send_creations(&mut self.context, for_siblings);
        if !self.membership.pending.is_stalled {
            self.membership.pending.started_up_to = applied;
            self.record_creations();
        }
    }

    /// On shard 0, starts a write of the manifest once the `created` records of all pending replicas are durable. On
    /// any other shard, reports the durable records to shard 0.
    pub(super) fn record_creations(&mut self) {
        self.start_unrecorded();
        if self.context.facts.shard != ShardId::FIRST {
            self.membership.report_logged(&mut self.context);
            return;
        }
        if !self.manifest.can_write() {
            return;
        }
        let Some(created) = self.membership.pending.begin_recording() else {
            return;
        };
        let stamp = self.context.inventory.stamp_at(created);
        let system = SystemGroup::of(&mut self.groups, &mut self.context);
        self.manifest.write_creations(&system, created, stamp);
    }

    /// Injects a bug for mutation testing: starts replicas as soon as their records are durable, before the manifest is
    /// written. Does nothing unless that mutant is active.
    fn start_unrecorded(&mut self) {
        if !mutant::is(Mutant::ActsBeforeManifest) || self.manifest.forming().is_some() {
            return;
        }
        for (_, new_replica) in self.membership.pending.logged.clone() {
            if let Err(error) = self.start_replica(&new_replica) {
                self.context.fail(error);
            }
        }
    }

    /// Starts the new replicas that the manifest covers, and completes the formation of the cluster if it was in
    /// progress. Called when a write of the manifest is durable.
    fn on_creations_recorded(&mut self, manifest: NodeManifest) {
        let history_changed = self.manifest.current().created_history != manifest.created_history;
        self.manifest.adopt(&mut self.context, manifest);
        for new_replica in self.membership.pending.take_recorded() {
            if let Err(error) = self.start_replica(&new_replica) {
                self.context.fail(error);
            }
        }
        self.membership.send_recorded(&mut self.context);
        if !self.manifest.current().cluster.is_zero() {
            if let Some(genesis) = self.manifest.end_forming() {
                let (name, id, node) = (genesis.name(), genesis.cluster_id(), self.context.node);
                let text = format!(
                    "cluster {name} ({id}) is formed with rules {}; this is node {node}",
                    genesis.rules()
                );
                self.context.record(Code::ClusterFormed, &text);
                let system = &mut SystemGroup::of(&mut self.groups, &mut self.context);
                self.nodes
                    .update_peers(system, &self.manifest, &self.repairs);
            }
            self.founding.answer_waiting(&mut self.context);
        }
        if history_changed {
            self.apply_system_changes();
        }
        self.record_creations();
    }

    /// Builds a new, empty replica and its state machine, and adds it to the shard.
    pub(super) fn start_replica(&mut self, new_replica: &NewReplica) -> Result<(), ShardError> {
        let id = new_replica.group;
        if mutant::is(Mutant::ActsBeforeManifest) && self.groups.contains_key(&id) {
            return Ok(());
        }
        let configuration = new_replica
            .description
            .configuration()
            .ok_or(ShardError::UnreadableCreation { group: id })?;
        let host = new_replica
            .description
            .host_for_replica(&self.context.registry, &new_replica.created);
        let host = host.unwrap_or_else(|error| {
            Host::refused(&new_replica.created.machine, Index::ZERO, &error)
        });
        let recovered = margay_raft::RecoveredState {
            configurations: vec![(Index::ZERO, configuration.clone())],
            ..margay_raft::RecoveredState::default()
        };
        let mut replica = Replica::new(
            new_replica.created.replica,
            Arc::clone(self.context.timing.options()),
            recovered,
            seed_of(&self.context, id),
        );
        replica.note_created();
        let group = Group::new(
            new_replica.identity(),
            replica,
            host,
            (Index::ZERO, configuration),
            LogTime::ZERO,
        );
        self.add_group(group);
        let description = &new_replica.description;
        if description.is_first_member(new_replica.created.replica)
            && let Some(group) = self.groups.get_mut(&id)
        {
            disk_rollback::on_created(group, &mut self.context, description.created);
        }
        Ok(())
    }

    /// Resumes the formation of a cluster if the previous process ended after the genesis became durable in the log,
    /// but before the manifest was written.
    pub(crate) fn resume_bootstrap(&mut self) {
        if !self.manifest.current().cluster.is_zero() {
            return;
        }
        let Some(system) = self.groups.remove(&GroupId::SYSTEM) else {
            return;
        };
        let options = &system.identity.description().options;
        let Ok(genesis) = Genesis::decode(options) else {
            return;
        };
        if let Some(new_replica) = NewReplica::of_genesis(
            &genesis,
            self.context.facts.incarnation,
            &self.context.registry,
        ) {
            self.manifest.begin_forming(genesis);
            let durable = self.context.log.durable();
            self.membership.pending.on_logging(durable, new_replica);
            self.membership.pending.on_durable(durable);
            self.record_creations();
        }
    }

    /// Handles the completion of a manifest write. A failed write stops the shard.
    pub(crate) fn on_manifest_written(
        &mut self,
        files: ManifestFiles<S::Disk>,
        manifest: NodeManifest,
        result: Result<(), StorageError>,
    ) {
        self.manifest.on_write_ended(files);
        match result {
            Ok(()) => {
                self.announce_format();
                self.on_creations_recorded(manifest);
            }
            Err(error) => self.context.fail(error.into()),
        }
    }

    /// Appends the `created` record of group 0 to the log, if a cluster is being formed.
    ///
    /// The format version of the data directory is raised first, so that binaries that are too old for the new cluster
    /// refuse the directory.
    pub(crate) fn continue_bootstrap(&mut self) {
        let Some(genesis) = self.manifest.forming() else {
            return;
        };
        if !self.context.format.request(genesis.rules()) {
            return;
        }
        let incarnation = self.context.facts.incarnation;
        let new_replica = NewReplica::of_genesis(genesis, incarnation, &self.context.registry);
        if let Some(new_replica) =
            new_replica.filter(|new_replica| !self.membership.pending.has(new_replica.group))
        {
            self.log_creation(new_replica);
        }
    }

    /// Checks whether the durable manifest has a newer format version than this shard knew of. If so, informs the other
    /// shards, because log records that need that format may now be written.
    pub(crate) fn announce_format(&mut self) {
        let Some(written) = self.manifest.format() else {
            return;
        };
        if self.context.format.on_written(written) {
            self.context
                .notify_siblings(|| SiblingPayload::FormatRaised(written));
            self.continue_bootstrap();
        }
    }
}
