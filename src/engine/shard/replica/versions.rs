//! Raises the versions of each Raft group after an upgrade of the cluster.
//!
//! There are two kinds of version. The *rules* are the version of Margay's own behaviour and formats. Each state
//! machine also has a version of its own. An upgrade raises them in these steps:
//!
//! 1. An operator asks the leader of group 0 (the metadata group). That leader checks that the nodes support the new
//!    rules, and that its own binary supports the new versions of the machines.
//! 2. Group 0 raises the cluster's rules with a `Settings` entry, and the versions of machines with `MachinesRaise`.
//! 3. The cluster's new versions are sent to all shards (`adopt`).
//! 4. The leader of each other group raises that group's versions with a `Settings` entry in its own log.
//!
//! Until the versions are raised, no new kind of record is written, so a node can go back to the previous binary.
//! Before a node writes the first new record, it raises the format number in its *manifest*, the file that identifies
//! its data directory. From then on, older binaries refuse the directory, with an error that says why.
//!
//! A follower may receive a new kind of record before it has raised its format number. It then refuses the entries, as
//! if its disk were full, and starts to update its manifest.
//!
//! Groups from before `Rules::FLOOR` need no operator: see `floor`.

use crate::shard::parts::Environment;
use crate::shard::parts::versions::Versions;
use crate::shard::replica::{Group, Groups, ShardContext, Task, shapes};
use crate::storage::record::{RecordKind, RecordView};
use margay_machine::{LimitsLayout, Settings};
use margay_raft::{Configuration, EntryKind};
use margay_types::{GroupId, Rules};
use margay_wire::admin::MachineOffer;
use std::rc::Rc;

/// Adopts the cluster's versions on this shard, and schedules housekeeping for the groups that it leads, so that they
/// raise their own versions.
pub(crate) fn adopt<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    versions: Versions,
) {
    context.versions = Rc::new(versions);
    for (id, group) in groups.iter() {
        if group.is_leading() {
            context.housekeeping.add_periodic(id);
        }
    }
}

/// Once the cluster has newer versions than a group, the group's leader appends the entry that raises them.
impl Task for Versions {
    const PREVENTS_QUIESCENCE: bool = false;

    fn is_due<S: Environment>(group: &Group, context: &ShardContext<S>) -> bool {
        group.has_outdated_versions(context)
    }

    fn run<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
        let rules = context.versions.rules();
        if !Self::is_due(group, context)
            || !group.may_append_housekeeping()
            || !context.format.request(rules)
        {
            return;
        }
        let Some(mut leader) = group.as_leader() else {
            return;
        };
        let host = &leader.machine.host;
        let wanted = context.versions.version_of(host.machine().0);
        let raised = wanted.and_then(|it| host.raised_settings(rules, it));
        // If no version must be raised, the group may still have to record a newer *shape*, the description of its
        // machine's types.
        let with_new_shape = || {
            host.settings_with_own_types()
                .filter(|_| shapes::is_in_force(context, host.machine().0))
        };
        if let Some(settings) = raised.or_else(with_new_shape) {
            leader.append_housekeeping(context, EntryKind::Settings, &settings);
        }
    }
}

impl Group {
    /// Returns whether this replica's group is behind the cluster in its rules, its machine's version or its shape (the
    /// description of its machine's types). Also returns `true` if a checkpoint is needed so that a restart does not
    /// lose the current versions.
    ///
    /// There are two special cases:
    ///
    /// * While the machine is being built from its checkpoint, its versions are unknown, and the result is `true`.
    /// * Otherwise the result is `false` for group 0, and for a replica whose machine is not running.
    pub(crate) fn has_outdated_versions<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        if !self.machine.state.is_running() || self.id() == GroupId::SYSTEM {
            return self.is_being_built();
        }
        let (machine, version) = self.machine.host.machine();
        let versions = &context.versions;
        let wanted = versions.version_of(machine);
        self.needs_versioned_checkpoint()
            || self.is_below_floor()
            || (self.machine.host.has_older_types() && shapes::is_in_force(context, machine))
            || wanted.is_some_and(|wanted| {
                self.machine.host.rules() < versions.rules() || version < wanted
            })
    }
}

impl<S: Environment> ShardContext<S> {
    /// Returns whether the manifest's format allows these entries from a leader to be written to the log. If not,
    /// requests that the manifest be raised to the format that they need.
    pub(crate) fn request_format_for(&mut self, records: &[RecordView<'_>]) -> bool {
        let rules_of = |record: &RecordView<'_>| {
            let payload = record.entry()?.payload;
            if record.kind() == RecordKind::Entry(EntryKind::Settings) {
                // The first version's settings had only limits.
                let settings = Some(payload).filter(|it| it.len() != size_of::<LimitsLayout>())?;
                return Some(Settings::decode(settings).map_or(Rules::NEWEST, |it| it.rules));
            }
            let is_configuration = record.kind() == RecordKind::Entry(EntryKind::Configuration);
            (is_configuration && Configuration::is_sealed_payload(payload))
                .then_some(Rules::SEALING)
        };
        let rules = records.iter().filter_map(rules_of).max();
        rules.is_none_or(|rules| self.format.request(rules))
    }

    /// Returns the machines of this binary, each with the versions that the binary supports and the version that the
    /// cluster uses.
    pub(crate) fn machine_offers(&self) -> Vec<MachineOffer> {
        let machines = self.registry.names().filter_map(|name| {
            let (oldest, newest) = self.registry.versions(name).ok()?;
            Some(MachineOffer {
                name: name.to_owned(),
                oldest,
                newest,
                in_force: self.versions.version_of(name),
            })
        });
        machines.collect()
    }
}
