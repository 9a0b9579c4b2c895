//! Changes the options of a keyspace's state machine, in each Raft group of the keyspace.
//!
//! The groups change independently, so an interruption can leave them with different options. The update can then be
//! repeated: it first reads each group's current options, and skips the groups that need no change.

use super::options;
use crate::cluster::keyspaces::find_keyspace;
use crate::cluster::{CapacityNeeds, Usage, ask_leader, attempts, in_parallel, read_map};
use crate::terminal::{Console, Globals, refused};
use margay_engine::codes::{Code, Failure};
use margay_json::Catalog;
use margay_machine::Registry;
use margay_types::GroupId;
use margay_wire::admin::{
    GroupOptions, Keyspace, KeyspaceCreate, Map, OptionsChange, OptionsRequest,
};
use std::ffi::OsString;
use std::time::Duration;

/// The maximum number of groups that are contacted in parallel.
const GROUPS_AT_ONCE: usize = 32;
/// The pause between two checks of whether a group has applied its new options.
const POLL_PAUSE: Duration = Duration::from_millis(20);

/// An operator's request to change the options of a keyspace.
pub(super) struct OptionsUpdate<'a> {
    pub(super) console: &'a Console,
    pub(super) globals: &'a Globals,
    pub(super) catalog: &'a Catalog,
    pub(super) map: &'a Map,
    pub(super) keyspace: &'a Keyspace,
    /// The `--options` arguments, as the operator has typed them.
    pub(super) arguments: &'a [OsString],
}

impl OptionsUpdate<'_> {
    /// Changes the options, and returns the number of groups that needed a change.
    ///
    /// Each of those groups first validates the change in a dry run. If any dry run fails, no group is changed. If
    /// `is_dry_run` is true, the function stops after the dry runs.
    ///
    /// # Errors
    /// Fails if the options are not valid for the machine, if the machine refuses the change, or if a group does not
    /// answer.
    pub(super) fn run(&self, is_dry_run: bool) -> Result<usize, Failure> {
        let (globals, map, groups) = (self.globals, self.map, &self.keyspace.groups);
        let in_force =
            try_map_parallel(groups, |group| request_options(globals, map, *group, None))?;
        let mut changes: Vec<(GroupId, OptionsChange)> = Vec::new();
        for (group, from) in groups.iter().zip(in_force) {
            let same_options = changes.iter().find(|(_, it)| it.from == from);
            let to = match same_options {
                Some((_, it)) => it.to.clone(),
                None => self.encode(&from)?,
            };
            changes.push((*group, OptionsChange::new(from, to, true)));
        }
        changes.retain(|(_, it)| it.to != it.from.bytes);
        try_map_parallel(&changes, |(group, change)| {
            request_options(globals, map, *group, Some(change.clone()))
        })?;
        if let Some((_, change)) = changes.first() {
            note_capacity_shortage(self.console, map, self.keyspace, &change.to);
        }
        if !is_dry_run {
            try_map_parallel(&changes, |(group, change)| {
                apply_change(globals, map, *group, change)
            })
            .map_err(|it| {
                it.remedy("repeat the command: some groups may have the new options already")
            })?;
        }
        Ok(changes.len())
    }

    /// Returns a group's new options, encoded. `NAME=VALUE` arguments modify its current options `from`. A file
    /// replaces them entirely.
    fn encode(&self, from: &GroupOptions) -> Result<Vec<u8>, Failure> {
        let encoded = options::read(
            self.catalog,
            &self.keyspace.machine,
            &from.bytes,
            self.arguments,
        )?;
        encoded.check(self.console, from.version)?;
        Ok(encoded.bytes)
    }
}

/// Checks that a keyspace created from `request` could afterwards have its options changed by the `--options` arguments
/// in `arguments`. A restore calls this before it creates the keyspace.
///
/// # Errors
/// Fails if the options are not valid for the machine, or if the machine would refuse the change.
pub(crate) fn check_options(
    catalog: &Catalog,
    machines: &Registry,
    request: &KeyspaceCreate,
    arguments: &[OsString],
) -> Result<(), Failure> {
    let (machine, old) = (&request.machine, &request.options);
    let new = options::read(catalog, machine, old, arguments)?.bytes;
    if arguments.is_empty() || new == *old {
        return Ok(());
    }
    let reason = machines.against_altering(machine, request.machine_version, old, &new);
    reason.map_or(Ok(()), |it| Err(refused::because(it)))
}

