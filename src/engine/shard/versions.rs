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

use crate::shard::context::ShardContext;
use crate::shard::control::SystemGroup;
use crate::shard::control::manifest::Manifest;
use crate::shard::group::{Group, Groups};
use crate::shard::links::message::{SiblingMessage, Word};
use crate::shard::links::seams::Seams;
use crate::shard::membership;
use crate::shard::repair::Repairs;
use crate::shard::requests::requester::Requester;
use crate::shard::shapes;
use crate::shard::space::Space;
use crate::shard::upkeep::Task;
use crate::storage::node_manifest;
use crate::storage::record::{RecordKind, RecordView};
use margay_machine::{LimitsLayout, Settings};
use margay_raft::{Configuration, EntryKind};
use margay_types::{GroupId, NodeId, Rules, ShardId};
use margay_wire::admin::system::{Directory, MachineVersions, MachinesRaise};
use margay_wire::admin::{MachineOffer, Raise, Upgrade, UpgradeRequest};
use margay_wire::refusal::Refusal;
use std::rc::Rc;

/// The versions that groups should have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Versions {
    /// The rules of the cluster.
    rules: Rules,
    /// Versions of machines, by name. Machines that were not raised since the first rules are absent.
    machines: Vec<(String, u32)>,
}

impl Default for Versions {
    fn default() -> Self {
        Self {
            rules: Rules::FIRST,
            machines: Vec::new(),
        }
    }
}

impl Versions {
    /// The rules of the cluster.
    pub(crate) fn rules(&self) -> Rules {
        self.rules
    }

    /// Were these versions in force before `later`? Versions are only raised.
    fn are_before(&self, later: &Self) -> bool {
        let is_lower = |(name, version): &(String, u32)| self.of(name) < Some(*version);
        self.rules < later.rules || later.machines.iter().any(is_lower)
    }

    /// The version that groups with this machine should have.
    pub(crate) fn of(&self, machine: &str) -> Option<u32> {
        let mut machines = self.machines.iter();
        let known = machines.find(|(name, _)| name == machine);
        known.map(|(_, version)| *version)
    }
}

/// The format of the manifest. Binaries that do not know it refuse the directory, so it says which records may be
/// written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Format {
    written: u16,
    wanted: u16,
}

impl Default for Format {
    fn default() -> Self {
        Self {
            written: node_manifest::format_of(Rules::FIRST),
            wanted: 0,
        }
    }
}

impl Format {
    /// Whether records of these rules may be written now. If not, they wait, and the format that they need is wanted.
    pub(crate) fn demand(&mut self, rules: Rules) -> bool {
        let needed = node_manifest::format_of(rules);
        if self.written < needed {
            self.wanted = self.wanted.max(needed);
        }
        self.written >= needed
    }

    /// Were these rules ever in force here? Group 0 says which are, but it may be damaged.
    pub(crate) fn knows(self, rules: Rules) -> bool {
        self.written >= node_manifest::format_of(rules)
    }

    /// The format that a record waits for. The shard asks for it once.
    pub(crate) fn take_wanted(&mut self) -> Option<u16> {
        let wanted = std::mem::take(&mut self.wanted);
        (wanted > self.written).then_some(wanted)
    }

    /// Another shard waits for this format.
    fn want(&mut self, format: u16) {
        self.wanted = self.wanted.max(format);
    }

    /// The manifest is durable in this format. Returns whether it is a newer one.
    pub(crate) fn on_written(&mut self, format: u16) -> bool {
        let is_raised = format > self.written;
        self.written = format;
        is_raised
    }

    /// The format of the manifest.
    fn written(self) -> u16 {
        self.written
    }
}

/// Group 0 applied an entry, which may have raised versions.
pub(crate) fn learn<S: Seams>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    space: &Space,
    repairs: &Repairs,
) {
    let Some(system) = groups.get(&GroupId::SYSTEM) else {
        return;
    };
    let rules = system.machine.host.rules();
    if rules == Rules::FIRST {
        return;
    }
    let machines = SystemGroup::of(groups, context)
        .ask(&MachineVersions)
        .unwrap_or_default();
    let versions = Versions { rules, machines };
    // A new replica of group 0 begins with the versions of its creation.
    if *context.versions != versions && !versions.are_before(&context.versions) {
        context.tell_siblings(|| Word::Versions(versions.clone()));
        follow(groups, context, space, repairs, versions);
    }
}

