//! Finds or creates the *keyspace* of a load: a named set of Raft groups that run one state machine.

use crate::failure::{Exit, Failure};
use margay_client::operator::{self, Deadline};
use margay_types::GroupId;
use margay_wire::admin::{KeyspaceCreate, KeyspaceCreated, KeyspaceRefusal, Slots};
use std::time::Duration;

/// The timeout for listing the keyspaces, and for creating one.
const KEYSPACE_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout for asking the nodes which versions of the state machine they offer.
const VERSION_TIMEOUT: Duration = Duration::from_secs(5);

/// The keyspace that the options ask for.
#[derive(Debug)]
pub(super) struct WantedKeyspace {
    pub(super) name: String,
    pub(super) machine: &'static str,
    /// The number of groups, if the keyspace has to be created.
    pub(super) groups: u32,
}

/// Returns the groups of the keyspace, and creates the keyspace if it does not exist. Fails if an existing keyspace
/// runs a different state machine.
pub(super) fn find_or_create(
    endpoints: &[String],
    wanted: &WantedKeyspace,
) -> Result<Vec<GroupId>, Failure> {
    let action = "find the keyspace";
    let list = operator::keyspace_list(endpoints, KEYSPACE_TIMEOUT)
        .map_err(|error| Failure::of_operator(action, &error))?;
    let existing = list
        .keyspaces
        .into_iter()
        .find(|keyspace| keyspace.name == wanted.name);
    let Some(existing) = existing else {
        return create(endpoints, wanted);
    };
    if existing.machine == wanted.machine {
        return Ok(existing.groups);
    }
    Err(
        Failure::new(Exit::Refused, "the keyspace has another machine")
            .with("keyspace", &wanted.name)
            .with("machine", existing.machine)
            .with("needed", wanted.machine)
            .remedy("choose another keyspace with --keyspace; it is created if it does not exist"),
    )
}

/// Returns which group has which keys, or `None` if the keyspace is not spread.
pub(super) fn slots(endpoints: &[String], name: &str) -> Result<Option<Slots>, Failure> {
    let map = operator::slot_map(endpoints, KEYSPACE_TIMEOUT)
        .map_err(|error| Failure::of_operator("find the keyspace", &error))?;
    let mut spread = map.slots.into_iter();
    Ok(spread.find(|it| it.keyspace == name).map(|it| it.slots))
}

fn create(endpoints: &[String], wanted: &WantedKeyspace) -> Result<Vec<GroupId>, Failure> {
    let deadline = Deadline::after(VERSION_TIMEOUT);
    // Choose the version of the state machine from those that the nodes offer. If a node does not answer, fall back to
    // version 1.
    let version = operator::try_version_of_all(endpoints, wanted.machine, deadline);
    let request = KeyspaceCreate {
        name: wanted.name.clone(),
        machine: wanted.machine.to_owned(),
        machine_version: version.unwrap_or(1),
        options: Vec::new(),
        groups: wanted.groups,
        // 0 selects the default number of replicas.
        replicas: 0,
    };
    // New nodes are still filling their spare segments, so this request may have to wait for the disk.
    match operator::keyspace_create(endpoints, &request, KEYSPACE_TIMEOUT) {
        Ok(KeyspaceCreated::Created(created) | KeyspaceCreated::Existed(created)) => {
            Ok(created.groups)
        }
        Ok(KeyspaceCreated::Refused(refusal)) => {
            Err(Failure::new(Exit::Refused, "cannot create the keyspace")
                .with("keyspace", &wanted.name)
                .with("reason", refusal_text(&refusal, &request.machine)))
        }
        Err(error) => Err(Failure::of_operator("create the keyspace", &error)),
    }
}

fn refusal_text(refusal: &KeyspaceRefusal, machine: &str) -> String {
    match refusal {
        KeyspaceRefusal::Exists => {
            "a keyspace with this name exists, but was created differently".to_owned()
        }
        KeyspaceRefusal::BadName => "a name has 1 to 64 of a-z A-Z 0-9 . _ -".to_owned(),
        KeyspaceRefusal::UnknownMachine => format!("no server knows the machine `{machine}`"),
        KeyspaceRefusal::BadOptions => "the machine does not accept its options".to_owned(),
        KeyspaceRefusal::BadGroupCount { max } => {
            format!("the number of groups for which the cluster has room is {max}")
        }
        KeyspaceRefusal::BadReplicaCount { max } => {
            format!("the most members that a group can have is {max}")
        }
    }
}
