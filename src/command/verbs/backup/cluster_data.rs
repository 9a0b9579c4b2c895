//! Saves and restores the data that belongs to the cluster rather than to a keyspace: the grants of roles, and the
//! cluster settings. Also tells the cluster when a backup was taken, for its status and alerts.

use super::manifest::{ClusterData, Manifest, SavedGrant};
use crate::cluster::{Cluster, changes, endpoint_failure};
use crate::terminal::{Console, Globals, refused, time};
use crate::verbs::access;
use margay_client::operator::{Deadline, OperatorError, Question};
use margay_engine::codes::{Code, Failure};
use margay_types::Index;
use margay_wire::Refusal;
use margay_wire::admin::access::{AccessChange, AccessListRequest, AccessTable, Grant};
use margay_wire::admin::backup_times::BackupFinished;
use margay_wire::admin::{ClusterSetting, Intent, SettingsRequest};

/// A kind of cluster-wide data that can be restored from a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Part {
    Grants,
    Settings,
}

/// Sends a request to the cluster. Returns `None` if the cluster's version is too old to understand the request.
fn ask<Q: Question>(globals: &Globals, question: &Q) -> Result<Option<Q::Answer>, OperatorError> {
    match Cluster::of(globals).try_ask(question) {
        Err(error) if error.refusal() == Some(&Refusal::BadRequest) => Ok(None),
        answer => answer.map(Some),
    }
}

/// Reads the current grants and settings from the cluster.
pub(super) fn read(globals: &Globals) -> Result<ClusterData, Failure> {
    let settings = ask(globals, &SettingsRequest::default()).map_err(endpoint_failure)?;
    // Each node answers from its own copy of the grants, which may be stale. Ask all endpoints and use the newest copy.
    // Each gets a fifth of the timeout, to limit the delay that an unreachable node causes.
    let tables = globals.addresses().into_iter().map(|it| {
        margay_client::operator::ask(
            &it,
            &AccessListRequest::default(),
            Deadline::after(globals.timeout() / 5),
        )
    });
    let table: Option<AccessTable> = match tables.flatten().max_by_key(|it| it.revision) {
        None => ask(globals, &AccessListRequest::default()).map_err(endpoint_failure)?,
        newest => newest,
    };
    let saved = |it: Grant| SavedGrant {
        principal: it.principal,
        role: it.role.to_string(),
        keyspaces: it.keyspaces,
    };
    Ok(ClusterData {
        grants: table
            .unwrap_or_default()
            .grants
            .into_iter()
            .map(saved)
            .collect(),
        settings: settings.and_then(Result::ok).unwrap_or_default(),
    })
}

/// Reports a completed backup to the cluster. A failure only causes a warning: the backup is still valid, but the alert
/// about an overdue backup may fire too early.
pub(super) fn report_backup(console: &Console, globals: &Globals, manifest: &Manifest) {
    let mut finished = BackupFinished::default();
    finished.taken_seconds = manifest.taken_seconds();
    finished.keyspaces.extend(
        manifest
            .keyspaces
            .iter()
            .map(|it| (it.name.clone(), Index::new(it.created))),
    );
    if let Err(error) = ask(globals, &finished) {
        console.warn(&format!(
            "warning: the backup is whole, but the cluster may not have learnt its time: {error}"
        ));
    }
}

/// Returns the grants and settings that the manifest contains. Fails if the backup was taken without them.
pub(super) fn from_manifest(manifest: Manifest) -> Result<ClusterData, Failure> {
    manifest.cluster_data.ok_or_else(|| {
        Failure::new(Code::BackupUnfit).with(
            "reason",
            "it has no grants and settings: it is of some keyspaces, \
                 of a stopped node, or of an older version",
        )
    })
}

/// Adds the saved grants and settings that the cluster lacks, and leaves existing values as they are. `parts` selects
/// grants, settings or both. `Intent::Begin` makes the changes, and `Intent::Plan` is a dry run.
///
/// Returns a line of output for each change, and for each value that still differs from the backup.
pub(super) fn restore(
    globals: &Globals,
    saved: &ClusterData,
    parts: &[Part],
    intent: Intent,
) -> Result<Vec<String>, Failure> {
    let makes_changes = intent == Intent::Begin;
    let (granted, set) = if makes_changes {
        ("granted", "set")
    } else {
        ("would grant", "would set")
    };
    let (current, mut lines) = (read(globals)?, Vec::new());
    for grant in saved
        .grants
        .iter()
        .filter(|it| parts.contains(&Part::Grants) && !current.grants.contains(it))
    {
        let SavedGrant {
            principal,
            role,
            keyspaces,
        } = grant;
        let other = current
            .grants
            .iter()
            .find(|it| it.principal == *principal && it.keyspaces == *keyspaces);
        if let Some(other) = other {
            lines.push(format!(
                "{principal} keeps {} on {keyspaces}; the backup has {role}",
                other.role
            ));
            continue;
        }
        let parsed_role = access::role(role)
            .map_err(|_| refused::because(format!("this version has no role {role}")))?;
        if makes_changes {
            access::apply_change(
                globals,
                &AccessChange::new(principal.clone(), keyspaces.clone(), Some(parsed_role)),
            )?;
        }
        lines.push(format!("{granted} {role} on {keyspaces} to {principal}"));
    }
    for setting in saved
        .settings
        .iter()
        .filter(|it| parts.contains(&Part::Settings) && !current.settings.contains(it))
    {
        let (name, value) = setting;
        if let Some((_, other)) = current.settings.iter().find(|(other, _)| other == name) {
            lines.push(format!(
                "{name} stays {}; the backup has {}",
                value_text(name, *other),
                value_text(name, *value)
            ));
            continue;
        }
        let mut request = SettingsRequest::default();
        request.put = Some((name.clone(), Some(*value)));
        if makes_changes {
            changes::ask(globals, &request)?
                .map_err(|refusal| changes::change_failure(&refusal, None))?;
        }
        lines.push(format!("{set} {name} to {}", value_text(name, *value)));
    }
    if lines.is_empty() {
        lines.push("the cluster lacks no grant or setting that was asked for".to_owned());
    }
    Ok(lines)
}

/// Formats the value of a setting. A value that has no name of its own is a duration in milliseconds.
fn value_text(setting: &str, value: u64) -> String {
    match ClusterSetting::named(setting).and_then(|it| it.word(value)) {
        Some(label) => label.to_owned(),
        None if value == ClusterSetting::NEVER => "never".to_owned(),
        None => time(value),
    }
}
