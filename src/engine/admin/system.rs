//! The state machine of group 0, the Raft group that replicates the cluster's own metadata: its nodes, keyspaces and
//! groups. A keyspace is a named set of Raft groups. This file defines the state, lists all operations, and implements
//! the simple ones.
//!
//! The machine starts from the cluster's initial configuration (`Founding`). It does not create replicas itself:
//!
//! 1. A command such as `KeyspaceCreate` records a keyspace and its groups. Each group gets the next id, and its first
//!    members.
//! 2. Each node uses the query `Creations` to list the groups that were created after a given log index.
//! 3. The node creates its own replicas of these groups, in the same order.
//!
//! The versions of the machine added the following:
//!
//! * Version 2 limits the size of a keyspace's settings, and the total size of all names. It records the settings with
//!   which groups start. It also records which version of each application state machine all nodes support.
//! * Version 3 can spread the keys of a keyspace over its groups. Each key belongs to a *slot*, and each slot to a
//!   group.
//! * Version 4 deletes keyspaces. It also gives groups a *stamp*, which tells them apart if group 0 loses entries and
//!   assigns an id twice: see `deletions`. And it lets a lost node be replaced: see `node_replacements`.
//! * Version 6 lets the nodes and the members of groups change: see `nodes` and `placements`.
//! * Version 7 keeps the fencing tokens of a re-created keyspace above the earlier ones: see `eras`.
//! * Version 9 restores keyspaces from backups: see `restoring`.
//! * Version 10 stores roles and an audit log: see `access` and `audit`.
//! * Version 11 shares the capacity of the audit log fairly among operators, and records the times of backups: see
//!   `backup_times`.
//! * Version 13 stores the number of voters to which a group should grow, and its preferred leader: see `policies`.
//! * Version 14 changes nothing here. The machine's version always equals the cluster's rules.
//!
//! Invariants, as long as group 0 loses no committed entries:
//! * Group ids are assigned in ascending order and never reused.
//! * The index at which a group was created never changes. A node that has handled all creations up to some index
//!   therefore only needs to ask for later ones.

use super::access::Grants;
use super::audit::Audit;
use super::backup_times::BackupTimes;
use super::deletions::Deletions;
use super::eras::Eras;
use super::keyspace_creation::CreationSettings;
use super::nodes::Table;
use super::placements::Placements;
use super::policies::StoredPolicies;
use margay_machine::{Answer, Apply, Commit, Context, Machine, Never, View, operations, shared};
use margay_types::Stamp;
use margay_wire::admin::GroupsCountOn;
use margay_wire::admin::access::{AccessChange, AccessRead};
use margay_wire::admin::audit::{AuditAppend, AuditRequest, AuditStored};
use margay_wire::admin::backup::{KeyspaceRestore, RestorePlace};
use margay_wire::admin::backup_times::{BackupFinished, BackupTimesRequest};
use margay_wire::admin::placement::{
    GroupsOn, KeyspacePlace, KeyspacePlaceSpread, PlacementsEdit, PlacementsRead, PoliciesRead,
    SettingPut,
};
use margay_wire::admin::system::{
    CreateSpreadWithSettings, CreateWithSettings, Creation, CreationList, Creations, Directory,
    DirectoryAnswer, InitialSettings, MachineVersions, MachinesRaise, NodeChangeCheck,
    NodeReplacement, NodeRows, PlaceChange, Places, SpreadKeyspaces,
};
use margay_wire::admin::{
    CensusRequest, Keyspace, KeyspaceCreate, KeyspaceDelete, KeyspaceList, KeyspaceListRequest,
    KeyspaceSlots, LastGroup, MapNode, NodeChange, Slots,
};

pub use super::founding::Founding;

