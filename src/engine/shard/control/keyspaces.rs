//! Handles operators' requests to create, restore, delete and list keyspaces, and records their backups. A keyspace is
//! a named set of Raft groups that run the same state machine (*machine* for short).
//!
//! The leader of group 0 (the metadata group) checks a request against facts that only a running node has, such as
//! which machines its binary contains and which nodes are reachable. It then proposes a command. The machine of group 0
//! (`src/engine/admin/keyspace_creation.rs`) makes the final decision.

use crate::shard::control::SystemGroup;
use crate::shard::control::changes::Changes;
use crate::shard::parts::{Clock, Environment, Requester};
use crate::shard::replica::shapes::{fingerprint, is_in_force};
use crate::shard::replica::{Groups, ShardContext};
use margay_machine::Settings;
use margay_types::{Ballot, GroupId};
use margay_wire::admin::backup::{KeyspaceRestore, KeyspaceRestored, RestorePlace};
use margay_wire::admin::backup_times::{BackupFinished, BackupTimesRequest, LastBackup};
use margay_wire::admin::placement::{KeyspacePlace, KeyspacePlaceSpread};
use margay_wire::admin::system::{
    CreateWithSettings, Creations, Directory, InitialSettings, MachinesRaise, SystemQuery,
};
use margay_wire::admin::{
    Intent, KeyspaceCreate, KeyspaceCreateSpread, KeyspaceCreated, KeyspaceDelete, KeyspaceDetails,
    KeyspaceDetailsRequest, KeyspaceList, KeyspaceListRequest, KeyspaceRefusal, Spread,
    SpreadCreated,
};
use margay_wire::refusal::Refusal;

/// Proposes the creation of a keyspace to group 0. The answer is sent when the entry is applied, or at once if this
/// node's own checks refuse the request.
pub(crate) fn create<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    changes: &mut Changes,
    to: Requester,
    request: KeyspaceCreate,
) -> Result<(), Refusal> {
    match plan_creation(system, changes, request)? {
        Ok(command) => system.propose(Some(to), &command),
        Err(refusal) => system
            .context
            .send_answer::<KeyspaceCreate>(to, &KeyspaceCreated::Refused(refusal)),
    }
}

/// Proposes the creation of a keyspace whose keys are spread over all its groups.
pub(crate) fn create_spread<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    changes: &mut Changes,
    to: Requester,
    KeyspaceCreateSpread { request, spread }: KeyspaceCreateSpread,
) -> Result<(), Refusal> {
    let Spread::Even = spread;
    system.require_leader()?;
    let answer = match plan_creation(system, changes, request)? {
        Ok(command) => return system.propose(Some(to), &KeyspacePlaceSpread(command)),
        Err(refusal) => SpreadCreated::Answered(KeyspaceCreated::Refused(refusal)),
    };
    system
        .context
        .send_answer::<KeyspaceCreateSpread>(to, &answer)
}

/// Proposes the creation of a keyspace whose groups start empty, and wait for their state to be loaded from a backup.
/// Answers without proposing if the name is taken, if the request is refused, or if it is a dry run.
pub(crate) fn restore<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    changes: &mut Changes,
    to: Requester,
    restore: KeyspaceRestore,
) -> Result<(), Refusal> {
    system.require_leader()?;
    if restore.states.len() != restore.request.groups as usize {
        return Err(Refusal::BadRequest);
    }
    let refused = |refusal| KeyspaceRestored::Answered(KeyspaceCreated::Refused(refusal));
    let in_force = version_in_force(system, &restore.request.machine)?;
    let answer = match (
        system.ask(&restore)?,
        restored_settings(system.context, &restore.request, in_force),
    ) {
        (Some(answer), _) => answer,
        (None, Err(refusal)) => refused(refusal),
        (None, Ok(_)) if restore.intent != Intent::Begin => KeyspaceRestored::Possible,
        (None, Ok(settings)) => {
            let request = restore.request.clone();
            match changes.place_keyspace(system, CreateWithSettings { request, settings })? {
                Ok(command) => {
                    return system.propose(Some(to), &RestorePlace::new(command, restore));
                }
                Err(refusal) => refused(refusal),
            }
        }
    };
    system.context.send_answer::<KeyspaceRestore>(to, &answer)
}

/// Returns the version of `machine` that a new keyspace must not exceed, or `None` if the machine is not in use.
///
/// The first release recorded no versions, so its keyspaces count as having the oldest. A new keyspace would otherwise
/// put its own version in force, and so raise them without `finalize`.
fn version_in_force<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    machine: &str,
) -> Result<Option<u32>, Refusal> {
    if let Some(version) = system.context.versions.version_of(machine) {
        return Ok(Some(version));
    }
    let is_used = system
        .ask(&Directory)?
        .keyspaces
        .iter()
        .any(|it| it.machine == machine);
    let versions = system.context.registry.versions(machine).ok();
    Ok(versions.filter(|_| is_used).map(|(oldest, _)| oldest))
}

