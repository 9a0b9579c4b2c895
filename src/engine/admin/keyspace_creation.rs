//! Applies the commands that create keyspaces in `System`, the state machine of group 0 (the metadata group). A
//! keyspace is a named set of Raft groups that run the same application state machine. Repeating a request is harmless:
//! it returns the keyspace that the first request created.
//!
//! There are several commands, because those of older versions of `System` must still be applied:
//!
//! * `KeyspaceCreate` carries only the user's request. It includes the *options* for the keyspace's machine.
//! * `CreateWithSettings` adds the *settings* with which the groups start. These include the
//!   options with their defaults filled in, and the machine's version.
//! * `KeyspacePlace` (since version 6) also adds the first members of each group, which the leader has chosen. For the
//!   other two commands, `System` chooses the members itself.
//!
//! These three commands store all keys in the keyspace's first group. `CreateSpreadWithSettings` and
//! `KeyspacePlaceSpread` distribute the keys over all its groups.
//!
//! `System::stamp` gives the new groups a *stamp*: a hash that tells them apart from other groups that get the same ids
//! after group 0 has lost entries.

use super::policies;
use super::system::{NAMES_BYTES_MAX, SETTINGS_BYTES_MAX, System};
use crate::limits::{GROUPS_PER_KEYSPACE_MAX, GROUPS_PER_NODE_MAX, REPLICAS_DEFAULT};
use margay_machine::{Apply, Commit, Context, Settings};
use margay_types::{GroupId, Index, LogTime, NodeId, ReplicaNumber};
use margay_wire::admin::placement::{KeyspacePlace, KeyspacePlaceSpread};
use margay_wire::admin::system::{
    CreateSpreadWithSettings, CreateWithSettings, Creation, CreationMember,
};
use margay_wire::admin::{
    Keyspace, KeyspaceCreate, KeyspaceCreated, KeyspaceRefusal, Slots, SpreadCreated,
};
use margay_wire::genesis::{NODES_MAX, check_name};
use serde::{Deserialize, Serialize};

/// The maximum number of groups in a cluster. It lets the cluster map, which lists all groups for clients, fit in one
/// frame. A keyspace that would exceed it is refused with `BadGroupCount`.
/// Test: `a_keyspace_takes_so_many_groups_and_all_together_as_many_as_a_node_may_have`.
pub(super) const GROUPS_PER_CLUSTER_MAX: usize = 24_576;

/// The nodes that the leader chose for each group, in the order of their replica numbers. `None` for the older
/// commands, which name no members.
type ChosenMembers<'a> = Option<&'a [Vec<NodeId>]>;

/// The options and settings with which a keyspace was created.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct CreationSettings {
    /// The options as the user gave them, without defaults. A repeated request is recognised by them, even if the
    /// defaults have changed in between.
    asked: Vec<u8>,
    /// The encoded `Settings` with which the groups of the keyspace started.
    pub(super) settings: Vec<u8>,
}

impl System {
    /// Returns the maximum number of groups that a new keyspace may have. It is the remaining capacity of the cluster,
    /// in which group 0 counts as one group, but at most `GROUPS_PER_KEYSPACE_MAX`.
    ///
    /// If the leader chose the members, it has already checked each node's limit, and the capacity is
    /// `GROUPS_PER_CLUSTER_MAX`. Otherwise one node might get a replica of every group, so the capacity is
    /// `GROUPS_PER_NODE_MAX`.
    pub(super) fn groups_max(&self, chosen: ChosenMembers<'_>) -> u32 {
        let used = u32::try_from(self.groups.len()).unwrap_or(u32::MAX);
        let max = chosen.map_or(GROUPS_PER_NODE_MAX, |_| GROUPS_PER_CLUSTER_MAX);
        u32::try_from(max)
            .unwrap_or(u32::MAX)
            .saturating_sub(used + 1)
            .min(GROUPS_PER_KEYSPACE_MAX)
    }