/// Adopts the versions that groups should have, and schedules upkeep for the groups that are led here.
pub(crate) fn follow<S: Seams>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    space: &Space,
    repairs: &Repairs,
    versions: Versions,
) {
    let is_raised = context.versions.rules < versions.rules;
    context.versions = Rc::new(versions);
    if is_raised {
        space.send(context, None);
        membership::send_all_stamps(groups, context, repairs);
        for group in groups.values_mut() {
            group.begin_healing(context);
        }
    }
    for (id, group) in groups.iter() {
        if group.is_leading() {
            context.upkeep.add(id);
        }
    }
}

/// A record waits for the newest manifest format. Shard 0 writes the manifest and tells the other shards.
pub(crate) fn raise_format<S: Seams>(
    system: &mut SystemGroup<'_, S>,
    manifest: &mut Manifest<S::Disk>,
) {
    let Some(wanted) = system.context.format.take_wanted() else {
        return;
    };
    if system.context.facts.shard != ShardId::FIRST {
        let word = SiblingMessage(Word::RaiseFormat(wanted));
        system.context.send_sibling(ShardId::FIRST, word);
        return;
    }
    if !manifest.try_write_in_format(system, wanted, |_| ()) {
        // A later turn checks again.
        system.context.format.want(wanted);
    }
}

/// Another shard waits for this format of the manifest.
pub(crate) fn on_format_wanted<S: Seams>(context: &mut ShardContext<S>, wanted: u16) {
    let written = context.format.written();
    if written >= wanted {
        context.tell_siblings(|| Word::FormatRaised(written));
    }
    context.format.want(wanted);
}

/// The number of replicas on this shard whose versions are behind.
pub(crate) fn count_behind<S: Seams>(groups: &Groups, context: &ShardContext<S>) -> u32 {
    let behind = groups.values();
    let behind = behind.filter(|group| group.is_behind(context));
    u32::try_from(behind.count()).unwrap_or(u32::MAX)
}

/// Answers with the versions of this node.
pub(crate) fn answer<S: Seams>(
    context: &mut ShardContext<S>,
    to: Requester,
    groups_behind: u32,
    lacking: Vec<NodeId>,
) -> Result<(), Refusal> {
    if context.cluster.is_zero() {
        return Err(Refusal::NotFormed);
    }
    let answer = Upgrade {
        node: context.node,
        binary: context.facts.version.clone(),
        rules_newest: Rules::NEWEST,
        rules_in_force: context.rules(),
        machines: context.machine_offers(),
        groups_behind,
        lacking,
    };
    context.send_answer::<UpgradeRequest>(to, &answer)
}

/// Raises versions, one step per request. Returns the nodes that prevent it, because they do not know the rules or
/// are not connected.
pub(crate) fn raise<S: Seams>(
    system: &mut SystemGroup<'_, S>,
    raise: &Raise,
) -> Result<Vec<NodeId>, Refusal> {
    system.demand_leader()?;
    let nodes = system.ask(&Directory)?.nodes;
    let own = system.context.node;
    let lacking = nodes.iter().map(|node| node.node).filter(|node| {
        *node != own
            && !raise.without.contains(node)
            && system.context.peers.offer_of(*node) < Some(raise.rules)
    });
    let lacking: Vec<NodeId> = lacking.collect();
    if !lacking.is_empty() || raise.rules > Rules::NEWEST {
        return Ok(lacking);
    }
    let has = |(name, version): &(String, u32)| {
        let (context, registry) = (&*system.context, &system.context.registry);
        let is_shape = || {
            registry
                .names()
                .any(|it| shapes::fingerprint(registry, it).as_ref() == Some(name))
        };
        let is_offered = registry
            .versions(name)
            .is_ok_and(|(_, newest)| *version <= newest);
        (is_offered && shapes::obstacles(context, name, *version).is_empty()) || is_shape()
    };
    if !raise.machines.iter().all(has) {
        return Err(Refusal::BadRequest);
    }
    let (group, context) = system.enter()?;
    // The version of group 0's machine follows the rules.
    let version = u32::from(raise.rules.number());
    if let Some(settings) = group.machine.host.raised_settings(raise.rules, version) {
        if context.format.demand(raise.rules)
            && let Some(mut leader) = group.as_leader()
            && !leader.is_housekeeping()
        {
            leader.append_housekeeping(context, EntryKind::Settings, &settings);
        }
        return Ok(Vec::new());
    }
    let is_known = |(name, version): &(String, u32)| context.versions.of(name) >= Some(*version);
    if !raise.machines.iter().all(is_known) {
        let machines = raise.machines.clone();
        system.propose(None, &MachinesRaise { machines })?;
    }
    Ok(Vec::new())
}

