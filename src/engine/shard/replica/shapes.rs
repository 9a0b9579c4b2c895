//! Puts the shape of a machine's types in force, so that groups remember it and admit what it has added.
//!
//! Group 0 keeps a fingerprint of each shape that all nodes have offered, among the versions of machines. A leader
//! whose binary has such a shape writes it into its group.

use crate::shard::parts::Environment;
use crate::shard::replica::ShardContext;
use margay_machine::Registry;
use margay_wire::admin::MachineTypes;
use xxhash_rust::xxh3::xxh3_64;

/// The name for the shape that a machine has in this binary. `None` if groups cannot remember one.
pub(crate) fn fingerprint(registry: &Registry, machine: &str) -> Option<String> {
    let types = registry
        .types(machine)
        .filter(|it| it.can_be_remembered())?;
    Some(format!(
        "types of {machine} {:016x}",
        xxh3_64(types.shape())
    ))
}

/// Have all nodes offered the shape of this binary?
pub(crate) fn is_in_force<S: Environment>(context: &ShardContext<S>, machine: &str) -> bool {
    fingerprint(&context.registry, machine).is_some_and(|it| context.versions.of(&it).is_some())
}

/// The types of the machines that this binary has inspected.
pub(crate) fn offers<S: Environment>(context: &ShardContext<S>) -> Vec<MachineTypes> {
    let registry = &context.registry;
    let offer = |name: &str| {
        let (types, mut offer) = (registry.types(name)?, MachineTypes::default());
        (offer.name, offer.version) = (name.to_owned(), registry.version(name).ok()?);
        offer.flaws = types.flaws().iter().map(ToString::to_string).collect();
        offer.options = registry.default_options(name);
        offer.obstacles = obstacles(context, name, offer.version);
        if let Some(fingerprint) = fingerprint(registry, name) {
            (offer.shape, offer.fingerprint) = (types.shape().to_vec(), fingerprint);
        }
        offer.is_in_force = is_in_force(context, name);
        Some(offer)
    };
    registry.names().filter_map(offer).collect()
}

/// The flaws for which a machine is not raised to this version.
pub(crate) fn obstacles<S: Environment>(
    context: &ShardContext<S>,
    machine: &str,
    version: u32,
) -> Vec<String> {
    let in_force = context.versions.of(machine).filter(|it| *it < version);
    let flaws = in_force
        .into_iter()
        .flat_map(|it| context.registry.flaws_after(machine, it));
    flaws.map(ToString::to_string).collect()
}