    /// Checks the keyspace's name, its numbers of groups and replicas, and the members that the leader chose.
    fn check_request(
        &self,
        request: &KeyspaceCreate,
        replicas: u16,
        chosen: ChosenMembers<'_>,
    ) -> Result<(), KeyspaceRefusal> {
        if check_name("keyspace name", &request.name).is_err() {
            return Err(KeyspaceRefusal::BadName);
        }
        let max = self.groups_max(chosen);
        if request.groups == 0 || request.groups > max {
            return Err(KeyspaceRefusal::BadGroupCount { max });
        }
        // A group starts with at most one voter per node, and at most `NODES_MAX` voters.
        let max = u16::try_from(self.nodes.len().min(NODES_MAX)).unwrap_or(u16::MAX);
        let is_valid_group = |nodes: &Vec<NodeId>| {
            let members = self.chosen_members(nodes);
            (1..=usize::from(max)).contains(&nodes.len()) && members.len() == nodes.len()
        };
        let are_groups_valid = chosen.is_none_or(|all| {
            all.len() == request.groups as usize && all.iter().all(is_valid_group)
        });
        if replicas == 0 || replicas > max || !are_groups_valid {
            return Err(KeyspaceRefusal::BadReplicaCount { max });
        }
        Ok(())
    }

    /// Checks the size limits on names, options and settings, which version 2 of `System` introduced. The limit on the
    /// total size of all names keeps the cluster map from growing too large. Exceeding it is reported as
    /// `BadGroupCount` with a maximum of 0.
    pub(super) fn check_size_limits(
        &self,
        request: &KeyspaceCreate,
        settings: &[u8],
    ) -> Result<(), KeyspaceRefusal> {
        if check_name("machine name", &request.machine).is_err() {
            return Err(KeyspaceRefusal::UnknownMachine);
        }
        if request.options.len() > SETTINGS_BYTES_MAX || settings.len() > SETTINGS_BYTES_MAX {
            return Err(KeyspaceRefusal::BadOptions);
        }
        let names_len = |keyspace: &str, machine: &str| keyspace.len() + machine.len();
        let known = self.keyspaces.iter();
        let known = known.map(|(name, keyspace)| names_len(name, &keyspace.machine));
        let all = known.sum::<usize>() + names_len(&request.name, &request.machine);
        if all > NAMES_BYTES_MAX {
            return Err(KeyspaceRefusal::BadGroupCount { max: 0 });
        }
        Ok(())
    }