/// Changes the options of the keyspace `name`. Returns the number of groups that needed a change.
///
/// # Errors
/// Fails if the keyspace does not exist, or if `OptionsUpdate::run` fails.
pub(crate) fn alter_options(
    console: &Console,
    globals: &Globals,
    catalog: &Catalog,
    name: &str,
    arguments: &[OsString],
) -> Result<usize, Failure> {
    let map = &read_map(globals)?;
    let keyspace = find_keyspace(&map.keyspaces, name)?;
    OptionsUpdate {
        console,
        globals,
        catalog,
        map,
        keyspace,
        arguments,
    }
    .run(false)
}

/// Changes the options of a keyspace that was just restored from a backup. This is a separate step, because the restore
/// brings back the options from the time of the backup.
///
/// # Errors
/// Fails like `alter_options`. The failure also says that the restore itself has succeeded.
pub(crate) fn alter_restored(
    console: &Console,
    globals: &Globals,
    catalog: &Catalog,
    name: &str,
    arguments: &[OsString],
) -> Result<(), Failure> {
    let altered = alter_options(console, globals, catalog, name, arguments);
    let remedy = format!("for its options: margay keyspace alter {name} --options ..");
    altered.map(drop).map_err(|it| {
        it.with("done", "the keyspace is restored, and serves")
            .remedy(remedy)
    })
}

/// Prints a note if a node would run out of memory or disk space before the keyspace's first group reaches the size
/// limit in `options`. This is not an error, because a limit does not reserve any space.
pub(super) fn note_capacity_shortage(
    console: &Console,
    map: &Map,
    keyspace: &Keyspace,
    options: &[u8],
) {
    let Some(limit_bytes) = options::limit_bytes(&keyspace.machine, options) else {
        return;
    };
    // Assume that only the first group grows to the limit, because the other groups may have no keys.
    let (usage, first) = (
        Usage::of_map(map),
        &keyspace.groups[..keyspace.groups.len().min(1)],
    );
    if let Some(shortage) = CapacityNeeds::of_growth(&usage, map, first, limit_bytes)
        .shortages(&usage, map)
        .first()
    {
        console.note(&format!(
            "note: to reach the limit of the keyspace, {shortage}; writes are refused then"
        ));
    }
}

/// Returns the options that are in force at the leader of `group`. If `change` is given, the leader is also asked to
/// make that change, or to validate it if it is a dry run. Fails if the leader refuses the change.
pub(super) fn request_options(
    globals: &Globals,
    map: &Map,
    group: GroupId,
    change: Option<OptionsChange>,
) -> Result<GroupOptions, Failure> {
    let request = OptionsRequest::new(group, change);
    match ask_leader(globals, map, group, &request, globals.deadline()) {
        Ok(answer) => answer.map_err(|reason| {
            refused::group(group)
                .because(reason)
                .with("changed", "nothing")
        }),
        Err(error) => Err(error.into()),
    }
}

/// Sends the change to a group repeatedly, until the new options are in force there. `dry_run` is the dry run of that
/// change. Fails if the timeout passes, or if the group's options or machine version change in another way.
fn apply_change(
    globals: &Globals,
    map: &Map,
    group: GroupId,
    dry_run: &OptionsChange,
) -> Result<(), Failure> {
    let change = OptionsChange::new(dry_run.from.clone(), dry_run.to.clone(), false);
    for () in attempts(globals.deadline(), POLL_PAUSE) {
        match request_options(globals, map, group, Some(change.clone()))? {
            current if current.bytes == change.to => return Ok(()),
            current if current != change.from => {
                return Err(refused::group(group)
                    .because("its options or its version have changed meanwhile"));
            }
            _ => {}
        }
    }
    Err(Failure::new(Code::OutcomeUnknown)
        .with("group", group)
        .with("reason", "the new options are not in force yet"))
}

/// Calls `work` for each item, `GROUPS_AT_ONCE` items in parallel. Returns the results in order, or the first failure.
fn try_map_parallel<N: Sync, T: Send>(
    items: &[N],
    work: impl Fn(&N) -> Result<T, Failure> + Sync,
) -> Result<Vec<T>, Failure> {
    items
        .chunks(GROUPS_AT_ONCE)
        .flat_map(|chunk| in_parallel(chunk, &work))
        .collect()
}
