//! Finds the *store* of a door, and creates it where that is safe or the operator asks for it.
//!
//! A door is a proxy that serves etcd's API, and its store is the keyspace that holds the data. A door either runs
//! standalone (`ensure`), or as a child process of a node (`ensure_for_node`).

use crate::cluster::service_state::{service_answers, service_states};
use crate::cluster::services::door_disagreement;
use crate::cluster::{MachineOffers, endpoint_failure, groups_being_restored, read_map};
use crate::local::first_opening::ServiceAnswer;
use crate::local::takeover::PortConflicts;
use crate::terminal::{Globals, counted, refused};
use margay_client::operator::{Deadline, keyspace_create, keyspace_list};
use margay_engine::codes::{Code, Failure};
use margay_wire::admin::{
    Keyspace, KeyspaceCreate, KeyspaceCreated, KeyspaceRefusal, Map, MapNode,
};

/// The built-in state machine that implements etcd's data model.
pub(super) const MACHINE: &str = "kv";
/// The number of replicas of a store that `ensure_for_node` creates, if the cluster has at least this many nodes.
const REPLICAS_IF_LARGE: u16 = 5;

/// Ensures that the store of a standalone door exists. Returns whether this call created it.
///
/// # Errors
/// Fails if the cluster does not answer, or if a door cannot serve the existing keyspace. Also fails if the keyspace is
/// missing, and `may_create` is false or the creation is refused.
pub(super) fn ensure(globals: &Globals, name: &str, may_create: bool) -> Result<bool, Failure> {
    let map = read_map(globals)?;
    if let Some(check) = find_and_check(&map.keyspaces, name) {
        return check.map(|()| false);
    }
    if !may_create {
        // The cluster map of a node that has just started may be outdated, so ask for the list of keyspaces too.
        let list =
            keyspace_list(&globals.addresses(), globals.timeout()).map_err(endpoint_failure)?;
        if let Some(check) = find_and_check(&list.keyspaces, name) {
            return check.map(|()| false);
        }
        return Err(Failure::new(Code::DoorWithoutStore)
            .with("keyspace", name)
            .with("reason", "it is missing")
            .remedy("if the store has another name: margay keyspace list, and give it as --keyspace")
            .remedy("if its data is in a backup or in etcd: margay restore --from PATH")
            .remedy(format!(
                "for an empty store, start once with --create, or: margay keyspace create {name} --machine {MACHINE}"
            )));
    }
    create(globals, &map, name, 0)
}

/// Ensures that the store exists for a door that a node runs. Returns `true` if the door may start now. Returns `false`
/// after creating the store; the caller should then call again with a fresh cluster map.
///
/// An empty store must not take the place of one that is about to be restored or imported. So the store is created only
/// if `may_create` is set and `require_consent` succeeds.
///
/// `conflicts` records whether another program has listened on the door's port, such as an etcd that is being migrated.
///
/// # Errors
/// Returns the reason why the door cannot start yet, for example that the store is being restored.
pub(in crate::verbs) fn ensure_for_node(
    globals: &Globals,
    map: &Map,
    name: &str,
    may_create: bool,
    conflicts: &mut PortConflicts,
) -> Result<bool, Failure> {
    let missing = |reason: &str| {
        let failure = Failure::new(Code::DoorWithoutStore).with("keyspace", name);
        failure.with("reason", reason)
    };
    if let Some(keyspace) = map.keyspace(name) {
        require_servable(keyspace)?;
        if groups_being_restored(globals).contains(&keyspace.groups[0]) {
            conflicts.note_no_store();
            return Err(missing("it is being restored"));
        }
        let ask_nodes = || {
            let answers = service_answers(map, globals.deadline()).into_iter();
            answers
                .map(|(node, state)| ServiceAnswer { node, state })
                .collect()
        };
        return conflicts
            .open_store(name, keyspace.groups[0], ask_nodes)
            .map(|()| true);
    }
    // The cluster map of a node that has just started may be outdated, so ask for the list of keyspaces too.
    let list = keyspace_list(&globals.addresses(), globals.timeout()).map_err(endpoint_failure)?;
    if find_and_check(&list.keyspaces, name).is_some() {
        return Err(missing("this node does not know of it yet"));
    }
    // With five or more nodes, the store gets five replicas, so that it survives the loss of two nodes, as a
    // five-member etcd does. The value 0 selects the default count.
    let replicas = if map.nodes.len() >= usize::from(REPLICAS_IF_LARGE) {
        REPLICAS_IF_LARGE
    } else {
        0
    };
    let consent = match may_create {
        true => require_consent(map, globals.deadline(), conflicts),
        false => Err("the cluster is not being founded".to_owned()),
    };
    if let Err(why) = consent {
        conflicts.note_no_store();
        let option = if replicas > 0 {
            format!(" --replicas {replicas}")
        } else {
            String::new()
        };
        let reason = format!("missing, and not created because {why}");
        // The store may exist under another name, if `--keyspace` was dropped from the configuration file. Suggest that
        // first, so that the operator does not create a second store.
        let other_name_hint =
            "if the store has another name, give all nodes the same --keyspace in `etcd.options`";
        return Err(missing(&reason).remedy(other_name_hint).remedy(format!(
            "otherwise margay restore --from PATH, or for an empty store: \
             margay keyspace create {name} --machine {MACHINE}{option}"
        )));
    }
    if create(globals, map, name, replicas)? {
        tracing::info!(keyspace = name, machine = MACHINE, "created the keyspace");
    }
    Ok(false)
}

