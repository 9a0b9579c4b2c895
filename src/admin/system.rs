//! The machine of group 0. It replicates the list of nodes, keyspaces and groups.
//!
//! ```text
//!   genesis (options) ──> nodes
//!   KeyspaceCreate    ──> keyspace ──> n groups with the next n ids, each with its first members
//!                                          │
//!   Creations { above } <──────────────────┘   the groups that a node creates, in the same order
//! ```
//!
//! Version 2 limits the size of a keyspace's settings and names, because every map contains the names. It also records
//! the settings with which groups start, and the versions of machines that all nodes have. Version 3 can spread the
//! keys of a keyspace over its groups, by slots. Version 4 stamps groups and deletes keyspaces: see `deletions`.
//!
//! Invariants:
//! * Group ids are assigned in ascending order and never reused.
//! * The index at which a group was created never changes. So a node that has handled everything up to an index of
//!   group 0 never creates another group for that index or a lower one.

use super::deletions::Deletions;
use super::nodes::Table;
use crate::limits::{GROUPS_PER_KEYSPACE_MAX, GROUPS_PER_NODE_MAX, REPLICAS_DEFAULT};
use margay_machine::{
    Answer, Apply, Commit, Context, Machine, Never, Settings, View, operations, shared,
};
use margay_types::{GroupId, Index, NodeId, ReplicaNumber, Stamp};
use margay_wire::admin::GroupsCountOn;
use margay_wire::admin::system::{
    BirthSettings, Creation, CreationList, CreationMember, Creations, Directory, DirectoryAnswer,
    DirectoryGroup, KeyspaceFound, KeyspaceFoundSpread, MachineVersions, MachinesRaise,
    NodeChangeCheck, NodeRows, PlaceChange, Placed, Places, SpreadKeyspaces,
};
use margay_wire::admin::{
    CensusRequest, Keyspace, KeyspaceCreate, KeyspaceCreated, KeyspaceDelete, KeyspaceList,
    KeyspaceListRequest, KeyspaceRefusal, KeyspaceSlots, MapNode, NodeChange, Slots, SpreadCreated,
};
use margay_wire::genesis::{NODES_MAX, check_name};
use serde::{Deserialize, Serialize};

pub use super::founding::Founding;

/// The state of group 0's machine.
pub struct System {
    /// The nodes that are not gone, by number.
    pub(super) nodes: Vec<MapNode>,
    /// The nodes of the genesis.
    pub(super) founders: Vec<MapNode>,
    /// `None` until the nodes change under version 6.
    pub(super) table: Option<Table>,
    pub(super) keyspaces: shared::Map<String, Keyspace>,
    /// The groups by id, which is also the order of creation.
    pub(super) groups: shared::Map<u32, Creation>,
    /// How each keyspace was created, by name. Keyspaces that version 1 created are missing.
    pub(super) founded: shared::Map<String, Founded>,
    /// For each machine that keyspaces use, the version that all nodes have.
    pub(super) machines: shared::Map<String, u32>,
    /// The slots of each keyspace, by name. Keyspaces whose first group has all slots are missing.
    pub(super) slots: shared::Map<String, Slots>,
    /// The stamp of each keyspace's groups, by name. Keyspaces that older versions created are missing.
    pub(super) stamps: shared::Map<String, Stamp>,
    pub(super) deletions: Deletions,
    /// The nodes whose data directory is not that of the genesis, by number.
    pub(super) places: shared::Map<u16, Placed>,
}

/// How a keyspace was created.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Founded {
    /// The options as the user typed them. With them, a repeated request is recognised even if a later version has
    /// other defaults.
    asked: Vec<u8>,
    /// The settings with which its groups started.
    settings: Vec<u8>,
}

operations! { System {
    command 1 KeyspaceCreate;
    command 3 KeyspaceFound;
    command 4 MachinesRaise;
    command 5 KeyspaceFoundSpread;
    command 6 KeyspaceDelete;
    command 7 PlaceChange;
    command 8 NodeChange;
    command 30 GroupsCountOn;
    query 1 Creations;
    query 2 Directory;
    query 3 KeyspaceListRequest;
    query 4 BirthSettings;
    query 5 MachineVersions;
    query 6 SpreadKeyspaces;
    query 7 CensusRequest;
    query 8 Places;
    query 9 NodeRows;
    query 10 NodeChangeCheck;
    residual
} }

