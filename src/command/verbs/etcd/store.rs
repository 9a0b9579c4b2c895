//! Finds the keyspace of a door, and creates it if it is missing.

use crate::cluster::{MachineOffers, endpoint_failure, read_map};
use crate::terminal::{Globals, counted, refused};
use margay_client::operator::{keyspace_create, keyspace_list};
use margay_engine::codes::{Code, Failure};
use margay_wire::admin::{Keyspace, KeyspaceCreate, KeyspaceCreated, KeyspaceRefusal};

/// The machine that has etcd's model of data.
pub(super) const MACHINE: &str = "kv";

/// Makes sure that the keyspace is there. Returns whether this call has created it.
///
/// # Errors
/// The cluster does not answer, cannot create it, or has a keyspace of this name that a door cannot serve.
pub(super) fn provide(globals: &Globals, name: &str, may_create: bool) -> Result<bool, Failure> {
    let find = |all: &[Keyspace]| all.iter().find(|it| it.name == name).map(demand_fit);
    let map = read_map(globals)?;
    if let Some(fit) = find(&map.keyspaces) {
        return fit.map(|()| false);
    }
    if !may_create {
        return Err(Failure::new(Code::DoorWithoutStore)
            .with("keyspace", name)
            .with("reason", "it is missing, and --no-create is given")
            .remedy(format!(
                "restore it, or: margay keyspace create {name} --machine {MACHINE}"
            )));
    }
    let (endpoints, timeout) = (globals.addresses(), globals.timeout());
    let offers = MachineOffers::ask(&map, &endpoints, timeout);
    let request = KeyspaceCreate {
        name: name.to_owned(),
        machine: MACHINE.to_owned(),
        machine_version: offers.first_version(MACHINE),
        options: Vec::new(),
        groups: 1,
        replicas: 0,
    };
    let refusal = match keyspace_create(&endpoints, &request, timeout).map_err(endpoint_failure)? {
        KeyspaceCreated::Created(_) => return Ok(true),
        KeyspaceCreated::Existed(_) => return Ok(false),
        KeyspaceCreated::Refused(refusal) => refusal,
    };
    if matches!(refusal, KeyspaceRefusal::UnknownMachine) {
        return Err(not_offered(name, offers.names().contains(MACHINE)));
    }
    // Somebody else may have been faster, with other settings.
    let list = keyspace_list(&endpoints, timeout).map_err(endpoint_failure)?;
    let fit = find(&list.keyspaces).ok_or_else(|| {
        refused::keyspace(name)
            .because("it is missing, and cannot be created")
            .remedy(format!(
                "margay keyspace create {name} --machine {MACHINE}   says why"
            ))
    })?;
    fit.map(|()| false)
}

fn demand_fit(keyspace: &Keyspace) -> Result<(), Failure> {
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
        .remedy("margay etcd --keyspace NAME   with a new name creates one that fits"))
}

fn not_offered(name: &str, is_known: bool) -> Failure {
    let failure = Failure::new(Code::DoorWithoutStore).with("keyspace", name);
    let finalize = "start the new binary on all nodes, then: margay upgrade finalize";
    if is_known {
        let reason = format!("the machine `{MACHINE}` is not in force yet");
        return failure.with("reason", reason).remedy(finalize);
    }
    failure
        .with("reason", format!("no node has the machine `{MACHINE}`"))
        .remedy("a server of your own must register the ready machines;")
        .remedy(finalize)
}
