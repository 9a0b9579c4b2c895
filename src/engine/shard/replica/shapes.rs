//! Tracks which shapes of state machines are in force. A *shape* describes the types that a machine serialises.
//!
//! A Raft group records the shape of its machine, so that it can refuse a binary that would misread the stored bytes.
//! When a new binary extends the types, the group must record the new shape before it accepts commands that use the
//! extensions.
//!
//! A shape is *in force* once group 0, the cluster's metadata group, has stored its fingerprint. That happens in two
//! cases:
//!
//! * The first keyspace that uses the machine is created.
//! * An operator finalizes an upgrade, after all nodes have reported the same shape.
//!
//! A leader appends its binary's shape to the group's log if that shape is in force, and is newer than the shape that
//! the group has recorded.

use crate::shard::parts::Environment;
use crate::shard::replica::ShardContext;
use margay_machine::Registry;
use margay_wire::admin::MachineTypes;
use xxhash_rust::xxh3::xxh3_64;

/// Returns the fingerprint of the shape that `machine` has in this binary. Returns `None` if the shape is unknown,
/// empty, or too large for a group to record.
pub(crate) fn fingerprint(registry: &Registry, machine: &str) -> Option<String> {
    let types = registry
        .types(machine)
        .filter(|it| it.can_be_remembered())?;
    Some(format!(
        "types of {machine} {:016x}",
        xxh3_64(types.shape())
    ))
}

/// Returns whether the shape that `machine` has in this binary is in force. The cluster stores fingerprints in the same
/// table as the versions of machines.
pub(crate) fn is_in_force<S: Environment>(context: &ShardContext<S>, machine: &str) -> bool {
    fingerprint(&context.registry, machine)
        .is_some_and(|it| context.versions.version_of(&it).is_some())
}

/// Describes the types of each machine in this binary. Omits machines whose types are unknown.
pub(crate) fn machine_types<S: Environment>(context: &ShardContext<S>) -> Vec<MachineTypes> {
    let registry = &context.registry;
    let offer = |name: &str| {
        let (types, mut offer) = (registry.types(name)?, MachineTypes::default());
        (offer.name, offer.version) = (name.to_owned(), registry.version(name).ok()?);
        offer.flaws = types.flaws().iter().map(ToString::to_string).collect();
        offer.options = registry.default_options(name);
        offer.obstacles = upgrade_obstacles(context, name, offer.version);
        if let Some(fingerprint) = fingerprint(registry, name) {
            (offer.shape, offer.fingerprint) = (types.shape().to_vec(), fingerprint);
        }
        offer.is_in_force = is_in_force(context, name);
        Some(offer)
    };
    registry.names().filter_map(offer).collect()
}

/// Returns the flaws that prevent an upgrade of `machine` to `version`, as texts. A flaw is a type whose values cannot
/// be serialised, or are read back differently. The result is empty unless the cluster uses an older version of the
/// machine.
pub(crate) fn upgrade_obstacles<S: Environment>(
    context: &ShardContext<S>,
    machine: &str,
    version: u32,
) -> Vec<String> {
    let in_force = context
        .versions
        .version_of(machine)
        .filter(|it| *it < version);
    let flaws = in_force
        .into_iter()
        .flat_map(|it| context.registry.flaws_after(machine, it));
    flaws.map(ToString::to_string).collect()
}
