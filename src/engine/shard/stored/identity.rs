//! What a replica is created with: its `created` record, made from the genesis or from a creation in group 0.

use crate::storage::payload::CreatedRecord;
use margay_machine::{Host, HostError, Limits, Registry, Settings};
use margay_raft::{Configuration, Member};
use margay_types::{GroupId, History, Incarnation, Index, NodeId, ReplicaNumber, Rules, Stamp};
use margay_wire::admin::backup::Seed;
use margay_wire::admin::system::Creation;
use margay_wire::genesis::Genesis;
use margay_wire::peer::{Invitation, Proof};
use serde::{Deserialize, Serialize};

/// Version of a [`Description`] without settings.
const FORMAT: u16 = 1;

/// Version of a [`Description`] that is followed by settings.
const FORMAT_WITH_SETTINGS: u16 = 2;

/// Version of a [`Description`] that is followed by the stamp of the group, and then by settings.
const FORMAT_WITH_STAMP: u16 = 3;

/// The number of the replica with which a group starts again empty.
const RESTART_NUMBER: u16 = 100;

/// What a tombstone has in the place of a machine's name.
const NO_MACHINE: &str = "(removed)";

/// Does this record only say that the replicas up to its number have left?
pub(crate) fn is_tombstone(created: &CreatedRecord) -> bool {
    created.machine == NO_MACHINE
}

/// The part of a `created` record that storage does not read: postcard-encoded into the record's description.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Description {
    format: u16,
    /// The entry of group 0 that created the group; 0 for group 0.
    pub(crate) created: Index,
    /// The keyspace; empty for group 0.
    pub(crate) keyspace: String,
    /// The version of the machine that the group starts with.
    machine_version: u32,
    /// The machine's options, under the first rules. Later groups have none here, or their [`Seed`].
    pub(crate) options: Vec<u8>,
    /// The initial configuration, in the core's encoding.
    configuration: Vec<u8>,
    /// The settings in force from the start: see `margay_machine::Settings`. `None` under the first rules. They follow
    /// the encoded description. A checkpoint has settings of its own.
    #[serde(skip)]
    pub(crate) settings: Option<Vec<u8>>,
    /// The stamp of the group. 0 for group 0, and under rules before [`Rules::HEALING`]. It follows the encoded
    /// description.
    #[serde(skip)]
    pub(crate) stamp: Stamp,
}

impl Description {
    fn of_creation(creation: &Creation, configuration: Vec<u8>) -> Self {
        Self {
            format: FORMAT,
            created: creation.created,
            keyspace: creation.keyspace.clone(),
            machine_version: creation.machine_version,
            options: creation.options.clone(),
            configuration,
            settings: None,
            stamp: Stamp::new(0),
        }
    }

    /// Decodes a description. `None` if the bytes have another version or are damaged.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut known, remaining) = postcard::take_from_bytes::<Self>(bytes).ok()?;
        match known.format {
            FORMAT => {}
            FORMAT_WITH_SETTINGS => known.settings = Some(remaining.to_vec()),
            FORMAT_WITH_STAMP => {
                let (stamp, settings) = remaining.split_first_chunk()?;
                known.stamp = Stamp::new(u64::from_le_bytes(*stamp));
                known.settings = (!settings.is_empty()).then(|| settings.to_vec());
            }
            _ => return None,
        }
        Some(known)
    }

    /// The host of a new group.
    ///
    /// # Errors
    /// If this binary cannot run the group.
    pub(crate) fn host(&self, registry: &Registry, machine: &str) -> Result<Host, HostError> {
        match &self.settings {
            // The first rules did not record a version. Other nodes may still run the binary of that time, which had
            // only one: the oldest that this binary does.
            None => {
                let (oldest, _) = registry.versions(machine)?;
                let limits = limits_of_first_rules();
                Host::of_version(registry, (machine, oldest), &self.options, limits)
            }
            Some(settings) => {
                let settings = Settings::decode(settings).ok_or(HostError::Options)?;
                Host::with_settings(registry, machine, &settings)
            }
        }
    }

    /// The host that a replica begins with. A later member may lack what the first entries need: it waits for the
    /// state.
    ///
    /// # Errors
    /// If this binary cannot run the group.
    pub(crate) fn host_of(
        &self,
        registry: &Registry,
        created: &CreatedRecord,
    ) -> Result<Host, HostError> {
        match self.is_enough_for(created.replica) {
            true => self.host(registry, &created.machine),
            false => Ok(Host::without_state(&created.machine)),
        }
    }

    /// The rules with which the group began.
    pub(crate) fn rules(&self) -> Rules {
        let settings = self.settings.as_deref().and_then(Settings::decode);
        settings.map_or(Rules::FIRST, |it| it.rules)
    }

    /// Can this replica begin with the first entry?
    pub(crate) fn is_enough_for(&self, replica: ReplicaNumber) -> bool {
        self.seed().is_none() && (self.is_complete() || self.is_first_member(replica))
    }

    /// What the group began with, if it was restored from a backup.
    pub(crate) fn seed(&self) -> Option<Seed> {
        Seed::of_options(&self.options).filter(|_| self.format != FORMAT)
    }

    /// The keyspace; empty for group 0.
    pub(crate) fn keyspace(&self) -> &str {
        &self.keyspace
    }

    /// The options of the machine. For group 0 they are the genesis.
    pub(crate) fn options(&self) -> &[u8] {
        &self.options
    }

    /// The entry of group 0 that created the group, and the group's stamp.
    pub(crate) fn origin(&self) -> (Index, Stamp) {
        (self.created, self.stamp)
    }

    /// Puts back the stamp, which a checkpoint keeps behind the encoded description.
    pub(crate) fn restore_stamp(&mut self, stamp: Stamp) {
        self.stamp = stamp;
    }

    /// The initial configuration, the same for all first members.
    pub(crate) fn configuration(&self) -> Option<Configuration> {
        Configuration::decode(&self.configuration).ok()
    }

    /// Can a group begin with it? A checkpoint repeats the creation without its settings.
    fn is_complete(&self) -> bool {
        let settings = self.settings.as_ref();
        self.format == FORMAT || settings.is_some_and(|settings| !settings.is_empty())
    }

    /// Was this replica there from the start? Others are created when the leader of the group asks for them.
    pub(crate) fn is_first_member(&self, replica: ReplicaNumber) -> bool {
        let configuration = self.configuration();
        configuration.is_some_and(|first| first.is_member(replica))
    }

    /// Does group 0 create a replica on this node?
    pub(crate) fn has_first_member_at(&self, node: NodeId) -> bool {
        let configuration = self.configuration();
        configuration.is_some_and(|first| first.members().any(|it| it.node == node))
    }

    /// Encodes the description, followed by its stamp and its settings.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = postcard::to_allocvec(self).expect("plain data with known lengths encodes");
        if self.format == FORMAT_WITH_STAMP {
            bytes.extend_from_slice(&self.stamp.number().to_le_bytes());
        }
        bytes.extend_from_slice(self.settings.as_deref().unwrap_or_default());
        bytes
    }
}

