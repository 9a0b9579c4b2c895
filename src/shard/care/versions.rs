//! The versions in force, and how they are raised: first the rules of the cluster, by an entry of group 0; then each
//! group, by its leader.
//!
//! ```text
//!   operator ─> leader of group 0: does every node know them? ─> Settings entry ─> rules of the cluster
//!                                                             └> MachinesRaise  ─> versions of machines
//!                                                                                    │ sent to all shards
//!   leader of each group: is it behind? ─> Settings entry ─> its rules, its version <┘
//! ```
//!
//! Until versions are raised, no new kind of record is written, so a node can return to the previous binary. The first
//! new record therefore waits until the manifests are in the newest format: from then on, older binaries refuse the
//! directory with an error that says why. A follower that receives such a record earlier accepts no entries, as if its
//! disk were full, and requests the new manifest format.

use crate::shard::links::address::PeerId;
use crate::shard::links::message::{SiblingMessage, Word};
use crate::shard::links::question::Question;
use crate::shard::links::seams::Seams;
use crate::shard::node::versions::Versions;
use crate::shard::requests::requester::Requester;
use crate::shard::schedule::cold::ColdDone;
use crate::shard::shard::Shard;
use crate::storage::Disk;
use crate::storage::node_manifest::{self, NodeManifest};
use margay_raft::EntryKind;
use margay_types::{GroupId, NodeId, Rules, ShardId};
use margay_wire::admin::system::{Directory, MachineVersions, MachinesRaise};
use margay_wire::admin::{MachineOffer, Raise, Upgrade, UpgradeRequest};
use margay_wire::genesis::Genesis;
use margay_wire::refusal::Refusal;
use std::rc::Rc;

impl<S: Seams> Shard<S> {
    /// The rules in force in the cluster, as far as this shard knows.
    pub fn rules(&self) -> Rules {
        self.means.versions.rules
    }

    /// The newest rules that a peer knows. Called before the peer is up.
    pub fn on_peer_offer(&mut self, peer: PeerId, newest: Rules) {
        self.means.peers.on_offer(peer.node, newest);
    }

    /// Group 0 applied an entry, which may have raised versions.
    pub(crate) fn learn_versions(&mut self) {
        let Some(system) = self.groups.get(&GroupId::SYSTEM) else {
            return;
        };
        let rules = system.host.rules();
        if rules == Rules::FIRST {
            return;
        }
        let machines = self.ask_system(&MachineVersions).unwrap_or_default();
        let versions = Versions { rules, machines };
        // A new replica of group 0 begins with the versions of its birth.
        if *self.means.versions != versions && !versions.are_before(&self.means.versions) {
            self.tell_siblings(|| Word::Versions(versions.clone()));
            self.follow_versions(versions);
        }
    }

    /// Adopts the versions that groups should have, and schedules upkeep for the groups that are led here.
    pub(crate) fn follow_versions(&mut self, versions: Versions) {
        let is_raised = self.means.versions.rules < versions.rules;
        self.means.versions = Rc::new(versions);
        if is_raised {
            self.tell_room(None);
            self.tell_all_stamps();
            for hosted in self.groups.values_mut() {
                hosted.begin_healing(&mut self.means);
            }
        }
        for (group, hosted) in self.groups.iter() {
            if hosted.reign.is_some() {
                self.means.upkeep.add(group);
            }
        }
    }

    /// A record waits for the newest manifest format. Shard 0 writes the manifest and tells the other shards.
    pub(crate) fn raise_format(&mut self) {
        let Some(wanted) = self.means.format.take_wanted() else {
            return;
        };
        if self.facts.shard != ShardId::FIRST {
            let word = SiblingMessage(Word::RaiseFormat(wanted));
            self.means.send_sibling(ShardId::FIRST, word);
            return;
        }
        match self.manifest_files.take() {
            Some(mut files) => {
                files.raise_format(wanted);
                self.write_manifest(files, self.manifest.clone());
            }
            // Another change of the manifest is under way. A later turn checks again.
            None => self.means.format.want(wanted),
        }
    }

    /// Writes the manifest as cold work.
    pub(crate) fn write_manifest(
        &mut self,
        mut files: crate::storage::manifest::ManifestFiles<S::Disk>,
        mut manifest: NodeManifest,
    ) {
        if files.format() >= node_manifest::format_of(Rules::HEALING)
            && manifest.genesis.is_empty()
            && let Some(genesis) = self.genesis_known()
        {
            manifest.genesis = genesis;
        }
        if let Some(places) = self.places_to_keep.take() {
            manifest.places = places;
        }
        let inbox = self.means.cold.clone();
        self.means.log.disk().clone().spawn(Box::pin(async move {
            let result = files.replace(manifest.encode()).await;
            inbox.push(ColdDone::Recorded {
                files,
                manifest,
                result,
            });
        }));
    }

    /// The genesis that group 0 was born with. It still names the nodes when group 0 is damaged or stopped, so the
    /// other groups need not wait for its repair.
    pub(crate) fn genesis_found(&self) -> Option<Genesis> {
        let mut damaged = self.damaged.iter();
        let damaged = damaged.find(|damaged| damaged.group == GroupId::SYSTEM);
        let genesis = match self.groups.get(&GroupId::SYSTEM) {
            Some(stopped) => &stopped.identity.description.options,
            None => {
                let found = damaged.and_then(|damaged| damaged.genesis.as_ref());
                found.unwrap_or(&self.manifest.genesis)
            }
        };
        Genesis::decode(genesis).ok()
    }

