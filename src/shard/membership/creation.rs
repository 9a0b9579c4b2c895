//! Creates replicas, from the genesis or from the creations in group 0.
//!
//! ```text
//!   creation ──> `created` record durable ──> index in the node's manifest ──> first message of the replica
//!                (a batch of the log)         (a cold write)
//! ```
//!
//! This order ensures that no replica is created twice. Entries of group 0 at or below the index in the manifest create
//! nothing, and a creation is done once its `created` record is in a log. Several creations share one write of the
//! manifest.

use crate::shard::group::Hosted;
use crate::shard::links::seams::Seams;
use crate::shard::membership::identity::Birth;
use crate::shard::shard::{Shard, ShardError};
use crate::storage::node_manifest::NodeManifest;
use crate::storage::record;
use margay_machine::Host;
use margay_raft::Replica;
#[cfg(feature = "mutants")]
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, LogTime, ShardId};
use margay_wire::admin::system::{BirthSettings, Creations};
use margay_wire::genesis::Genesis;
use std::sync::Arc;

impl<S: Seams> Shard<S> {
    /// Appends the record of a birth to the log.
    pub(super) fn log_birth(&mut self, birth: Birth) {
        match self.means.log.create_group(birth.group, &birth.created) {
            Ok(sequence) => self.membership.births.on_logging(sequence, birth),
            Err(error) => self.fail(error.into()),
        }
    }

    /// Makes room for a birth. Returns whether it can be carried out now. A group that this binary cannot run is
    /// created, too, as a stopped one that the status names: other groups must not wait for it.
    pub(super) fn make_room_for(&mut self, birth: &Birth) -> bool {
        let bytes = record::record_bytes(birth.created.encode().len());
        let is_replaced = self.groups.contains_key(&birth.group);
        // The end of a damaged replica frees segments, so it may use the reserve.
        let frees_room = self.is_damaged(birth.group);
        let log = &mut self.means.log;
        (is_replaced || log.group_count() < log.groups_max())
            && (log.make_room(bytes) || (frees_room && log.make_room_for_upkeep(bytes)))
    }

    /// Carries out the new creations in group 0 that have this node as a member. If there is no room for one, it and
    /// those after it are tried again in a later turn.
    pub(super) fn carry_out_creations(&mut self) {
        let Some(system) = self.groups.get(&GroupId::SYSTEM) else {
            return;
        };
        let applied = system.machine.host.applied_index();
        if applied <= self.membership.births.taken_up_to || self.membership.origins.barred.is_some()
        {
            return;
        }
        let above = self.membership.births.taken_up_to;
        let Ok(list) = self.ask_system(&Creations { above }) else {
            return;
        };
        self.membership.births.is_stalled = false;
        let mut elsewhere = Vec::new();
        let mut settings: Option<(String, Option<Vec<u8>>)> = None;
        for creation in list.creations {
            let is_here = self.groups.contains_key(&creation.group)
                || self.is_damaged(creation.group)
                || self.membership.births.has(creation.group);
            if is_here || self.membership.births.resume(creation.group) {
                continue;
            }
            let Some(mut birth) = Birth::of_creation(&creation, self.means.node) else {
                continue;
            };
            birth.stamp(self.membership.origins.stamp_of(birth.group));
            let keyspace = creation.keyspace;
            match &settings {
                Some((known, settings)) if *known == keyspace => birth.put_in_force(settings),
                Some(_) | None => {
                    let asked = BirthSettings { keyspace };
                    let found = self.ask_system(&asked).unwrap_or_default();
                    birth.put_in_force(&found);
                    settings = Some((asked.keyspace, found));
                }
            }
            if self.home_of(birth.group) != self.facts.shard {
                elsewhere.push(birth);
            } else if self.make_room_for(&birth) {
                self.log_birth(birth);
            } else {
                self.membership.births.is_stalled = true;
                break;
            }
        }
        self.tell_births(elsewhere);
        if !self.membership.births.is_stalled {
            self.membership.births.taken_up_to = applied;
            self.record_births();
        }
    }