/// Size limit of a keyspace's settings, in bytes. Options take up most of it. Larger ones are refused with
/// `BadOptions`.
/// Test: `options_and_names_have_a_bound`.
pub const SETTINGS_BYTES_MAX: usize = 64 << 10;
/// Size limit of the names of all keyspaces and their machines together, in bytes. Every map contains them, and must
/// fit in a frame together with the groups. More are refused with `BadGroupCount`, with a maximum of 0.
/// Test: `options_and_names_have_a_bound`.
pub const NAMES_BYTES_MAX: usize = 256 << 10;

impl Machine for System {
    type Options = Founding;
    type Event = Never;
    const VERSION: u32 = 6;
    const VERSION_OLDEST: u32 = 1;

    fn new(options: Founding) -> Self {
        Self {
            nodes: options.nodes(),
            founders: options.nodes(),
            table: None,
            keyspaces: shared::Map::new(),
            groups: shared::Map::new(),
            founded: shared::Map::new(),
            machines: shared::Map::new(),
            slots: shared::Map::new(),
            stamps: shared::Map::new(),
            deletions: Deletions::default(),
            places: shared::Map::new(),
        }
    }
}

impl System {
    fn groups_max(&self) -> u32 {
        let used = u32::try_from(self.groups.len()).unwrap_or(u32::MAX);
        let node_max = u32::try_from(GROUPS_PER_NODE_MAX).unwrap_or(u32::MAX);
        node_max
            .saturating_sub(used + 1)
            .min(GROUPS_PER_KEYSPACE_MAX)
    }

    fn check(&self, wanted: &KeyspaceCreate, replicas: u16) -> Result<(), KeyspaceRefusal> {
        if check_name("keyspace name", &wanted.name).is_err() {
            return Err(KeyspaceRefusal::BadName);
        }
        let max = self.groups_max();
        if wanted.groups == 0 || wanted.groups > max {
            return Err(KeyspaceRefusal::BadGroupCount { max });
        }
        // A group has no more voters than group 0 can be founded with.
        let max = u16::try_from(self.nodes.len().min(NODES_MAX)).unwrap_or(u16::MAX);
        if replicas == 0 || replicas > max {
            return Err(KeyspaceRefusal::BadReplicaCount { max });
        }
        Ok(())
    }

    /// The additional checks of version 2, which keep the map from growing too large.
    fn check_bounds(
        &self,
        wanted: &KeyspaceCreate,
        settings: &[u8],
    ) -> Result<(), KeyspaceRefusal> {
        if check_name("machine name", &wanted.machine).is_err() {
            return Err(KeyspaceRefusal::UnknownMachine);
        }
        if wanted.options.len() > SETTINGS_BYTES_MAX || settings.len() > SETTINGS_BYTES_MAX {
            return Err(KeyspaceRefusal::BadOptions);
        }
        let names = |keyspace: &str, machine: &str| keyspace.len() + machine.len();
        let known = self.keyspaces.iter();
        let known = known.map(|(name, keyspace)| names(name, &keyspace.machine));
        let all = known.sum::<usize>() + names(&wanted.name, &wanted.machine);
        if all > NAMES_BYTES_MAX {
            return Err(KeyspaceRefusal::BadGroupCount { max: 0 });
        }
        Ok(())
    }

    /// The members of a group: consecutive nodes, starting at a different one for each group, so that the replicas are
    /// spread.
    fn members(&self, group: GroupId, replicas: u16) -> Vec<CreationMember> {
        let first = group.number() as usize;
        let mut members: Vec<CreationMember> = (0..usize::from(replicas))
            .filter_map(|offset| self.nodes.get((first + offset) % self.nodes.len()))
            .map(|node| CreationMember {
                node: node.node,
                replica: ReplicaNumber::new(0),
                incarnation: node.incarnation,
            })
            .collect();
        members.sort_by_key(|member| member.node);
        for (number, member) in (1_u16..).zip(&mut members) {
            member.replica = ReplicaNumber::new(number);
        }
        members
    }