    /// The genesis, for the manifest.
    fn genesis_known(&self) -> Option<Vec<u8>> {
        let system = self.groups.get(&GroupId::SYSTEM);
        let born = system.map(|system| system.identity.description.options.clone());
        let genesis = born.or_else(|| self.founding.as_ref().map(Genesis::encode));
        genesis.filter(|genesis| genesis.len() <= node_manifest::GENESIS_BYTES_MAX)
    }

    /// Writes the manifest if it lacks something that the node needs to find its peers without group 0.
    pub(crate) fn keep_nodes(&mut self) {
        let lacks_genesis = || self.manifest.genesis.is_empty() && self.genesis_known().is_some();
        if self.means.format.knows(Rules::HEALING)
            && (self.places_to_keep.is_some() || lacks_genesis())
            && let Some(files) = self.manifest_files.take()
        {
            self.write_manifest(files, self.manifest.clone());
        }
    }

    /// The manifest is durable: records that waited for its format may be written.
    pub(crate) fn follow_format(&mut self) {
        let Some(written) = self.manifest_files.as_ref().map(|files| files.format()) else {
            return;
        };
        if self.means.format.on_written(written) {
            self.tell_siblings(|| Word::FormatRaised(written));
            self.go_on_with_founding();
        }
    }

    /// An operator asks for the versions, or wants them raised. The number of replicas that are behind comes from all
    /// shards.
    pub(crate) fn on_upgrade(
        &mut self,
        to: Requester,
        asked: &UpgradeRequest,
    ) -> Result<(), Refusal> {
        let lacking = match &asked.raise {
            Some(raise) => self.raise(raise)?,
            None => Vec::new(),
        };
        if lacking.is_empty() {
            return self.survey(to, Question::Behind);
        }
        self.tell_versions(to, 0, lacking)
    }

    /// The number of replicas on this shard whose versions are behind.
    pub(crate) fn count_behind(&self) -> u32 {
        let behind = self.groups.values();
        let behind = behind.filter(|hosted| hosted.is_behind(&self.means.versions));
        u32::try_from(behind.count()).unwrap_or(u32::MAX)
    }

    /// Answers with the versions of this node.
    pub(crate) fn tell_versions(
        &mut self,
        to: Requester,
        groups_behind: u32,
        lacking: Vec<NodeId>,
    ) -> Result<(), Refusal> {
        let (Some(node), binary) = (
            self.membership().map(|(_, node)| node),
            self.facts.version.clone(),
        ) else {
            return Err(Refusal::NotFormed);
        };
        let machines = self.registry.names().filter_map(|name| {
            let (oldest, newest) = self.registry.versions(name).ok()?;
            Some(MachineOffer {
                name: name.to_owned(),
                oldest,
                newest,
                in_force: self.means.versions.of(name),
            })
        });
        let machines = machines.collect();
        let answer = Upgrade {
            node,
            binary,
            rules_newest: Rules::NEWEST,
            rules_in_force: self.rules(),
            machines,
            groups_behind,
            lacking,
        };
        self.send_answer::<UpgradeRequest>(to, &answer)
    }

    /// Raises versions, one step per request. Returns the nodes that prevent it, because they do not know the rules or
    /// are not connected.
    fn raise(&mut self, raise: &Raise) -> Result<Vec<NodeId>, Refusal> {
        self.demand_system_leader()?;
        let nodes = self.ask_system(&Directory)?.nodes;
        let own = self.means.node;
        let lacking = nodes.iter().map(|node| node.node).filter(|node| {
            *node != own
                && !raise.without.contains(node)
                && self.means.peers.offer_of(*node) < Some(raise.rules)
        });
        let lacking: Vec<NodeId> = lacking.collect();
        if !lacking.is_empty() || raise.rules > Rules::NEWEST {
            return Ok(lacking);
        }
        let has = |(name, version): &(String, u32)| {
            let versions = self.registry.versions(name);
            versions.is_ok_and(|(_, newest)| *version <= newest)
        };
        if !raise.machines.iter().all(has) {
            return Err(Refusal::BadRequest);
        }
        let (hosted, means) = self.enter_system()?;
        // The version of group 0's machine follows the rules.
        let version = u32::from(raise.rules.number());
        if let Some(settings) = hosted.host.raised_settings(raise.rules, version) {
            if means.format.demand(raise.rules) {
                let is_under_way = hosted.reign.as_ref();
                let applied = hosted.host.applied_index();
                if is_under_way.is_some_and(|reign| reign.housekeeping <= applied) {
                    hosted.append_housekeeping(means, EntryKind::Settings, &settings);
                }
            }
            return Ok(Vec::new());
        }
        let is_known = |(name, version): &(String, u32)| means.versions.of(name) >= Some(*version);
        if !raise.machines.iter().all(is_known) {
            let machines = raise.machines.clone();
            self.propose_to_system(None, &MachinesRaise { machines })?;
        }
        Ok(Vec::new())
    }
}
