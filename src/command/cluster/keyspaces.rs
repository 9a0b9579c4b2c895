//! Finds keyspaces by name.

use super::client_failure::client_failure;
use super::operator_failure::{Named, operator_failure};
use crate::codes::{Code, Failure};
use margay_client::ClientError;
use margay_client::operator::{Deadline, PAUSE, keyspace_list, slot_map};
use margay_wire::admin::Keyspace;
use margay_wire::admin::Slots;

/// The keyspace with this name.
///
/// # Errors
/// `Refused`, with the names that exist.
pub(crate) fn named<'a>(keyspaces: &'a [Keyspace], name: &str) -> Result<&'a Keyspace, Failure> {
    if let Some(found) = keyspaces.iter().find(|keyspace| keyspace.name == name) {
        return Ok(found);
    }
    let failure = Failure::new(Code::Refused)
        .with("keyspace", name)
        .with("reason", "there is no such keyspace");
    let names: Vec<&str> = keyspaces.iter().map(|it| it.name.as_str()).collect();
    Err(match names.as_slice() {
        [] => failure.remedy("margay keyspace create NAME --machine MACHINE   creates one"),
        names => failure.remedy(format!("name one of: {}", names.join(" "))),
    })
}

/// The slots of a keyspace that must have this machine.
///
/// # Errors
/// When no node answers, the keyspace does not exist, or it has another machine.
pub(crate) fn slots_of(
    endpoints: &[String],
    (name, machine): (&str, &str),
    deadline: Deadline,
) -> Result<Slots, Failure> {
    let (keyspace, slots) = find(endpoints, name, deadline)?;
    if keyspace.machine == machine {
        return Ok(slots);
    }
    Err(Failure::new(Code::Refused)
        .with("keyspace", name)
        .with("reason", format!("its machine is `{}`", keyspace.machine))
        .remedy(format!(
            "name a keyspace with the machine `{machine}`: margay keyspace list"
        )))
}

/// Finds a keyspace and its slots. A node may learn of a new keyspace a little after the cluster confirmed its
/// creation, and one that is cut off never does. So this tries again, beginning with the next node.
fn find(
    endpoints: &[String],
    name: &str,
    deadline: Deadline,
) -> Result<(Keyspace, Slots), Failure> {
    let failed = |error| operator_failure(error, Named::WithEndpoints);
    let (mut is_there, mut in_turn) = (false, endpoints.to_vec());
    loop {
        let left = deadline.left().unwrap_or_default();
        let known = slot_map(&in_turn, left).map_err(failed)?;
        if let (Some(keyspace), Some(slots)) = (known.map.keyspace(name), known.slots_of(name)) {
            return Ok((keyspace.clone(), slots));
        }
        if !is_there {
            let list = keyspace_list(endpoints, left).map_err(failed)?;
            named(&list.keyspaces, name)?;
            is_there = true;
        }
        in_turn.rotate_left(1);
        if !deadline.pause(PAUSE) {
            return Err(client_failure(endpoints, ClientError::TimedOut));
        }
    }
}
