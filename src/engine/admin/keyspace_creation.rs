//! Creates keyspaces. Since version 6 the leader chooses the first members of their groups. Before, apply does.

use super::policies;
use super::system::{NAMES_BYTES_MAX, SETTINGS_BYTES_MAX, System};
use crate::limits::{GROUPS_PER_KEYSPACE_MAX, GROUPS_PER_NODE_MAX, REPLICAS_DEFAULT};
use margay_machine::{Apply, Commit, Context, Settings};
use margay_types::{GroupId, Index, LogTime, NodeId, ReplicaNumber};
use margay_wire::admin::placement::{KeyspacePlace, KeyspacePlaceSpread};
use margay_wire::admin::system::{Creation, CreationMember, KeyspaceFound, KeyspaceFoundSpread};
use margay_wire::admin::{
    Keyspace, KeyspaceCreate, KeyspaceCreated, KeyspaceRefusal, Slots, SpreadCreated,
};
use margay_wire::genesis::{NODES_MAX, check_name};
use serde::{Deserialize, Serialize};

/// Most groups of a cluster, so that its map fits in a frame. More are refused with `BadGroupCount`.
/// Test: `a_keyspace_takes_so_many_groups_and_all_together_as_many_as_a_node_may_have`.
pub(super) const GROUPS_PER_CLUSTER_MAX: usize = 24_576;

/// The nodes that the leader chose for each group, in the order of their replica numbers. `None` in older commands.
type ChosenMembers<'a> = Option<&'a [Vec<NodeId>]>;

/// How a keyspace was created.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct CreationSettings {
    /// The options as the user typed them. With them, a repeated request is recognised even if a later version has
    /// other defaults.
    asked: Vec<u8>,
    /// The settings with which its groups started.
    pub(super) settings: Vec<u8>,
}

impl System {
    /// With chosen members, the leader has checked the limit of each node.
    pub(super) fn groups_max(&self, chosen: ChosenMembers<'_>) -> u32 {
        let used = u32::try_from(self.groups.len()).unwrap_or(u32::MAX);
        let max = chosen.map_or(GROUPS_PER_NODE_MAX, |_| GROUPS_PER_CLUSTER_MAX);
        u32::try_from(max)
            .unwrap_or(u32::MAX)
            .saturating_sub(used + 1)
            .min(GROUPS_PER_KEYSPACE_MAX)
    }

    fn check(
        &self,
        wanted: &KeyspaceCreate,
        replicas: u16,
        chosen: ChosenMembers<'_>,
    ) -> Result<(), KeyspaceRefusal> {
        if check_name("keyspace name", &wanted.name).is_err() {
            return Err(KeyspaceRefusal::BadName);
        }
        let max = self.groups_max(chosen);
        if wanted.groups == 0 || wanted.groups > max {
            return Err(KeyspaceRefusal::BadGroupCount { max });
        }
        // A group has no more voters than group 0 can be founded with.
        let max = u16::try_from(self.nodes.len().min(NODES_MAX)).unwrap_or(u16::MAX);
        let is_fit = |nodes: &Vec<NodeId>| {
            let members = self.chosen_members(nodes);
            (1..=usize::from(max)).contains(&nodes.len()) && members.len() == nodes.len()
        };
        let are_fit =
            chosen.is_none_or(|all| all.len() == wanted.groups as usize && all.iter().all(is_fit));
        if replicas == 0 || replicas > max || !are_fit {
            return Err(KeyspaceRefusal::BadReplicaCount { max });
        }
        Ok(())
    }

