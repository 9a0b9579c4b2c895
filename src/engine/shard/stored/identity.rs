//! Builds and decodes the `created` record, with which a replica begins in a shard's log.
//!
//! The record names the replica's Raft group, its keyspace, its state machine (*machine*), and the group's first
//! members. A replica is created in one of these ways:
//!
//! * Group 0, the cluster's metadata group, is created from the *genesis*, which lists the first nodes of the cluster.
//! * The first members of other groups are created by an entry of group 0.
//! * Later members are created by an *invitation* from their group's leader.
//! * A group that has lost all its replicas can restart empty, with one new replica.
//!
//! The same kind of record also marks a removed replica; see `is_tombstone`.
//!
//! Terms:
//!
//! * The *rules* (`Rules`) are the cluster's version number. The *first rules* (`Rules::FIRST`) are version 1.
//! * An *incarnation* identifies a node's data directory.
//! * In a *forced recovery*, an operator lets a group continue without its quorum, which may lose entries.
//! * A *stamp* distinguishes groups that got the same id. Group 0 may assign an id twice after a forced recovery.

use crate::storage::payload::CreatedRecord;
use margay_machine::{Host, HostError, Limits, Registry, Settings};
use margay_raft::{Configuration, Member};
use margay_types::{GroupId, History, Incarnation, Index, NodeId, ReplicaNumber, Rules, Stamp};
use margay_wire::admin::backup::Seed;
use margay_wire::admin::system::Creation;
use margay_wire::genesis::Genesis;
use margay_wire::peer::{Invitation, Proof};
use serde::{Deserialize, Serialize};

/// The format version of a [`Description`] without settings.
const FORMAT: u16 = 1;

/// The format version of a [`Description`] that is followed by settings.
const FORMAT_WITH_SETTINGS: u16 = 2;

/// The format version of a [`Description`] that is followed by the group's stamp, and then by settings.
const FORMAT_WITH_STAMP: u16 = 3;

/// The replica number of the only member of a group that restarts empty, after losing all its replicas.
const RESTART_NUMBER: u16 = 100;

/// The machine name that marks a record as a tombstone.
const NO_MACHINE: &str = "(removed)";

/// Returns whether the record is a *tombstone*. A tombstone creates no replica. It only records that this node's
/// replicas of the group, up to the record's replica number, have been removed.
pub(crate) fn is_tombstone(created: &CreatedRecord) -> bool {
    created.machine == NO_MACHINE
}

