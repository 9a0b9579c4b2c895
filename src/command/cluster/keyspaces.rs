//! Looks up a keyspace by name and connects a client to it, for the subcommands that read or write data.
//!
//! A keyspace is a named set of Raft groups that run the same state machine ("machine" for short). Its *slots*
//! determine which of these groups holds a key.
//!
//! Keyspaces are listed in the cluster *map*, which group 0 (the metadata group) maintains. A `SlotMap` is that map
//! together with the keyspaces' slots. A node's copy of the map may lag behind, so the lookups here retry.

use super::client_failure::{call_failure, client_failure};
use super::machine_types::{machine_trouble, with_stop_reason};
use super::operator_failure::endpoint_failure;
use super::polling::{attempts, retry};
use crate::terminal::{Console, Globals, refused};
use margay_client::operator::{Deadline, PAUSE, keyspace_list, slot_map};
use margay_client::sync::{self, Client};
use margay_client::{ClientError, Machine, Options, Refusal};
use margay_engine::codes::Failure;
use margay_wire::admin::{Keyspace, SlotMap, Slots};

/// Returns the keyspace with this name.
///
/// # Errors
/// Returns `Refused`, with the names that exist, if there is no such keyspace.
pub(crate) fn find_keyspace<'a>(
    keyspaces: &'a [Keyspace],
    name: &str,
) -> Result<&'a Keyspace, Failure> {
    if let Some(found) = keyspaces.iter().find(|keyspace| keyspace.name == name) {
        return Ok(found);
    }
    let failure = refused::keyspace(name).because("there is no such keyspace");
    let names: Vec<&str> = keyspaces.iter().map(|it| it.name.as_str()).collect();
    Err(match names.as_slice() {
        [] => failure.remedy("margay keyspace create NAME --machine MACHINE   creates one"),
        names => failure.remedy(format!("name one of: {}", names.join(" "))),
    })
}

/// Connects a client, and returns it with the slots of the keyspace `name`, which must run `machine`.
///
/// # Errors
/// Fails if no node answers, the keyspace does not exist, or it runs another machine.
pub(crate) fn connect(
    console: &Console,
    globals: &Globals,
    name: &str,
    machine: &str,
    options: Options,
    deadline: Deadline,
) -> Result<(Client, Slots), Failure> {
    let found = connect_to_any(console, globals, name, &[machine], options, deadline);
    found.map(|(client, slots, _)| (client, slots))
}

/// Connects like [`connect`], but accepts a keyspace that runs any of `machines`. Also returns the machine that the
/// keyspace runs.
///
/// # Errors
/// See [`connect`].
pub(crate) fn connect_to_any<'a>(
    console: &Console,
    globals: &Globals,
    name: &str,
    machines: &[&'a str],
    options: Options,
    deadline: Deadline,
) -> Result<(Client, Slots, &'a str), Failure> {
    let (client, map_and_slots) = connect_with_map(console, globals, name, options, deadline)?;
    let keyspace = find_keyspace(&map_and_slots.map.keyspaces, name)?;
    let machine = machines.iter().find(|it| keyspace.machine == **it);
    if let Some((slots, machine)) = map_and_slots.slots_of(name).zip(machine) {
        return Ok((client, slots, machine));
    }
    Err(refused::keyspace(name)
        .because(format!("its machine is `{}`", keyspace.machine))
        .remedy(format!(
            "name a keyspace with the machine `{}`: margay keyspace list",
            machines.join("` or `")
        )))
}