    /// The first id that no group ever had. Id 0 is this group.
    fn next_group(&self) -> u32 {
        let last = self.groups.last().map_or(0, |(last, _)| *last);
        last.max(self.deletions.last_group) + 1
    }

    fn group_of(creation: &Creation) -> DirectoryGroup {
        let members: Vec<NodeId> = creation.members.iter().map(|member| member.node).collect();
        DirectoryGroup {
            group: creation.group,
            incarnation: 0,
            members,
        }
    }
}

impl System {
    /// Creates a keyspace. Its name must not exist yet.
    fn create(&mut self, created: Index, wanted: KeyspaceCreate) -> KeyspaceCreated {
        let nodes = u16::try_from(self.nodes.len()).unwrap_or(u16::MAX);
        let replicas = if wanted.replicas == 0 {
            REPLICAS_DEFAULT.min(nodes)
        } else {
            wanted.replicas
        };
        if let Err(refusal) = self.check(&wanted, replicas) {
            return KeyspaceCreated::Refused(refusal);
        }
        let first = self.next_group();
        let groups: Vec<GroupId> = (first..first + wanted.groups).map(GroupId::new).collect();
        for group in &groups {
            let creation = Creation {
                group: *group,
                created,
                keyspace: wanted.name.clone(),
                machine: wanted.machine.clone(),
                machine_version: wanted.machine_version,
                options: wanted.options.clone(),
                members: self.members(*group, replicas),
            };
            self.groups.insert(group.number(), creation);
        }
        let keyspace = Keyspace {
            name: wanted.name,
            machine: wanted.machine,
            machine_version: wanted.machine_version,
            created,
            groups,
        };
        self.keyspaces
            .insert(keyspace.name.clone(), keyspace.clone());
        KeyspaceCreated::Created(keyspace)
    }

    /// Creates a keyspace and records its settings, unless its name already exists.
    fn found(&mut self, created: Index, command: KeyspaceFound, keys: Keys) -> KeyspaceCreated {
        let KeyspaceFound { asked, settings } = command;
        let Some(in_force) = Settings::decode(&settings) else {
            return KeyspaceCreated::Refused(KeyspaceRefusal::BadOptions);
        };
        let options = Options::Both {
            asked: &asked.options,
            whole: in_force.options,
        };
        if let Some(existing) = self.existing(&asked, options, keys) {
            return existing;
        }
        if let Err(refusal) = self.check_bounds(&asked, &settings) {
            return KeyspaceCreated::Refused(refusal);
        }
        let machine_version = in_force.machine_version;
        let mut wanted = KeyspaceCreate {
            machine_version,
            ..asked
        };
        // The options are stored once, with the keyspace, and not again for each group.
        let asked = std::mem::take(&mut wanted.options);
        let are_spread = keys.are_spread_over(wanted.groups);
        let created = self.create(created, wanted);
        if let KeyspaceCreated::Created(keyspace) = &created {
            let founded = Founded { asked, settings };
            self.founded.insert(keyspace.name.clone(), founded);
            self.machines
                .get_or_insert_with(&keyspace.machine, || machine_version);
            if are_spread && let Some(slots) = Slots::even(&keyspace.groups) {
                self.slots.insert(keyspace.name.clone(), slots);
            }
        }
        created
    }

    /// The answer when a keyspace with this name exists: whether the same request created it. `None` when the name is
    /// free.
    fn existing(
        &self,
        wanted: &KeyspaceCreate,
        options: Options<'_>,
        keys: Keys,
    ) -> Option<KeyspaceCreated> {
        let known = self.keyspaces.get(&wanted.name)?;
        let is_same = known.machine == wanted.machine
            && known.groups.len() as u64 == u64::from(wanted.groups)
            && self.has_options(known, options)
            && self.slots.contains_key(&known.name) == keys.are_spread_over(wanted.groups);
        Some(if is_same {
            KeyspaceCreated::Existed(known.clone())
        } else {
            KeyspaceCreated::Refused(KeyspaceRefusal::Exists)
        })
    }