/// A replica that is being created.
#[derive(Clone, Debug)]
pub(crate) struct NewReplica {
    /// The group of the replica.
    pub(crate) group: GroupId,
    /// The record that creates the replica.
    pub(crate) created: CreatedRecord,
    /// The decoded description of the record.
    pub(crate) description: Description,
}

impl NewReplica {
    /// This node's replica of group 0, if the genesis names this data directory.
    pub(crate) fn of_genesis(
        genesis: &Genesis,
        incarnation: Incarnation,
        registry: &Registry,
    ) -> Option<Self> {
        let own = genesis.member(incarnation)?;
        let description = Description {
            format: FORMAT,
            created: Index::ZERO,
            keyspace: String::new(),
            machine_version: 1,
            options: genesis.encode(),
            configuration: configuration_of(
                genesis
                    .members()
                    .map(|member| (member.replica, member.node)),
            ),
            settings: None,
            stamp: Stamp::new(0),
        };
        let machine = margay_wire::admin::system::MACHINE;
        let number = own.replica;
        let mut new_replica = Self::new(GroupId::SYSTEM, number, incarnation, machine, description);
        let rules = genesis.rules();
        if rules > Rules::FIRST {
            // The version of group 0's machine follows the rules.
            let wanted = (rules, u32::from(rules.number()));
            let settings = registry.first_settings(machine, &genesis.encode(), wanted);
            new_replica.set_settings(&settings.ok()?);
        }
        Some(new_replica)
    }

    /// Records the settings that are in force from the group's creation. There are none under the first rules.
    pub(crate) fn set_settings(&mut self, settings: &Option<Vec<u8>>) {
        if let Some(settings) = settings {
            let format = self.description.format.max(FORMAT_WITH_SETTINGS);
            self.description.format = format;
            self.description.settings = Some(settings.clone());
            self.created.description = self.description.encode();
        }
    }

    /// The replica that the leader of its group asks for. `None` if the invitation cannot be read, or
    /// asks for a first member: only group 0 creates those.
    pub(crate) fn of_invitation(
        invitation: &Invitation<'_>,
        incarnation: Incarnation,
    ) -> Option<Self> {
        let description = Description::decode(invitation.description)?;
        let replica = invitation.envelope.to;
        if description.is_first_member(replica) {
            return None;
        }
        Some(Self {
            group: invitation.envelope.group,
            created: CreatedRecord {
                incarnation,
                replica,
                recovery_number: invitation.recovery_number,
                machine: invitation.machine.to_owned(),
                description: invitation.description.to_vec(),
            },
            description,
        })
    }

