//! Converts `System`, the state machine of group 0 (the metadata group), to and from a checkpoint (Raft's snapshot). To
//! *freeze* the machine is to copy its state into a value that can be serialized.
//!
//! A cluster keeps running an older version of the machine until its upgrade is finalized, so this file reads and
//! writes the format of every version. From version 4 on, each format begins with the whole previous format, in the
//! field `first`. The new fields follow, and most of them are copies of the `System` fields with the same names.
//!
//! The machine's options, `Founding`, list the cluster's initial nodes, so a checkpoint has no field for those.

use super::access::Grants;
use super::audit::Audit;
use super::backup_times::BackupTimes;
use super::deletions::Deletions;
use super::eras::Eras;
use super::keyspace_creation::CreationSettings;
use super::nodes::Table;
use super::placements::Placements;
use super::policies::StoredPolicies;
use super::system::{Founding, System};
use margay_machine::{Decode, DecodeError, Encode, Machine, Residual, Sink, shared};
use margay_types::Stamp;
use margay_wire::admin::system::{Creation, NodeReplacement};
use margay_wire::admin::{Keyspace, Slots};
use serde::{Deserialize, Serialize};

/// The state of group 0's machine as a checkpoint stores it, in the newest format, that of versions 13 and 14.
#[derive(Clone, Serialize, Deserialize)]
pub struct FrozenSystem {
    first: FrozenSystem11,
    policies: StoredPolicies,
}

/// The format of versions 11 and 12.
#[derive(Clone, Serialize, Deserialize)]
struct FrozenSystem11 {
    first: FrozenSystem10,
    backup_times: BackupTimes,
}

/// The format of version 10.
#[derive(Clone, Serialize, Deserialize)]
struct FrozenSystem10 {
    first: FrozenSystem7,
    grants: Grants,
    audit: Audit,
}

/// The format of versions 7 to 9.
#[derive(Clone, Serialize, Deserialize)]
struct FrozenSystem7 {
    first: FrozenSystem6,
    eras: Eras,
}

/// The format of version 6.
#[derive(Clone, Serialize, Deserialize)]
struct FrozenSystem6 {
    first: FrozenSystem4,
    /// The cluster's table of nodes, if one has been stored.
    table: Option<Table>,
    placements: Placements,
}

/// The format of versions 4 and 5.
#[derive(Clone, Serialize, Deserialize)]
struct FrozenSystem4 {
    first: FrozenSystem3,
    /// For each keyspace that was created in version 4 or later, the hash that identifies the entry which created it.
    stamps: shared::Map<String, Stamp>,
    deletions: Deletions,
    /// The nodes whose data directory was replaced before version 6, by node number (`System::replacements`).
    places: shared::Map<u16, NodeReplacement>,
}

/// The format of version 3.
#[derive(Clone, Serialize, Deserialize)]
struct FrozenSystem3 {
    keyspaces: shared::Map<String, Keyspace>,
    groups: shared::Map<u32, Creation>,
    /// The options and settings with which keyspaces were created (`System::creation_settings`). Keyspaces from the
    /// oldest creation command, `KeyspaceCreate`, have none.
    founded: shared::Map<String, CreationSettings>,
    machines: shared::Map<String, u32>,
    /// The assignment of keys to groups, for each keyspace that spreads its keys over several groups.
    slots: shared::Map<String, Slots>,
}

/// The format of version 2.
#[derive(Serialize, Deserialize)]
struct FrozenSystem2 {
    keyspaces: shared::Map<String, Keyspace>,
    groups: shared::Map<u32, Creation>,
    founded: shared::Map<String, CreationSettings>,
    machines: shared::Map<String, u32>,
}

/// The format of version 1.
#[derive(Serialize, Deserialize)]
struct FrozenSystem1 {
    keyspaces: Vec<Keyspace>,
    groups: Vec<Creation>,
}

impl Residual for System {
    type Frozen = FrozenSystem;

    const FROZEN_SINCE: u32 = 13;

    fn freeze(&self) -> FrozenSystem {
        let first = FrozenSystem6 {
            first: self.freeze_4(),
            table: self.table.clone(),
            placements: self.placements.clone(),
        };
        let eras = self.eras.clone();
        let first = FrozenSystem10 {
            first: FrozenSystem7 { first, eras },
            grants: self.grants.clone(),
            audit: self.audit.clone(),
        };
        let backup_times = self.backup_times.clone();
        FrozenSystem {
            first: FrozenSystem11 {
                first,
                backup_times,
            },
            policies: self.policies.clone(),
        }
    }