/// The state machine of group 0, which stores the cluster's metadata: nodes, keyspaces, groups, settings and roles.
pub struct System {
    /// The current nodes of the cluster, sorted by node number.
    pub(super) nodes: Vec<MapNode>,
    /// The nodes with which the cluster was formed.
    pub(super) initial_nodes: Vec<MapNode>,
    /// The table of current and former nodes. `None` until a command to change the nodes first succeeds under version 6
    /// or later.
    pub(super) table: Option<Table>,
    pub(super) keyspaces: shared::Map<String, Keyspace>,
    /// The groups by id, which is also the order of creation.
    pub(super) groups: shared::Map<u32, Creation>,
    /// The options and settings with which each keyspace was created, by name. A keyspace that was created by
    /// `KeyspaceCreate`, the command of version 1, has no entry.
    pub(super) creation_settings: shared::Map<String, CreationSettings>,
    /// For each application state machine, by name, a version that all nodes support. They may support later ones too.
    pub(super) machine_versions: shared::Map<String, u32>,
    /// The assignment of slots to groups for each keyspace, by name. A keyspace that stores all keys in its first group
    /// has no entry.
    pub(super) slots: shared::Map<String, Slots>,
    /// The stamp of each keyspace's groups, by the keyspace's name. Keyspaces from before version 4 have no entry.
    pub(super) stamps: shared::Map<String, Stamp>,
    /// The records of deleted keyspaces.
    pub(super) deletions: Deletions,
    /// The data that keeps the fencing tokens of a re-created keyspace above the earlier ones.
    pub(super) eras: Eras,
    /// The nodes whose original data directory was replaced before version 6, by node number. Later replacements are in
    /// `table`.
    pub(super) replacements: shared::Map<u16, NodeReplacement>,
    pub(super) placements: Placements,
    /// The roles that users have been granted.
    pub(super) grants: Grants,
    pub(super) audit: Audit,
    pub(super) backup_times: BackupTimes,
    pub(super) policies: StoredPolicies,
}

// Assigns each command and query its id. `residual` declares that the machine serialises its own state, which the
// module `checkpoint` does.
operations! { System {
    command 1 KeyspaceCreate;
    command 3 CreateWithSettings;
    command 4 MachinesRaise;
    command 5 CreateSpreadWithSettings;
    command 6 KeyspaceDelete;
    command 7 PlaceChange;
    command 8 NodeChange;
    command 30 GroupsCountOn;
    command 16 KeyspacePlace;
    command 17 KeyspacePlaceSpread;
    command 18 PlacementsEdit;
    command 19 SettingPut;
    command 40 RestorePlace;
    command 50 AccessChange;
    command 51 AuditAppend;
    command 53 BackupFinished;
    query 1 Creations;
    query 2 Directory;
    query 3 KeyspaceListRequest;
    query 4 InitialSettings;
    query 5 MachineVersions;
    query 6 SpreadKeyspaces;
    query 7 CensusRequest;
    query 8 Places;
    query 9 NodeRows;
    query 10 NodeChangeCheck;
    query 30 LastGroup;
    query 16 PlacementsRead;
    query 17 GroupsOn;
    query 18 PoliciesRead;
    query 40 KeyspaceRestore;
    query 50 AccessRead;
    query 51 AuditRequest;
    query 52 AuditStored;
    query 53 BackupTimesRequest;
    residual
} }

/// The maximum size of a keyspace's encoded settings, in bytes. The machine's options take up most of it. Larger
/// settings are refused with `BadOptions`.
/// Test: `options_and_names_have_a_bound`.
pub const SETTINGS_BYTES_MAX: usize = crate::limits::OPTIONS_BYTES_MAX;
/// The maximum total size of the names of all keyspaces and their machines, in bytes. The cluster map for clients
/// contains these names and all groups, and must fit in one frame. A keyspace that would exceed the limit is refused
/// with `BadGroupCount { max: 0 }`.
/// Test: `options_and_names_have_a_bound`.
pub const NAMES_BYTES_MAX: usize = 256 << 10;

impl Machine for System {
    type Options = Founding;
    type Event = Never;
    const VERSION: u32 = 14;
    const VERSION_OLDEST: u32 = 1;