/// Connects a client, and returns it with a map that contains the keyspace `name`.
///
/// # Errors
/// Fails if no node answers, or the keyspace does not exist.
pub(crate) fn connect_with_map(
    console: &Console,
    globals: &Globals,
    name: &str,
    options: Options,
    deadline: Deadline,
) -> Result<(Client, SlotMap), Failure> {
    let mut map_and_slots = find_slot_map(&globals.addresses(), name, deadline)?;
    let (cluster, endpoints) = globals.addresses_for_client();
    let to_failure = |error| client_failure(&endpoints, error);
    let left = deadline.left().unwrap_or_default();
    let client = match cluster {
        Some(cluster) => Client::connect_to(cluster, &endpoints.join(","), options, left),
        None => Client::connect_with(&endpoints.join(","), options, left),
    };
    let client = client.map_err(to_failure)?;
    // While connecting, the client fetched its own map. If that map is newer than the one above, use it: the keyspace
    // may have been deleted meanwhile, or its name reused.
    if client.driver().map().version > map_and_slots.map.version {
        map_and_slots = client.driver().slot_map(name).map_err(to_failure)?;
    }
    find_keyspace(&map_and_slots.map.keyspaces, name)?;
    let contact = client.driver().contact();
    if contact.is_ok_and(|it| it.is_map_unconfirmed) {
        console.note(&format!(
            "group 0 has no quorum that can be reached from here, or the shard that has it is busy: \
             if keyspace {name} was deleted meanwhile, this uses what is left of it"
        ));
    }
    Ok((client.within(globals.timeout()), map_and_slots))
}

/// Returns the typed handle of a keyspace that [`connect`] has found.
///
/// # Errors
/// Fails if the keyspace no longer exists, or runs another machine than `M`.
pub(crate) fn typed_keyspace<M: Machine>(
    client: &Client,
    endpoints: &[String],
    name: &str,
    deadline: Deadline,
) -> Result<sync::Keyspace<M>, Failure> {
    retry_lookup(client, endpoints, name, deadline, || client.keyspace(name))
}

/// Runs `lookup`, which looks up the keyspace `name` through `client`. The keyspace must be known to exist. Retries
/// until the deadline as long as `lookup` fails with `NoKeyspace`.
///
/// # Errors
/// Returns the last error of `lookup`, converted into a `Failure`.
pub(crate) fn retry_lookup<T>(
    client: &Client,
    endpoints: &[String],
    name: &str,
    deadline: Deadline,
    lookup: impl Fn() -> Result<T, ClientError>,
) -> Result<T, Failure> {
    // The client may be connected to a node that has not learnt of the new keyspace yet.
    let found = retry(deadline, PAUSE, lookup, |it| {
        matches!(it, Err(ClientError::NoKeyspace(_)))
    });
    found.map_err(|error| {
        // The lookup asks the keyspace's first group which machine it runs. That request times out if the machine has
        // stopped. So after a timeout, ask the nodes whether it has.
        let map = client.driver().map();
        let keyspace = find_keyspace(&map.keyspaces, name)
            .ok()
            .filter(|_| error == ClientError::TimedOut);
        let trouble = keyspace.and_then(|it| machine_trouble(endpoints, *it.groups.first()?));
        with_stop_reason(call_failure(client.driver(), endpoints, error), trouble)
    })
}

/// Converts the error of a call to a built-in state machine in the keyspace `name` into a `Failure`.
pub(crate) fn machine_call_failure(
    client: &Client,
    endpoints: &[String],
    name: &str,
    error: ClientError,
) -> Failure {
    if let ClientError::Refused(Refusal::BadOperation | Refusal::VersionRefused) = error {
        return refused::keyspace(name)
            .because("the cluster cannot do this yet: an older version is in force")
            .remedy(
                "margay upgrade status   shows the versions; start the new binary on all nodes,",
            )
            .remedy("and put it in force: margay upgrade finalize");
    }
    call_failure(client.driver(), endpoints, error)
}

/// Fetches a map that contains the keyspace `name`. Fails without retrying if the cluster's list of keyspaces lacks the
/// name.
///
/// If the keyspace exists, a node's map may still lack it, because the keyspace is new or the node is partitioned. This
/// function then retries, and starts each attempt with the next endpoint.
fn find_slot_map(endpoints: &[String], name: &str, deadline: Deadline) -> Result<SlotMap, Failure> {
    let (mut is_listed, mut rotated) = (false, endpoints.to_vec());
    for () in attempts(deadline, PAUSE) {
        let left = deadline.left().unwrap_or_default();
        let map_and_slots = slot_map(&rotated, left).map_err(endpoint_failure)?;
        if map_and_slots.slots_of(name).is_some() {
            return Ok(map_and_slots);
        }
        if !is_listed {
            let list = keyspace_list(endpoints, left).map_err(endpoint_failure)?;
            find_keyspace(&list.keyspaces, name)?;
            is_listed = true;
        }
        rotated.rotate_left(1);
    }
    Err(client_failure(endpoints, ClientError::TimedOut))
}