    fn restore(options: Founding, frozen: FrozenSystem) -> Self {
        Self {
            policies: frozen.policies,
            ..Self::restore_11(options, frozen.first)
        }
    }

    fn restore_old(version: u32, options: Founding, bytes: &[u8]) -> Result<Self, DecodeError> {
        if version > 12 {
            return Ok(Self::restore(options, FrozenSystem::decode(bytes)?));
        }
        if version > 10 {
            return Ok(Self::restore_11(options, FrozenSystem11::decode(bytes)?));
        }
        if version > 9 {
            return Ok(Self::restore_10(options, FrozenSystem10::decode(bytes)?));
        }
        // Some checkpoints of versions 7 and 8 lack the field `eras`. They are read below, in the format of version 6.
        if version > 6
            && let Ok(frozen) = FrozenSystem7::decode(bytes)
        {
            return Ok(Self::restore_7(options, frozen));
        }
        if version > 5 {
            let (first, eras) = (FrozenSystem6::decode(bytes)?, Eras::default());
            return Ok(Self::restore_7(options, FrozenSystem7 { first, eras }));
        }
        if version > 3 {
            return Ok(Self::restore_4(options, FrozenSystem4::decode(bytes)?));
        }
        if version > 2 {
            return Ok(Self::restore_3(options, FrozenSystem3::decode(bytes)?));
        }
        if version > 1 {
            let frozen = FrozenSystem2::decode(bytes)?;
            return Ok(Self {
                keyspaces: frozen.keyspaces,
                groups: frozen.groups,
                creation_settings: frozen.founded,
                machine_versions: frozen.machines,
                ..Self::new(options)
            });
        }
        let frozen = FrozenSystem1::decode(bytes)?;
        let keyspaces = frozen.keyspaces.into_iter();
        let groups = frozen.groups.into_iter();
        Ok(Self {
            keyspaces: keyspaces.map(|it| (it.name.clone(), it)).collect(),
            groups: groups.map(|it| (it.group.number(), it)).collect(),
            ..Self::new(options)
        })
    }

    fn write_old(version: u32, frozen: &FrozenSystem, sink: &mut dyn Sink) {
        if version > 12 {
            return frozen.encode_to(sink);
        }
        let frozen = &frozen.first;
        if version > 10 {
            return frozen.encode_to(sink);
        }
        let frozen = &frozen.first;
        if version > 9 {
            return frozen.encode_to(sink);
        }
        if version > 6 {
            return frozen.first.encode_to(sink);
        }
        let frozen = &frozen.first.first;
        if version > 5 {
            return frozen.encode_to(sink);
        }
        if version > 3 {
            return frozen.first.encode_to(sink);
        }
        let frozen = &frozen.first.first;
        if version > 2 {
            return frozen.encode_to(sink);
        }
        if version > 1 {
            let frozen = FrozenSystem2 {
                keyspaces: frozen.keyspaces.clone(),
                groups: frozen.groups.clone(),
                founded: frozen.founded.clone(),
                machines: frozen.machines.clone(),
            };
            return frozen.encode_to(sink);
        }
        let keyspaces = frozen.keyspaces.iter();
        let groups = frozen.groups.iter();
        let frozen = FrozenSystem1 {
            keyspaces: keyspaces.map(|(_, keyspace)| keyspace.clone()).collect(),
            groups: groups.map(|(_, creation)| creation.clone()).collect(),
        };
        frozen.encode_to(sink);
    }

    /// Called when the machine is upgraded to a newer version. The state in memory needs no conversion.
    fn raise(self, _: Founding) -> Self {
        self
    }
}

impl System {
    fn freeze_4(&self) -> FrozenSystem4 {
        FrozenSystem4 {
            first: FrozenSystem3 {
                keyspaces: self.keyspaces.clone(),
                groups: self.groups.clone(),
                founded: self.creation_settings.clone(),
                machines: self.machine_versions.clone(),
                slots: self.slots.clone(),
            },
            stamps: self.stamps.clone(),
            deletions: self.deletions.clone(),
            places: self.replacements.clone(),
        }
    }