/// The part of a `created` record that is opaque to the storage layer. It is encoded with postcard into the record's
/// field `description`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Description {
    format: u16,
    /// The index of the entry of group 0 that created the group. 0 for group 0 itself.
    pub(crate) created: Index,
    /// The name of the group's keyspace. Empty for group 0.
    pub(crate) keyspace: String,
    /// The version of the machine that the group starts with.
    machine_version: u32,
    /// Extra data, whose meaning depends on the group:
    ///
    /// * Group 0: the encoded genesis.
    /// * A group that was created under the first rules: the machine's options.
    /// * A group that is restored from a backup: its [`Seed`], which identifies the state to start from.
    /// * Any other group: empty.
    pub(crate) options: Vec<u8>,
    /// The group's initial Raft configuration, encoded by `Configuration::encode`.
    configuration: Vec<u8>,
    /// The encoded `margay_machine::Settings` with which the group starts. They are stored after the postcard encoding.
    ///
    /// The field is `None` under the first rules, and in a tombstone. It is `None` or empty in a description that comes
    /// from a checkpoint, because a checkpoint stores its settings elsewhere.
    #[serde(skip)]
    pub(crate) settings: Option<Vec<u8>>,
    /// The stamp of the group. 0 for group 0, and for groups created before cluster version 4 ([`Rules::HEALING`]). It
    /// is stored after the postcard encoding.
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

    /// Decodes a description. Returns `None` if the bytes have an unknown format version or are damaged.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut decoded, remaining) = postcard::take_from_bytes::<Self>(bytes).ok()?;
        match decoded.format {
            FORMAT => {}
            FORMAT_WITH_SETTINGS => decoded.settings = Some(remaining.to_vec()),
            FORMAT_WITH_STAMP => {
                let (stamp, settings) = remaining.split_first_chunk()?;
                decoded.stamp = Stamp::new(u64::from_le_bytes(*stamp));
                decoded.settings = (!settings.is_empty()).then(|| settings.to_vec());
            }
            _ => return None,
        }
        Some(decoded)
    }

    /// Creates the `Host` (the machine with its sessions and timers) in the initial state of the group.
    ///
    /// # Errors
    /// Fails if this binary cannot run the group's machine with these options or settings.
    pub(crate) fn host(&self, registry: &Registry, machine: &str) -> Result<Host, HostError> {
        match &self.settings {
            // The group was created under the first rules. Other nodes may still run a binary of that time, which
            // supports only one version of the machine. To behave like such a binary, ignore `machine_version`, and use
            // the oldest version that this binary supports.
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

    /// Creates the `Host` with which the replica of the record `created` begins. If that replica cannot apply the log
    /// from the first entry (see `can_replay_from_start`), the host has no state, and waits for a checkpoint.
    ///
    /// # Errors
    /// Fails if this binary cannot run the group's machine with these options or settings.
    pub(crate) fn host_for_replica(
        &self,
        registry: &Registry,
        created: &CreatedRecord,
    ) -> Result<Host, HostError> {
        match self.can_replay_from_start(created.replica) {
            true => self.host(registry, &created.machine),
            false => Ok(Host::without_state(&created.machine)),
        }
    }

    /// Returns the rules in the group's initial settings. Returns `Rules::FIRST` if the settings cannot be decoded or
    /// are missing, as in a description from a checkpoint.
    pub(crate) fn rules(&self) -> Rules {
        let settings = self.settings.as_deref().and_then(Settings::decode);
        settings.map_or(Rules::FIRST, |it| it.rules)
    }

    /// Returns whether `replica` can build the group's initial state from this description, and so apply the log from
    /// the first entry. It cannot in two cases:
    ///
    /// * The group is restored from a backup.
    /// * The replica was invited, and the description lacks settings that its format requires.
    pub(crate) fn can_replay_from_start(&self, replica: ReplicaNumber) -> bool {
        self.seed().is_none() && (self.has_required_settings() || self.is_first_member(replica))
    }

    /// Returns the seed, which identifies the initial state of a group that is restored from a backup. Returns `None`
    /// for other groups. A description in the oldest format (`FORMAT`) never has a seed.
    pub(crate) fn seed(&self) -> Option<Seed> {
        Seed::of_options(&self.options).filter(|_| self.format != FORMAT)
    }

    /// Returns the name of the group's keyspace, which is empty for group 0.
    pub(crate) fn keyspace(&self) -> &str {
        &self.keyspace
    }

    /// Returns the field `options`, whose meaning depends on the group. For group 0, it is the genesis.
    pub(crate) fn options(&self) -> &[u8] {
        &self.options
    }

    /// Returns the index of the entry of group 0 that created the group, and the group's stamp.
    pub(crate) fn origin(&self) -> (Index, Stamp) {
        (self.created, self.stamp)
    }

    /// Sets the stamp of a description that was decoded from a checkpoint, which stores the stamp separately.
    pub(crate) fn restore_stamp(&mut self, stamp: Stamp) {
        self.stamp = stamp;
    }

    /// Returns the group's initial Raft configuration, which is the same for all first members.
    pub(crate) fn configuration(&self) -> Option<Configuration> {
        Configuration::decode(&self.configuration).ok()
    }

    /// Returns whether the description has all the settings that its format requires. A description that was taken from
    /// a checkpoint lacks them.
    fn has_required_settings(&self) -> bool {
        let settings = self.settings.as_ref();
        self.format == FORMAT || settings.is_some_and(|settings| !settings.is_empty())
    }

    /// Returns whether the replica is in the group's initial configuration. Other replicas are created by invitation.
    pub(crate) fn is_first_member(&self, replica: ReplicaNumber) -> bool {
        let configuration = self.configuration();
        configuration.is_some_and(|first| first.is_member(replica))
    }

    /// Returns whether the group's initial configuration has a member on `node`, so that group 0 creates a replica
    /// there.
    pub(crate) fn has_first_member_at(&self, node: NodeId) -> bool {
        let configuration = self.configuration();
        configuration.is_some_and(|first| first.members().any(|it| it.node == node))
    }

    /// Encodes the description, followed by its stamp and its settings if it has them.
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
    /// Returns this node's replica of group 0. `incarnation` identifies this node's data directory.
    ///
    /// Returns `None` if the genesis does not list that directory, or if the rules need settings and this binary lacks
    /// group 0's machine. If that machine rejects the genesis as its options, the replica is returned without settings.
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
            configuration: encode_voters(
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
            // Group 0's machine always has the same version number as the rules.
            let wanted = (rules, u32::from(rules.number()));
            let settings = registry.first_settings(machine, &genesis.encode(), wanted);
            new_replica.set_settings(&settings.ok()?);
        }
        Some(new_replica)
    }

    /// Records the settings with which the group starts. Does nothing if `settings` is `None`, which is the case under
    /// the first rules.
    pub(crate) fn set_settings(&mut self, settings: &Option<Vec<u8>>) {
        if let Some(settings) = settings {
            let format = self.description.format.max(FORMAT_WITH_SETTINGS);
            self.description.format = format;
            self.description.settings = Some(settings.clone());
            self.created.description = self.description.encode();
        }
    }

    /// Returns the replica that a leader's invitation asks for. Returns `None` if the invitation cannot be decoded, or
    /// if it asks for a first member, because those are not created by invitation.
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

    /// Returns a tombstone for this node's replicas of a group, up to the replica number `proof.greatest`. `proof` is
    /// the leader's statement that the group has no member on this node. Returns `None` if the proof has no valid
    /// replica number.
    pub(crate) fn tombstone(proof: &Proof, node: NodeId, incarnation: Incarnation) -> Option<Self> {
        let number = proof.greatest;
        let final_config = Configuration {
            voters: vec![Member { number, node }],
            history: proof.history.clone(),
            ..Configuration::default()
        };
        final_config.check().ok()?;
        let mut configuration = Vec::new();
        final_config.encode(&mut configuration);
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

    /// Sets the stamp of the group. Does nothing for the stamp 0, which means that the group has no stamp.
    pub(crate) fn stamp(&mut self, stamp: Stamp) {
        if stamp != Stamp::new(0) {
            self.description.format = FORMAT_WITH_STAMP;
            self.description.stamp = stamp;
            self.created.description = self.description.encode();
        }
    }

    /// Returns this node's replica of a group that group 0 has created, or `None` if the node has no member of it.
    pub(crate) fn of_creation(creation: &Creation, node: NodeId) -> Option<Self> {
        let own = creation.members.iter().find(|member| member.node == node)?;
        let members = creation.members.iter();
        let members = members.map(|member| (member.replica, member.node));
        let description = Description::of_creation(creation, encode_voters(members));
        let number = own.replica;
        Some(Self::new(
            creation.group,
            number,
            own.incarnation,
            &creation.machine,
            description,
        ))
    }

    /// Returns the only replica of a group that restarts empty. `history` is the group's list of forced recoveries,
    /// including this restart.
    pub(crate) fn of_restart(
        creation: &Creation,
        node: NodeId,
        incarnation: Incarnation,
        history: History,
    ) -> Self {
        // Group 0 never gives a first member this number, so this replica cannot be confused with one of the lost first
        // members.
        let number = ReplicaNumber::new(RESTART_NUMBER);
        let recovery_number = history.number();
        let configuration = Configuration {
            voters: vec![Member { number, node }],
            history,
            ..Configuration::default()
        };
        let mut description = Description::of_creation(creation, Vec::new());
        configuration.encode(&mut description.configuration);
        // A group that restarts empty must not wait for the state from a backup.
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

    /// Returns the identity that the running replica keeps.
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

/// Returns the limits of groups that were created under the first rules. They are independent of the current defaults,
/// because old logs must be replayed with the limits that they were written with.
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
fn encode_voters(members: impl Iterator<Item = (ReplicaNumber, NodeId)>) -> Vec<u8> {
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

/// The facts that a replica was created with. Only the recovery number can change, through a forced recovery.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    group: GroupId,
    /// The replica's `created` record.
    created: CreatedRecord,
    /// The decoded `description` of the `created` record.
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

    /// Sets the recovery number, which changes with each forced recovery of the group.
    pub(crate) fn on_recovered(&mut self, recovery_number: u32) {
        self.created.recovery_number = recovery_number;
    }
}