    /// Writes the manifest once the records of all births are durable.
    pub(super) fn record_births(&mut self) {
        #[cfg(feature = "mutants")]
        self.bear_unrecorded();
        if self.facts.shard != ShardId::FIRST {
            self.report_logged();
            return;
        }
        if self.membership.manifest_files.is_none() {
            return;
        }
        let Some(created) = self.membership.births.begin_recording() else {
            return;
        };
        let mut manifest = self.membership.manifest.clone();
        if created > manifest.created_up_to {
            manifest.created_up_to = created;
            manifest.created_stamp = self.membership.origins.stamp_at(created);
        }
        if let Some(genesis) = &self.membership.founding
            && let Some(member) = genesis.member(self.facts.incarnation)
        {
            manifest.cluster = genesis.cluster_id();
            manifest.cluster_name = genesis.name().to_owned();
            manifest.node = member.node;
            manifest.founders =
                u16::try_from(genesis.nodes().len()).expect("a genesis names few nodes");
        }
        if let Some(files) = self.membership.manifest_files.take() {
            self.write_manifest(files, manifest);
        }
    }

    /// Breaks the rule on purpose: replicas act as soon as their records are durable, even before the manifest is
    /// written.
    #[cfg(feature = "mutants")]
    fn bear_unrecorded(&mut self) {
        if !mutant::is(Mutant::ActsBeforeManifest) || self.membership.founding.is_some() {
            return;
        }
        for (_, birth) in self.membership.births.logged.clone() {
            if let Err(error) = self.bear(&birth) {
                self.fail(error);
            }
        }
    }

    /// The manifest is durable, so the new replicas may act.
    pub(super) fn on_births_recorded(&mut self, manifest: NodeManifest) {
        self.means.node = manifest.node;
        self.membership.manifest = manifest;
        for birth in self.membership.births.take_recorded() {
            if let Err(error) = self.bear(&birth) {
                self.fail(error);
            }
        }
        self.tell_recorded();
        if !self.membership.manifest.cluster.is_zero() {
            if self.membership.founding.take().is_some() {
                self.update_peers();
            }
            self.answer_founders();
        }
        self.record_births();
    }

    pub(super) fn bear(&mut self, birth: &Birth) -> Result<(), ShardError> {
        let group = birth.group;
        #[cfg(feature = "mutants")]
        if mutant::is(Mutant::ActsBeforeManifest) && self.groups.contains_key(&group) {
            return Ok(());
        }
        let configuration = birth
            .description
            .configuration()
            .ok_or(ShardError::Birth { group })?;
        let host = birth
            .description
            .host_of(&self.means.registry, &birth.created);
        let host =
            host.unwrap_or_else(|error| Host::refused(&birth.created.machine, Index::ZERO, &error));
        let recovered = margay_raft::Recovered {
            configurations: vec![(Index::ZERO, configuration.clone())],
            ..margay_raft::Recovered::default()
        };
        let mut replica = Replica::new(
            birth.created.replica,
            Arc::clone(&self.raft_options),
            recovered,
            self.seed_of(group),
        );
        replica.note_birth();
        let hosted = Hosted::new(
            birth.identity(),
            replica,
            host,
            (Index::ZERO, configuration),
            LogTime::ZERO,
        );
        self.adopt(hosted);
        Ok(())
    }

    /// Continues the formation of a cluster if the genesis became durable in an earlier life, but the manifest did not.
    pub(crate) fn adopt_founding(&mut self) {
        if !self.membership.manifest.cluster.is_zero() {
            return;
        }
        let Some(system) = self.groups.remove(&GroupId::SYSTEM) else {
            return;
        };
        let options = &system.identity.description.options;
        let Ok(genesis) = Genesis::decode(options) else {
            return;
        };
        if let Some(birth) =
            Birth::of_genesis(&genesis, self.facts.incarnation, &self.means.registry)
        {
            self.membership.founding = Some(genesis);
            let durable = self.means.log.durable();
            self.membership.births.on_logging(durable, birth);
            self.membership.births.on_durable(durable);
            self.record_births();
        }
    }
}