    /// Chooses the members of a group for a command that names none. They are consecutive nodes, and the starting node
    /// depends on the group id, so that the replicas are spread over the cluster.
    fn default_members(&self, group: GroupId, replicas: u16) -> Vec<CreationMember> {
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

    /// Returns a member for each of the nodes that the leader chose. Leaves out nodes that are no longer in the
    /// cluster, and nodes that are listed more than once.
    fn chosen_members(&self, nodes: &[NodeId]) -> Vec<CreationMember> {
        let members = (1_u16..).zip(nodes).filter_map(|(number, node)| {
            let known = self.nodes.iter().find(|known| known.node == *node)?;
            let is_unique = nodes.iter().filter(|other| *other == node).count() == 1;
            is_unique.then_some(CreationMember {
                node: *node,
                replica: ReplicaNumber::new(number),
                incarnation: known.incarnation,
            })
        });
        members.collect()
    }

    /// Returns the id for the next new group, which is above the ids of all existing and deleted groups. Id 0 belongs
    /// to the metadata group itself.
    pub(super) fn next_group_id(&self) -> u32 {
        let last = self.groups.last().map_or(0, |(last, _)| *last);
        last.max(self.deletions.last_group) + 1
    }

    /// Creates a keyspace and its groups, unless `check_request` refuses the request. `created` is the index of the log
    /// entry that is being applied. The caller must have checked that the name is free.
    fn create(
        &mut self,
        created: Index,
        request: KeyspaceCreate,
        chosen: ChosenMembers<'_>,
    ) -> KeyspaceCreated {
        let nodes = u16::try_from(self.nodes.len()).unwrap_or(u16::MAX);
        let replicas = if request.replicas == 0 {
            REPLICAS_DEFAULT.min(nodes)
        } else {
            request.replicas
        };
        if let Err(refusal) = self.check_request(&request, replicas, chosen) {
            return KeyspaceCreated::Refused(refusal);
        }
        let first = self.next_group_id();
        let groups: Vec<GroupId> = (first..first + request.groups).map(GroupId::new).collect();
        for (position, group) in groups.iter().enumerate() {
            let creation = Creation {
                group: *group,
                created,
                keyspace: request.name.clone(),
                machine: request.machine.clone(),
                machine_version: request.machine_version,
                options: request.options.clone(),
                members: match chosen {
                    Some(all) => self.chosen_members(&all[position]),
                    None => self.default_members(*group, replicas),
                },
            };
            self.groups.insert(group.number(), creation);
        }
        let keyspace = Keyspace {
            name: request.name,
            machine: request.machine,
            machine_version: request.machine_version,
            created,
            groups,
        };
        self.keyspaces
            .insert(keyspace.name.clone(), keyspace.clone());
        KeyspaceCreated::Created(keyspace)
    }

    /// Creates a keyspace and records its settings, unless a keyspace with that name already exists. The parameter
    /// `created` is the index of the log entry that is being applied.
    ///
    /// The era in the settings is raised if it may have been used before, for example by a deleted keyspace of the same
    /// name. The era is the high part of the serial numbers that the groups hand out.
    fn create_with_settings(
        &mut self,
        created: Index,
        command: CreateWithSettings,
        distribution: KeyDistribution,
        chosen: ChosenMembers<'_>,
    ) -> KeyspaceCreated {
        let CreateWithSettings {
            request: asked,
            settings,
        } = command;
        let Some(decoded) = Settings::decode(&settings) else {
            return KeyspaceCreated::Refused(KeyspaceRefusal::BadOptions);
        };
        let options = ExpectedOptions::MatchEither {
            asked: &asked.options,
            with_defaults: decoded.options,
        };
        if let Some(existing) = self.answer_if_exists(&asked, options, distribution) {
            return existing;
        }
        if let Err(refusal) = self.check_size_limits(&asked, &settings) {
            return KeyspaceCreated::Refused(refusal);
        }
        let machine_version = decoded.machine_version;
        let raised = self.eras.raised_settings(&asked.name, &decoded);
        let settings = raised.unwrap_or(settings);
        let mut request = KeyspaceCreate {
            machine_version,
            ..asked
        };
        // The options are stored once, with the keyspace, and not again for each group.
        let asked = std::mem::take(&mut request.options);
        let are_spread = distribution.are_spread_over(request.groups);
        let created = self.create(created, request, chosen);
        if let KeyspaceCreated::Created(keyspace) = &created {
            let recorded = CreationSettings { asked, settings };
            self.creation_settings
                .insert(keyspace.name.clone(), recorded);
            self.machine_versions
                .get_or_insert_with(&keyspace.machine, || machine_version);
            if are_spread && let Some(slots) = Slots::even(&keyspace.groups) {
                self.slots.insert(keyspace.name.clone(), slots);
            }
        }
        created
    }

    /// Creates a keyspace whose groups have the members that the leader chose, and records these members.
    ///
    /// `version` is the active version of `System`. It is at least 6, the first version with such commands. From
    /// `policies::VERSION` on, the groups may later grow to the default number of replicas if the request names no
    /// number.
    pub(super) fn create_with_members(
        &mut self,
        index: Index,
        time: LogTime,
        command: KeyspacePlace,
        distribution: KeyDistribution,
        version: u32,
    ) -> KeyspaceCreated {
        let has_default_replicas = command.found.request.replicas == 0;
        let created =
            self.create_with_settings(index, command.found, distribution, Some(&command.members));
        self.stamp(&created, time, 6);
        if let KeyspaceCreated::Created(keyspace) = &created {
            self.confirm_placements(keyspace, command.replicas, command.ballot);
            if has_default_replicas && version >= policies::VERSION {
                self.policies.set_default_targets(keyspace, index);
            }
        }
        created
    }

    /// Returns the answer to a request whose keyspace name is taken: `Existed` if the existing keyspace matches the
    /// request, and a refusal otherwise. Returns `None` if the name is free.
    pub(super) fn answer_if_exists(
        &self,
        request: &KeyspaceCreate,
        options: ExpectedOptions<'_>,
        distribution: KeyDistribution,
    ) -> Option<KeyspaceCreated> {
        let known = self.keyspaces.get(&request.name)?;
        let is_same = known.machine == request.machine
            && known.groups.len() as u64 == u64::from(request.groups)
            && self.has_options(known, options)
            && self.slots.contains_key(&known.name) == distribution.are_spread_over(request.groups);
        Some(if is_same {
            KeyspaceCreated::Existed(known.clone())
        } else {
            KeyspaceCreated::Refused(KeyspaceRefusal::Exists)
        })
    }

    /// Returns whether the existing `keyspace` was created with `options`. If it has no recorded settings, the options
    /// of its first group are compared.
    fn has_options(&self, keyspace: &Keyspace, options: ExpectedOptions<'_>) -> bool {
        let ExpectedOptions::MatchEither {
            asked,
            with_defaults,
        } = options
        else {
            return true;
        };
        if let Some(recorded) = self.creation_settings.get(&keyspace.name) {
            let known = Settings::decode(&recorded.settings);
            return recorded.asked == asked
                || known.is_some_and(|known| known.options == with_defaults);
        }
        let first = keyspace.groups.first();
        let first = first.and_then(|first| self.groups.get(&first.number()));
        first.is_none_or(|first| first.options == asked)
    }
}

/// Selects how the options of a request are compared with those of an existing keyspace of the same name.
#[derive(Clone, Copy)]
pub(super) enum ExpectedOptions<'a> {
    /// The options are not compared. The oldest command, `KeyspaceCreate`, uses this.
    Ignored,
    /// One match is enough: either the options as the user gave them (`asked`), or the options with the defaults filled
    /// in.
    MatchEither {
        asked: &'a [u8],
        with_defaults: &'a [u8],
    },
}