    /// The additional checks of version 2, which keep the map from growing too large.
    pub(super) fn check_bounds(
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

    /// The members on these nodes. It lacks a node that is gone by now, or is named twice.
    fn chosen_members(&self, nodes: &[NodeId]) -> Vec<CreationMember> {
        let members = (1_u16..).zip(nodes).filter_map(|(number, node)| {
            let known = self.nodes.iter().find(|known| known.node == *node)?;
            let is_once = nodes.iter().filter(|other| *other == node).count() == 1;
            is_once.then_some(CreationMember {
                node: *node,
                replica: ReplicaNumber::new(number),
                incarnation: known.incarnation,
            })
        });
        members.collect()
    }

    /// The first id that no group ever had. Id 0 is this group.
    pub(super) fn next_group(&self) -> u32 {
        let last = self.groups.last().map_or(0, |(last, _)| *last);
        last.max(self.deletions.last_group) + 1
    }

    /// Creates a keyspace. Its name must not exist yet.
    fn create(
        &mut self,
        created: Index,
        wanted: KeyspaceCreate,
        chosen: ChosenMembers<'_>,
    ) -> KeyspaceCreated {
        let nodes = u16::try_from(self.nodes.len()).unwrap_or(u16::MAX);
        let replicas = if wanted.replicas == 0 {
            REPLICAS_DEFAULT.min(nodes)
        } else {
            wanted.replicas
        };
        if let Err(refusal) = self.check(&wanted, replicas, chosen) {
            return KeyspaceCreated::Refused(refusal);
        }
        let first = self.next_group();
        let groups: Vec<GroupId> = (first..first + wanted.groups).map(GroupId::new).collect();
        for (at, group) in groups.iter().enumerate() {
            let creation = Creation {
                group: *group,
                created,
                keyspace: wanted.name.clone(),
                machine: wanted.machine.clone(),
                machine_version: wanted.machine_version,
                options: wanted.options.clone(),
                members: match chosen {
                    Some(all) => self.chosen_members(&all[at]),
                    None => self.members(*group, replicas),
                },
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
    fn create_with_settings(
        &mut self,
        created: Index,
        command: KeyspaceFound,
        keys: KeyDistribution,
        chosen: ChosenMembers<'_>,
    ) -> KeyspaceCreated {
        let KeyspaceFound { asked, settings } = command;
        let Some(in_force) = Settings::decode(&settings) else {
            return KeyspaceCreated::Refused(KeyspaceRefusal::BadOptions);
        };
        let options = ExpectedOptions::Both {
            asked: &asked.options,
            with_defaults: in_force.options,
        };
        if let Some(existing) = self.existing(&asked, options, keys) {
            return existing;
        }
        if let Err(refusal) = self.check_bounds(&asked, &settings) {
            return KeyspaceCreated::Refused(refusal);
        }
        let machine_version = in_force.machine_version;
        let later = self.eras.settings_of(&asked.name, &in_force);
        let settings = later.unwrap_or(settings);
        let mut wanted = KeyspaceCreate {
            machine_version,
            ..asked
        };
        // The options are stored once, with the keyspace, and not again for each group.
        let asked = std::mem::take(&mut wanted.options);
        let are_spread = keys.are_spread_over(wanted.groups);
        let created = self.create(created, wanted, chosen);
        if let KeyspaceCreated::Created(keyspace) = &created {
            let founded = CreationSettings { asked, settings };
            self.creation_settings
                .insert(keyspace.name.clone(), founded);
            self.machines
                .get_or_insert_with(&keyspace.machine, || machine_version);
            if are_spread && let Some(slots) = Slots::even(&keyspace.groups) {
                self.slots.insert(keyspace.name.clone(), slots);
            }
        }
        created
    }

    /// The same, with the members that the leader chose.
    pub(super) fn create_with_members(
        &mut self,
        index: Index,
        time: LogTime,
        command: KeyspacePlace,
        keys: KeyDistribution,
        version: u32,
    ) -> KeyspaceCreated {
        let is_default = command.found.asked.replicas == 0;
        let created = self.create_with_settings(index, command.found, keys, Some(&command.members));
        self.stamp(&created, time, 6);
        if let KeyspaceCreated::Created(keyspace) = &created {
            self.confirm(keyspace, command.replicas, command.ballot);
            if is_default && version >= policies::VERSION {
                self.policies.set_default_targets(keyspace, index);
            }
        }
        created
    }

    /// The answer when a keyspace with this name exists: whether the same request created it. `None` when the name is
    /// free.
    pub(super) fn existing(
        &self,
        wanted: &KeyspaceCreate,
        options: ExpectedOptions<'_>,
        keys: KeyDistribution,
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

    fn has_options(&self, keyspace: &Keyspace, options: ExpectedOptions<'_>) -> bool {
        let ExpectedOptions::Both {
            asked,
            with_defaults,
        } = options
        else {
            return true;
        };
        if let Some(founded) = self.creation_settings.get(&keyspace.name) {
            let known = Settings::decode(&founded.settings);
            return founded.asked == asked
                || known.is_some_and(|known| known.options == with_defaults);
        }
        let first = keyspace.groups.first();
        let first = first.and_then(|first| self.groups.get(&first.number()));
        first.is_none_or(|first| first.options == asked)
    }
}

/// The options that a repeated request must have.
#[derive(Clone, Copy)]
pub(super) enum ExpectedOptions<'a> {
    /// Any options, as in version 1.
    Ignored,
    /// The same as before, either as typed or with the defaults filled in.
    Both {
        asked: &'a [u8],
        with_defaults: &'a [u8],
    },
}

/// Where the keys of a keyspace are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyDistribution {
    InFirstGroup,
    Spread,
}

impl KeyDistribution {
    /// With a single group, that group has all slots in any case.
    pub(super) fn are_spread_over(self, groups: u32) -> bool {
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
        if let Some(existing) = self.existing(
            &wanted,
            ExpectedOptions::Ignored,
            KeyDistribution::InFirstGroup,
        ) {
            return existing;
        }
        if context.version() > 1
            && let Err(refusal) = self.check_bounds(&wanted, &[])
        {
            return KeyspaceCreated::Refused(refusal);
        }
        let created = self.create(commit.index, wanted, None);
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
        let created = self.create_with_settings(
            commit.index,
            commit.command,
            KeyDistribution::InFirstGroup,
            None,
        );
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
        let created = self.create_with_settings(commit.index, found, KeyDistribution::Spread, None);
        self.stamp(&created, commit.time, context.version());
        SpreadCreated::Answered(created)
    }
}

impl Apply<KeyspacePlace> for System {
    type Output = KeyspaceCreated;
    const OUTPUT_BYTES_MAX: usize = 16 << 10;
    const SINCE: u32 = 6;

    fn apply(
        &mut self,
        commit: Commit<KeyspacePlace>,
        context: &mut Context<Self>,
    ) -> KeyspaceCreated {
        self.create_with_members(
            commit.index,
            commit.time,
            commit.command,
            KeyDistribution::InFirstGroup,
            context.version(),
        )
    }
}

impl Apply<KeyspacePlaceSpread> for System {
    type Output = SpreadCreated;
    const OUTPUT_BYTES_MAX: usize = 16 << 10;
    const SINCE: u32 = 6;

    fn apply(
        &mut self,
        commit: Commit<KeyspacePlaceSpread>,
        context: &mut Context<Self>,
    ) -> SpreadCreated {
        let KeyspacePlaceSpread(command) = commit.command;
        let version = context.version();
        SpreadCreated::Answered(self.create_with_members(
            commit.index,
            commit.time,
            command,
            KeyDistribution::Spread,
            version,
        ))
    }
}