/// Returns the encoded settings for a restored keyspace. The keyspace gets the machine version of its backup, which
/// must not be newer than the version in force in the cluster.
fn restored_settings<S: Environment>(
    context: &ShardContext<S>,
    request: &KeyspaceCreate,
    in_force: Option<u32>,
) -> Result<Vec<u8>, KeyspaceRefusal> {
    let (registry, unknown) = (&context.registry, |_| KeyspaceRefusal::UnknownMachine);
    let (oldest, newest) = registry.versions(&request.machine).map_err(unknown)?;
    let newest = in_force.unwrap_or(newest);
    if !(oldest..=newest).contains(&request.machine_version) {
        return Err(KeyspaceRefusal::UnknownMachine);
    }
    let versions = (context.rules(), request.machine_version);
    let settings = registry.first_settings(&request.machine, &request.options, versions);
    settings
        .map_err(unknown)?
        .ok_or(KeyspaceRefusal::BadOptions)
}

/// Proposes the deletion of a keyspace to group 0. The answer is sent when the entry is applied.
pub(crate) fn delete<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    to: Requester,
    request: KeyspaceDelete,
) -> Result<(), Refusal> {
    system.propose(Some(to), &request)
}

/// Validates a request for a new keyspace, and returns the command to propose. It names the members of each group,
/// unless the keyspace already exists. The inner error rejects the request, for
/// example if the nodes cannot hold the groups, or if the name is taken by a keyspace with another number of replicas.
/// The outer error means that this node cannot answer at present.
fn plan_creation<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    changes: &mut Changes,
    request: KeyspaceCreate,
) -> Result<Result<KeyspacePlace, KeyspaceRefusal>, Refusal> {
    system.require_leader()?;
    let in_force = version_in_force(system, &request.machine)?;
    let settings = match new_settings(system.context, &request, in_force) {
        Ok(settings) => settings,
        Err(refusal) => return Ok(Err(refusal)),
    };
    if exists_with_other_replica_count(system, changes, &request)? {
        return Ok(Err(KeyspaceRefusal::Exists));
    }
    let existing = stored_options(system, &request.name)?;
    if existing.is_none() {
        // Refuse a machine with *flaws*: types that cannot be serialised faithfully. The refusal cannot carry the
        // details, so the command-line tool fetches them in a separate request.
        if system
            .context
            .registry
            .types(&request.machine)
            .is_some_and(|it| !it.flaws().is_empty())
        {
            return Ok(Err(KeyspaceRefusal::UnknownMachine));
        }
        propose_shape_if_new(system, &request.machine)?;
    }
    let found = CreateWithSettings { request, settings };
    match existing {
        Some(_) => Ok(Ok(KeyspacePlace::new(found, Ballot::default()))),
        None => changes.place_keyspace(system, found),
    }
}

/// Returns the encoded settings for the groups of a new keyspace: the machine version, and the options with their
/// defaults filled in. If the request names no version and the cluster has one in force for that machine, that version
/// is used.
fn new_settings<S: Environment>(
    context: &ShardContext<S>,
    request: &KeyspaceCreate,
    in_force: Option<u32>,
) -> Result<Vec<u8>, KeyspaceRefusal> {
    let unknown = |_| KeyspaceRefusal::UnknownMachine;
    let (oldest, newest) = context
        .registry
        .versions(&request.machine)
        .map_err(unknown)?;
    // Choose the fallback for when no version is named or in force. Prefer the oldest version, because other nodes may
    // have an older binary. A client that knows the versions of all nodes can name a newer one.
    let can_use_oldest = context.registry.can_begin_with(&request.machine, oldest);
    let first = if can_use_oldest { oldest } else { newest };
    // Both 0 and 1 mean that no version was named. Clients send 1 in that case.
    let version = match request.machine_version {
        0 | 1 => in_force.unwrap_or(first),
        named => named,
    };
    let is_supported = (oldest..=in_force.unwrap_or(newest).min(newest)).contains(&version);
    if !is_supported || !context.registry.can_begin_with(&request.machine, version) {
        return Err(KeyspaceRefusal::UnknownMachine);
    }
    let settings_of = |version| {
        let versions = (context.rules(), version);
        let settings =
            context
                .registry
                .first_settings(&request.machine, &request.options, versions);
        settings.map_err(unknown)
    };
    let settings = match settings_of(version)? {
        // The options may be valid only in a newer version. Try the newest, unless a version was named or is in force.
        None if request.machine_version <= 1 && in_force.is_none() => settings_of(newest)?,
        settings => settings,
    };
    settings.ok_or(KeyspaceRefusal::BadOptions)
}