/// A leader appends the entry that raises the versions of its group, once the cluster has put newer ones in force.
impl Task for Versions {
    const PREVENTS_QUIESCENCE: bool = false;

    fn is_due<S: Seams>(group: &Group, context: &ShardContext<S>) -> bool {
        group.is_behind(context)
    }

    fn run<S: Seams>(group: &mut Group, context: &mut ShardContext<S>) {
        let rules = context.versions.rules;
        if !Self::is_due(group, context) || !group.may_maintain() || !context.format.demand(rules) {
            return;
        }
        let Some(mut leader) = group.as_leader() else {
            return;
        };
        let host = &leader.machine.host;
        let wanted = context.versions.of(host.machine().0);
        let raised = wanted.and_then(|it| host.raised_settings(rules, it));
        let shaped = || {
            host.settings_with_own_types()
                .filter(|_| shapes::is_in_force(context, host.machine().0))
        };
        if let Some(settings) = raised.or_else(shaped) {
            leader.append_housekeeping(context, EntryKind::Settings, &settings);
        }
    }
}

impl Group {
    /// Does this replica have older versions than its group should have, or could a restart lose them? A stopped
    /// replica is never behind, because it could not catch up by itself. One that is being built cannot tell yet.
    pub(crate) fn is_behind<S: Seams>(&self, context: &ShardContext<S>) -> bool {
        if !self.machine.state.is_running() || self.id() == GroupId::SYSTEM {
            return self.is_being_built();
        }
        let (machine, version) = self.machine.host.machine();
        let versions = &context.versions;
        let wanted = versions.of(machine);
        self.replays_without_versions()
            || (self.machine.host.has_older_types() && shapes::is_in_force(context, machine))
            || wanted.is_some_and(|wanted| {
                self.machine.host.rules() < versions.rules || version < wanted
            })
    }
}

impl<S: Seams> ShardContext<S> {
    /// Does the log format allow these entries of a leader?
    pub(crate) fn knows_format_of(&mut self, records: &[RecordView<'_>]) -> bool {
        // Entries of the first rules have only limits.
        let settings = records.iter().filter_map(|record| {
            let is_settings = record.kind() == RecordKind::Entry(EntryKind::Settings);
            let payload = record.entry().filter(|_| is_settings)?.payload;
            (payload.len() != size_of::<LimitsLayout>()).then_some(payload)
        });
        let rules = settings.map(|it| Settings::decode(it).map_or(Rules::NEWEST, |it| it.rules));
        let is_newer = |record: &RecordView<'_>| {
            record.kind() == RecordKind::Entry(EntryKind::Configuration)
                && record
                    .entry()
                    .is_some_and(|it| !Configuration::is_plain_payload(it.payload))
        };
        let members = records.iter().any(is_newer).then_some(Rules::MEMBERS);
        rules
            .max()
            .max(members)
            .is_none_or(|rules| self.format.demand(rules))
    }

    /// The machines of this binary.
    pub(crate) fn machine_offers(&self) -> Vec<MachineOffer> {
        let machines = self.registry.names().filter_map(|name| {
            let (oldest, newest) = self.registry.versions(name).ok()?;
            Some(MachineOffer {
                name: name.to_owned(),
                oldest,
                newest,
                in_force: self.versions.of(name),
            })
        });
        machines.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Until the rules are raised, the binary before must be able to open the directory.
    #[test]
    fn a_record_wants_no_newer_format_than_its_rules_need() {
        let mut format = Format::default();
        assert!(!format.on_written(1));
        assert!(format.demand(Rules::FIRST));
        assert_eq!(format.take_wanted(), None);
        assert!(!format.demand(Rules::SLOTS));
        assert_eq!(format.take_wanted(), Some(2));
        assert!(format.on_written(2));
        assert!(format.demand(Rules::SLOTS));
        assert!(!format.demand(Rules::HEALING));
        assert_eq!(format.take_wanted(), Some(3));
        assert!(format.on_written(4));
        assert!(format.demand(Rules::MEMBERS));
        assert!(!format.demand(Rules::READERS));
    }
}