/// Selects which groups of a keyspace store its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyDistribution {
    InFirstGroup,
    Spread,
}

impl KeyDistribution {
    /// Returns whether the keys are spread over more than one group. In a keyspace with a single group, both variants
    /// mean the same.
    pub(super) fn are_spread_over(self, groups: u32) -> bool {
        self == Self::Spread && groups > 1
    }
}

impl Apply<KeyspaceCreate> for System {
    type Output = KeyspaceCreated;
    /// Large enough for the keyspace's group ids, at up to five bytes each, and the names of the keyspace and its
    /// machine.
    const OUTPUT_BYTES_MAX: usize = 16 << 10;

    fn apply(
        &mut self,
        commit: Commit<KeyspaceCreate>,
        context: &mut Context<Self>,
    ) -> KeyspaceCreated {
        let request = commit.command;
        if let Some(existing) = self.answer_if_exists(
            &request,
            ExpectedOptions::Ignored,
            KeyDistribution::InFirstGroup,
        ) {
            return existing;
        }
        if context.version() > 1
            && let Err(refusal) = self.check_size_limits(&request, &[])
        {
            return KeyspaceCreated::Refused(refusal);
        }
        let created = self.create(commit.index, request, None);
        self.stamp(&created, commit.time, context.version());
        created
    }
}

impl Apply<CreateWithSettings> for System {
    type Output = KeyspaceCreated;
    const OUTPUT_BYTES_MAX: usize = 16 << 10;

    fn apply(
        &mut self,
        commit: Commit<CreateWithSettings>,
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

impl Apply<CreateSpreadWithSettings> for System {
    type Output = SpreadCreated;
    const OUTPUT_BYTES_MAX: usize = 16 << 10;

    fn apply(
        &mut self,
        commit: Commit<CreateSpreadWithSettings>,
        context: &mut Context<Self>,
    ) -> SpreadCreated {
        let CreateSpreadWithSettings(found) = commit.command;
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