/// Returns whether the keyspace already exists with a different number of replicas than the request names. Returns
/// `false` if the request names no number.
fn exists_with_other_replica_count<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    changes: &mut Changes,
    request: &KeyspaceCreate,
) -> Result<bool, Refusal> {
    let directory = system.ask(&Directory)?;
    let mut keyspaces = directory.keyspaces.iter();
    let existing = keyspaces.find(|existing| existing.name == request.name);
    let first = existing.and_then(|existing| existing.groups.first());
    let Some(first) = first.copied().filter(|_| request.replicas != 0) else {
        return Ok(false);
    };
    Ok(changes.wanted_replicas(system, first)? != Some(request.replicas))
}

/// Returns all keyspaces. Only the leader of group 0 answers, so that the list contains a keyspace that was just
/// created.
pub(crate) fn list<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    request: KeyspaceListRequest,
) -> Result<KeyspaceList, Refusal> {
    system.require_leader()?;
    let mut list = system.ask(&KeyspaceListQuery(request))?;
    for keyspace in &mut list.keyspaces {
        let in_force = system.context.versions.version_of(&keyspace.machine);
        keyspace.machine_version = keyspace.machine_version.max(in_force.unwrap_or(0));
    }
    Ok(list)
}

/// Returns one keyspace with the options that its groups were created with, or `None` if it does not exist.
pub(crate) fn details<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    request: &KeyspaceDetailsRequest,
) -> Result<Option<KeyspaceDetails>, Refusal> {
    let name = &request.name;
    let list = list(system, KeyspaceListRequest)?;
    let Some(keyspace) = list.keyspaces.into_iter().find(|it| it.name == *name) else {
        return Ok(None);
    };
    let initial = InitialSettings {
        keyspace: name.clone(),
    };
    let initial = system.ask(&initial)?;
    let initial = initial.as_deref().and_then(Settings::decode);
    let (options, options_version) = match initial {
        Some(initial) => (initial.options.to_vec(), initial.machine_version),
        None => (stored_options(system, name)?.unwrap_or_default(), 1),
    };
    Ok(Some(KeyspaceDetails {
        keyspace,
        options,
        options_version,
    }))
}

/// Returns the raw `options` bytes that are stored with the first group of a keyspace, or `None` if the keyspace does
/// not exist. These bytes are the plain options of the machine only if the keyspace was created by the first release.
fn stored_options<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    name: &str,
) -> Result<Option<Vec<u8>>, Refusal> {
    let directory = system.ask(&Directory)?;
    let mut keyspaces = directory.keyspaces.iter();
    let Some(existing) = keyspaces.find(|existing| existing.name == name) else {
        return Ok(None);
    };
    let above = existing.created.previous();
    let list = system.ask(&Creations { above })?;
    let mut creations = list.creations.into_iter();
    let first = creations.find(|creation| creation.keyspace == name);
    Ok(first.map(|first| first.options))
}

/// Wraps the operator's `KeyspaceListRequest`, so that it can be sent as a query to the machine of group 0.
#[derive(serde::Serialize, serde::Deserialize)]
struct KeyspaceListQuery(KeyspaceListRequest);

impl SystemQuery for KeyspaceListQuery {
    const OPERATION: margay_types::OperationId = margay_types::OperationId::new(3);
    type Output = KeyspaceList;
}

/// Proposes to record that a backup is complete. The time of the backup is capped at this node's current time.
/// Otherwise a fast clock on the host that took the backup would delay the alert that the last backup is too old.
pub(crate) fn record_backup<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    to: Requester,
    mut backup: BackupFinished,
) -> Result<(), Refusal> {
    let now_seconds = system
        .context
        .clock
        .date_ms()
        .map_or(u64::MAX, |it| it / 1_000);
    backup.taken_seconds = backup.taken_seconds.min(now_seconds);
    system.propose(Some(to), &backup)
}

/// Returns the time of the last backup of each keyspace. The list is empty if this shard has no replica of group 0.
pub(crate) fn last_backups(groups: &Groups) -> Vec<LastBackup> {
    groups
        .get(&GroupId::SYSTEM)
        .and_then(|it| it.query_system_group(&BackupTimesRequest::default()).ok())
        .unwrap_or_default()
}

/// Proposes to record in group 0 the fingerprint of a machine's *shape*, which describes its serialised types in this
/// binary. The fingerprint is stored in the table of machine versions, as a name with version 1. Called before a new
/// keyspace is created.
///
/// Does nothing if the machine has a version in force, if it has no fingerprint, or if this shape is already recorded.
fn propose_shape_if_new<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    machine: &str,
) -> Result<(), Refusal> {
    let context = &*system.context;
    let is_first = context.versions.version_of(machine).is_none() && !is_in_force(context, machine);
    match fingerprint(&context.registry, machine).filter(|_| is_first) {
        Some(name) => system.propose(
            None,
            &MachinesRaise {
                machines: vec![(name, 1)],
            },
        ),
        None => Ok(()),
    }
}