    fn restore_11(options: Founding, frozen: FrozenSystem11) -> Self {
        Self {
            backup_times: frozen.backup_times,
            ..Self::restore_10(options, frozen.first)
        }
    }

    fn restore_10(options: Founding, frozen: FrozenSystem10) -> Self {
        Self {
            grants: frozen.grants,
            audit: frozen.audit,
            ..Self::restore_7(options, frozen.first)
        }
    }

    fn restore_7(options: Founding, FrozenSystem7 { first, eras }: FrozenSystem7) -> Self {
        let mut system = Self::restore_4(options, first.first);
        system.placements = first.placements;
        system.eras = eras;
        if let Some(table) = first.table {
            system.put_table(table);
        }
        system
    }

    fn restore_4(options: Founding, frozen: FrozenSystem4) -> Self {
        let mut system = Self {
            stamps: frozen.stamps,
            deletions: frozen.deletions,
            replacements: frozen.places,
            ..Self::restore_3(options, frozen.first)
        };
        system.apply_replacements();
        system
    }

    fn restore_3(options: Founding, frozen: FrozenSystem3) -> Self {
        Self {
            keyspaces: frozen.keyspaces,
            groups: frozen.groups,
            creation_settings: frozen.founded,
            machine_versions: frozen.machines,
            slots: frozen.slots,
            ..Self::new(options)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::{GroupId, Index};

    fn system() -> System {
        let mut system = System::new(Founding::default());
        let keyspace = Keyspace {
            name: "jobs".to_owned(),
            machine: "queue".to_owned(),
            machine_version: 1,
            created: Index::new(2),
            groups: vec![GroupId::new(1), GroupId::new(2)],
        };
        let slots = Slots::even(&keyspace.groups).unwrap();
        system.slots.insert(keyspace.name.clone(), slots);
        system.machine_versions.insert("queue".to_owned(), 7);
        system.stamps.insert("jobs".to_owned(), Stamp::new(8));
        system.keyspaces.insert(keyspace.name.clone(), keyspace);
        system
    }

    /// Without `eras`, a restarted replica would give a new keyspace other fencing tokens than its peers do.
    #[test]
    fn checkpoints_keep_eras_from_version_7_on() {
        let mut system = system();
        system.eras = postcard::from_bytes(&[0, 5]).unwrap();
        for version in 6..System::VERSION {
            let mut bytes = Vec::new();
            System::write_old(version, &system.freeze(), &mut bytes);
            let read = System::restore_old(version, Founding::default(), &bytes).unwrap();
            let era = if version > 6 { 5 } else { 0 };
            assert_eq!(read.eras.next_era_for("jobs"), era, "version {version}");
        }
        let mut without = Vec::new();
        System::write_old(6, &system.freeze(), &mut without);
        assert!(System::restore_old(8, Founding::default(), &without).is_ok());
    }

    /// Until the upgrade to version 13 is finalized, nodes may be downgraded to a binary without `policies`.
    #[test]
    fn only_checkpoints_of_version_13_have_policies() {
        let written = |system: &System, version| {
            let mut bytes = Vec::new();
            System::write_old(version, &system.freeze(), &mut bytes);
            bytes
        };
        let mut growing = system();
        growing
            .policies
            .set_replica_target(GroupId::new(1), Some(5), Index::new(3));
        assert_eq!(written(&growing, 12), written(&system(), 12));
        let bytes = written(&growing, 13);
        assert_ne!(bytes, written(&system(), 13));
        let read = System::restore_old(13, Founding::default(), &bytes).unwrap();
        assert_eq!(written(&read, 13), bytes);
    }

    /// While the cluster runs version 2, nodes may be downgraded to a binary without `slots`.
    #[test]
    fn each_version_reads_what_it_wrote() {
        let frozen = system().freeze();
        for (version, has_machines, has_slots) in
            [(1, false, false), (2, true, false), (3, true, true)]
        {
            let mut bytes = Vec::new();
            System::write_old(version, &frozen, &mut bytes);
            let read = System::restore_old(version, Founding::default(), &bytes).unwrap();
            assert!(read.keyspaces.get("jobs").is_some(), "version {version}");
            assert_eq!(read.machine_versions.get("queue").is_some(), has_machines);
            assert_eq!(read.slots.contains_key("jobs"), has_slots);
        }
        let read = System::restore(Founding::default(), frozen);
        assert!(read.slots.contains_key("jobs") && read.stamps.contains_key("jobs"));
    }
}