/// Asks all nodes whether an empty store may be created. The conditions are:
///
/// * No node is waiting for an import of etcd data.
/// * All nodes answer. A silent node might share its host with an etcd whose data is still to be imported.
/// * The doors of all nodes are configured for the same keyspace name.
/// * A majority of the nodes report that the cluster has never deleted a keyspace.
///
/// # Errors
/// Returns the reason why no store may be created.
fn require_consent(map: &Map, deadline: Deadline, conflicts: &PortConflicts) -> Result<(), String> {
    let states = service_states(map, deadline);
    if states.iter().any(|(_, it)| it.services.awaits_import) {
        conflicts.note_awaited_import();
        return Err(
            "a node has had `etcd.create = false`, or found the port of its door taken".to_owned(),
        );
    }
    let is_silent = |node: &&MapNode| states.iter().all(|(answering, _)| *answering != node.node);
    if let Some(MapNode { node, .. }) = map.nodes.iter().find(is_silent) {
        return Err(format!("node {node} does not answer: start it first"));
    }
    if door_disagreement(states.iter().map(|(node, it)| (*node, it))).is_some() {
        return Err("the nodes do not agree on its name".to_owned());
    }
    let without_deletions = states
        .iter()
        .filter(|(_, it)| it.services.has_all_keyspaces)
        .count();
    // Require a majority, because a minority of the nodes may have missed a deletion while they were down.
    match without_deletions > map.nodes.len() / 2 {
        true => Ok(()),
        false => Err("a keyspace may have been deleted".to_owned()),
    }
}

/// Looks up the keyspace `name`. Returns `None` if it is missing, or else the result of `require_servable`.
fn find_and_check(all: &[Keyspace], name: &str) -> Option<Result<(), Failure>> {
    all.iter().find(|it| it.name == name).map(require_servable)
}

/// Creates the keyspace, and returns `false` if it already existed. A `replicas` value of 0 selects the default.
fn create(globals: &Globals, map: &Map, name: &str, replicas: u16) -> Result<bool, Failure> {
    let (endpoints, timeout) = (globals.addresses(), globals.timeout());
    let offers = MachineOffers::ask(map, &endpoints, timeout);
    let request = KeyspaceCreate {
        name: name.to_owned(),
        machine: MACHINE.to_owned(),
        machine_version: offers.default_version(MACHINE),
        options: Vec::new(),
        groups: 1,
        replicas,
    };
    let refusal = match keyspace_create(&endpoints, &request, timeout).map_err(endpoint_failure)? {
        KeyspaceCreated::Created(_) => return Ok(true),
        KeyspaceCreated::Existed(_) => return Ok(false),
        KeyspaceCreated::Refused(refusal) => refusal,
    };
    if matches!(refusal, KeyspaceRefusal::UnknownMachine) {
        return Err(unknown_machine_failure(
            name,
            offers.names().contains(MACHINE),
        ));
    }
    // Another process may have created the keyspace first, with other settings.
    let list = keyspace_list(&endpoints, timeout).map_err(endpoint_failure)?;
    let check = find_and_check(&list.keyspaces, name).ok_or_else(|| {
        refused::keyspace(name)
            .because("it is missing, and cannot be created")
            .remedy(format!(
                "margay keyspace create {name} --machine {MACHINE}   says why"
            ))
    })?;
    check.map(|()| false)
}

/// Checks that a door can serve the keyspace: it must run `MACHINE` in exactly one Raft group.
fn require_servable(keyspace: &Keyspace) -> Result<(), Failure> {
    let reason = if keyspace.machine != MACHINE {
        format!("its machine is `{}`, not `{MACHINE}`", keyspace.machine)
    } else if keyspace.groups.len() != 1 {
        let groups = counted(keyspace.groups.len(), "group");
        format!("it has {groups}, but revisions count the changes of one")
    } else {
        return Ok(());
    };
    Err(Failure::new(Code::DoorWithoutStore)
        .with("keyspace", &keyspace.name)
        .with("reason", reason)
        .remedy("margay etcd --keyspace NAME --create   with a new name creates one that fits")
        .remedy("the door of a node takes --keyspace in `etcd.options`"))
}

/// Builds the failure for a cluster that refuses `MACHINE` as unknown. `is_on_some_node` says whether a node has
/// reported that it has that machine. If so, the failure advises the user to finish the cluster's upgrade.
fn unknown_machine_failure(name: &str, is_on_some_node: bool) -> Failure {
    let failure = Failure::new(Code::DoorWithoutStore).with("keyspace", name);
    let finalize = "start the new binary on all nodes, then: margay upgrade finalize";
    if is_on_some_node {
        let reason = format!("the machine `{MACHINE}` is not in force yet");
        return failure.with("reason", reason).remedy(finalize);
    }
    failure
        .with("reason", format!("no node has the machine `{MACHINE}`"))
        .remedy("a server of your own must register the ready machines;")
        .remedy(finalize)
}
