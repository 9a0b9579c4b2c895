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

use crate::shard::parts::Environment;
use crate::shard::parts::versions::Versions;
use crate::shard::replica::members::stamps;
use crate::shard::replica::pressure::space::SpaceStatus;
use crate::shard::replica::{Group, Groups, ShardContext, Task, shapes};
use crate::shard::stored::recovery::DamagedGroup;
use crate::storage::record::{RecordKind, RecordView};
use margay_machine::{LimitsLayout, Settings};
use margay_raft::{Configuration, EntryKind};
use margay_types::{GroupId, Rules};
use margay_wire::admin::MachineOffer;
use std::rc::Rc;

/// Adopts the versions that groups should have, and schedules upkeep for the groups that are led here.
pub(crate) fn adopt<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    space: &SpaceStatus,
    damaged: &[DamagedGroup],
    versions: Versions,
) {
    let is_raised = context.versions.rules() < versions.rules();
    context.versions = Rc::new(versions);
    if is_raised {
        space.send(context, None);
        stamps::send_all_stamps(groups, context, damaged);
        for group in groups.values_mut() {
            group.enable_healing(context);
        }
    }
    for (id, group) in groups.iter() {
        if group.is_leading() {
            context.housekeeping.add(id);
        }
    }
}

/// A leader appends the entry that raises the versions of its group, once the cluster has put newer ones in force.
impl Task for Versions {
    const PREVENTS_QUIESCENCE: bool = false;

    fn is_due<S: Environment>(group: &Group, context: &ShardContext<S>) -> bool {
        group.has_outdated_versions(context)
    }

    fn run<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
        let rules = context.versions.rules();
        if !Self::is_due(group, context) || !group.may_maintain() || !context.format.request(rules)
        {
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
    pub(crate) fn has_outdated_versions<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        if !self.machine.state.is_running() || self.id() == GroupId::SYSTEM {
            return self.is_being_built();
        }
        let (machine, version) = self.machine.host.machine();
        let versions = &context.versions;
        let wanted = versions.of(machine);
        self.needs_versioned_checkpoint()
            || (self.machine.host.has_older_types() && shapes::is_in_force(context, machine))
            || wanted.is_some_and(|wanted| {
                self.machine.host.rules() < versions.rules() || version < wanted
            })
    }
}

impl<S: Environment> ShardContext<S> {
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
            .is_none_or(|rules| self.format.request(rules))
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