    fn has_options(&self, keyspace: &Keyspace, options: Options<'_>) -> bool {
        let Options::Both { asked, whole } = options else {
            return true;
        };
        if let Some(founded) = self.founded.get(&keyspace.name) {
            let known = Settings::decode(&founded.settings);
            return founded.asked == asked || known.is_some_and(|known| known.options == whole);
        }
        let first = keyspace.groups.first();
        let first = first.and_then(|first| self.groups.get(&first.number()));
        first.is_none_or(|first| first.options == asked)
    }
}

/// The options that a repeated request must have.
#[derive(Clone, Copy)]
enum Options<'a> {
    /// Any options, as in version 1.
    Ignored,
    /// The same as before, either as typed or with the defaults filled in.
    Both { asked: &'a [u8], whole: &'a [u8] },
}

/// Where the keys of a keyspace are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Keys {
    InFirstGroup,
    Spread,
}

impl Keys {
    /// With a single group, that group has all slots in any case.
    fn are_spread_over(self, groups: u32) -> bool {
        self == Self::Spread && groups > 1
    }
}

impl Apply<KeyspaceCreate> for System {
    type Output = KeyspaceCreated;
    /// The answer has the groups of the keyspace, at up to five bytes each, and the names.
    const OUTPUT_BYTES_MAX: usize = 16 << 10;

    fn apply(
        &mut self,
        commit: Commit<KeyspaceCreate>,
        context: &mut Context<Self>,
    ) -> KeyspaceCreated {
        let wanted = commit.command;
        if let Some(existing) = self.existing(&wanted, Options::Ignored, Keys::InFirstGroup) {
            return existing;
        }
        if context.version() > 1
            && let Err(refusal) = self.check_bounds(&wanted, &[])
        {
            return KeyspaceCreated::Refused(refusal);
        }
        let created = self.create(commit.index, wanted);
        self.stamp(&created, commit.time, context.version());
        created
    }
}

impl Apply<KeyspaceFound> for System {
    type Output = KeyspaceCreated;
    const OUTPUT_BYTES_MAX: usize = 16 << 10;

    fn apply(
        &mut self,
        commit: Commit<KeyspaceFound>,
        context: &mut Context<Self>,
    ) -> KeyspaceCreated {
        let created = self.found(commit.index, commit.command, Keys::InFirstGroup);
        self.stamp(&created, commit.time, context.version());
        created
    }
}

impl Apply<KeyspaceFoundSpread> for System {
    type Output = SpreadCreated;
    const OUTPUT_BYTES_MAX: usize = 16 << 10;

    fn apply(
        &mut self,
        commit: Commit<KeyspaceFoundSpread>,
        context: &mut Context<Self>,
    ) -> SpreadCreated {
        let KeyspaceFoundSpread(found) = commit.command;
        let created = self.found(commit.index, found, Keys::Spread);
        self.stamp(&created, commit.time, context.version());
        SpreadCreated::Answered(created)
    }
}

impl Apply<MachinesRaise> for System {
    type Output = ();

    fn apply(&mut self, commit: Commit<MachinesRaise>, _: &mut Context<Self>) {
        for (name, version) in commit.command.machines {
            let known = self.machines.get_or_insert_with(&name, || version);
            *known = version.max(*known);
        }
    }
}

impl Answer<BirthSettings> for System {
    type Output<'a> = Option<Vec<u8>>;

    fn answer(&self, query: BirthSettings, _: &View) -> Option<Vec<u8>> {
        let founded = self.founded.get(&query.keyspace);
        founded.map(|founded| founded.settings.clone())
    }
}

impl Answer<MachineVersions> for System {
    type Output<'a> = Vec<(String, u32)>;

    fn answer(&self, _: MachineVersions, _: &View) -> Vec<(String, u32)> {
        let machines = self.machines.iter();
        machines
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
        let creations = self.groups.iter().map(|(_, creation)| creation);
        let above = creations.filter(|creation| creation.created > query.above);
        CreationList {
            creations: above.cloned().collect(),
        }
    }
}

impl Answer<Directory> for System {
    type Output<'a> = DirectoryAnswer;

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
                .map(|(_, creation)| Self::group_of(creation))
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