    fn new(options: Founding) -> Self {
        Self {
            nodes: options.nodes(),
            initial_nodes: options.nodes(),
            table: None,
            keyspaces: shared::Map::new(),
            groups: shared::Map::new(),
            creation_settings: shared::Map::new(),
            machine_versions: shared::Map::new(),
            slots: shared::Map::new(),
            stamps: shared::Map::new(),
            deletions: Deletions::default(),
            eras: Eras::default(),
            replacements: shared::Map::new(),
            placements: Placements::new(options.rules()),
            grants: Grants::default(),
            audit: Audit::default(),
            backup_times: BackupTimes::default(),
            policies: StoredPolicies::default(),
        }
    }
}

impl Apply<MachinesRaise> for System {
    type Output = ();

    /// Records that all nodes support the given versions of application state machines. A recorded version is never
    /// lowered.
    fn apply(&mut self, commit: Commit<MachinesRaise>, _: &mut Context<Self>) {
        for (name, version) in commit.command.machines {
            let known = self.machine_versions.get_or_insert_with(&name, || version);
            *known = version.max(*known);
        }
    }
}

impl Answer<InitialSettings> for System {
    type Output<'a> = Option<Vec<u8>>;

    /// Returns the encoded settings with which a keyspace was created.
    fn answer(&self, query: InitialSettings, _: &View) -> Option<Vec<u8>> {
        let creation_settings = self.creation_settings.get(&query.keyspace);
        creation_settings.map(|creation_settings| creation_settings.settings.clone())
    }
}

impl Answer<MachineVersions> for System {
    type Output<'a> = Vec<(String, u32)>;

    fn answer(&self, _: MachineVersions, _: &View) -> Vec<(String, u32)> {
        let machine_versions = self.machine_versions.iter();
        machine_versions
            .map(|(name, version)| (name.clone(), *version))
            .collect()
    }
}

impl Answer<SpreadKeyspaces> for System {
    type Output<'a> = Vec<KeyspaceSlots>;

    fn answer(&self, _: SpreadKeyspaces, _: &View) -> Vec<KeyspaceSlots> {
        let known = self.slots.iter();
        let known = known.map(|(keyspace, slots)| KeyspaceSlots {
            keyspace: keyspace.clone(),
            slots: slots.clone(),
        });
        known.collect()
    }
}

impl Answer<Creations> for System {
    type Output<'a> = CreationList;

    fn answer(&self, query: Creations, _: &View) -> CreationList {
        // Fast path: a node repeats this query as group 0 applies entries, and few entries create a group.
        if self
            .groups
            .last()
            .is_none_or(|(_, last)| last.created <= query.above)
        {
            return CreationList {
                creations: Vec::new(),
            };
        }
        let creations = self.groups.iter().map(|(_, creation)| creation);
        let above = creations.filter(|creation| creation.created > query.above);
        CreationList {
            creations: above.cloned().collect(),
        }
    }
}

impl Answer<Directory> for System {
    type Output<'a> = DirectoryAnswer;

    /// Returns the nodes, keyspaces and groups for the cluster map that clients receive.
    fn answer(&self, _: Directory, _: &View) -> DirectoryAnswer {
        DirectoryAnswer {
            nodes: self.nodes.clone(),
            keyspaces: self
                .keyspaces
                .iter()
                .map(|(_, keyspace)| keyspace.clone())
                .collect(),
            groups: self
                .groups
                .iter()
                .map(|(_, creation)| self.map_entry_of(creation))
                .collect(),
        }
    }
}

impl Answer<KeyspaceListRequest> for System {
    type Output<'a> = KeyspaceList;

    fn answer(&self, _: KeyspaceListRequest, view: &View) -> KeyspaceList {
        let keyspaces = self
            .keyspaces
            .iter()
            .map(|(_, keyspace)| keyspace.clone())
            .collect();
        KeyspaceList {
            index: view.index,
            keyspaces,
        }
    }
}

#[cfg(test)]
#[path = "system_tests.rs"]
mod tests;