    /// What stays of a replica that has left its group. `None` if the proof names no replica.
    pub(crate) fn tombstone(proof: &Proof, node: NodeId, incarnation: Incarnation) -> Option<Self> {
        let number = proof.greatest;
        let last = Configuration {
            voters: vec![Member { number, node }],
            history: proof.history.clone(),
            ..Configuration::default()
        };
        last.check().ok()?;
        let mut configuration = Vec::new();
        last.encode(&mut configuration);
        let description = Description {
            format: FORMAT_WITH_STAMP,
            created: proof.origin.0,
            keyspace: String::new(),
            machine_version: 0,
            options: Vec::new(),
            configuration,
            settings: None,
            stamp: proof.origin.1,
        };
        let mut tombstone = Self::new(proof.group, number, incarnation, NO_MACHINE, description);
        tombstone.created.recovery_number = proof.recovery_number;
        Some(tombstone)
    }

    /// Records the stamp of the group. Groups that older rules created have none.
    pub(crate) fn stamp(&mut self, stamp: Stamp) {
        if stamp != Stamp::new(0) {
            self.description.format = FORMAT_WITH_STAMP;
            self.description.stamp = stamp;
            self.created.description = self.description.encode();
        }
    }

    /// This node's replica of a created group, if it is a member.
    pub(crate) fn of_creation(creation: &Creation, node: NodeId) -> Option<Self> {
        let own = creation.members.iter().find(|member| member.node == node)?;
        let members = creation.members.iter();
        let members = members.map(|member| (member.replica, member.node));
        let description = Description::of_creation(creation, configuration_of(members));
        let number = own.replica;
        Some(Self::new(
            creation.group,
            number,
            own.incarnation,
            &creation.machine,
            description,
        ))
    }

    /// The only replica of a group that starts again empty, in a new history.
    pub(crate) fn of_restart(
        creation: &Creation,
        node: NodeId,
        incarnation: Incarnation,
        history: History,
    ) -> Self {
        // No first member has this number, so group 0 creates no replica that could be taken for this one.
        let number = ReplicaNumber::new(RESTART_NUMBER);
        let recovery_number = history.number();
        let configuration = Configuration {
            voters: vec![Member { number, node }],
            history,
            ..Configuration::default()
        };
        let mut description = Description::of_creation(creation, Vec::new());
        configuration.encode(&mut description.configuration);
        // It waits for no backup.
        if Seed::of_options(&description.options).is_some() {
            description.options.clear();
        }
        let machine = &creation.machine;
        let mut new_replica = Self::new(creation.group, number, incarnation, machine, description);
        new_replica.created.recovery_number = recovery_number;
        new_replica
    }

    fn new(
        group: GroupId,
        replica: ReplicaNumber,
        incarnation: Incarnation,
        machine: &str,
        description: Description,
    ) -> Self {
        let created = CreatedRecord {
            incarnation,
            replica,
            recovery_number: 0,
            machine: machine.to_owned(),
            description: description.encode(),
        };
        Self {
            group,
            created,
            description,
        }
    }

    /// The identity that the replica keeps.
    pub(crate) fn identity(&self) -> Identity {
        Identity {
            group: self.group,
            created: self.created.clone(),
            description: self.description.clone(),
        }
    }

    pub(crate) fn group(&self) -> GroupId {
        self.group
    }

    pub(crate) fn created(&self) -> &CreatedRecord {
        &self.created
    }
}

/// Limits of groups that were created under the first rules, whatever the defaults are today. Old logs must be replayed
/// with them.
const fn limits_of_first_rules() -> Limits {
    Limits {
        window: 1_024,
        sessions_max: 200_000,
        session_cache_bytes_max: 4 << 20,
        group_cache_bytes_max: 256 << 20,
        output_bytes_max: 64 << 10,
    }
}

/// Encodes a configuration in which all these members vote.
fn configuration_of(members: impl Iterator<Item = (ReplicaNumber, NodeId)>) -> Vec<u8> {
    let configuration = Configuration {
        voters: members
            .map(|(number, node)| Member { number, node })
            .collect(),
        ..Configuration::default()
    };
    let mut bytes = Vec::new();
    configuration.encode(&mut bytes);
    bytes
}

/// The facts of a replica's creation. Only a forced recovery changes one: its number.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    /// The group that was created.
    group: GroupId,
    /// The record of its creation.
    created: CreatedRecord,
    /// The decoded description of that record, which only the shard reads.
    description: Description,
}

impl Identity {
    pub(crate) const fn new(
        group: GroupId,
        created: CreatedRecord,
        description: Description,
    ) -> Self {
        Self {
            group,
            created,
            description,
        }
    }

    pub(crate) fn group(&self) -> GroupId {
        self.group
    }

    pub(crate) fn created(&self) -> &CreatedRecord {
        &self.created
    }

    pub(crate) fn description(&self) -> &Description {
        &self.description
    }

    /// An operator lets the group continue without its quorum.
    pub(crate) fn on_recovered(&mut self, recovery_number: u32) {
        self.created.recovery_number = recovery_number;
    }
}
