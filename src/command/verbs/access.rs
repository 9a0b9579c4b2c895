//! `margay access`: grants roles to principals (the names in certificates), revokes them, and lists them.
//!
//! Each node checks permissions against its own copy of the grants. After a change, the subcommand therefore waits, up
//! to the timeout, until the running nodes have the new grants. It warns about each node that has not confirmed them.

use crate::cluster::{
    Cluster, ClusterSnapshot, SecurityOverview, endpoint_failure, in_parallel, node_names, retry,
};
use crate::terminal::{Console, Globals, Outcome, argument_value, refused, table};
use clap::{Args, Subcommand};
use margay_client::operator::{PAUSE, ask};
use margay_engine::codes::{Code, Exit, Failure, program};
use margay_types::NodeId;
use margay_wire::Refusal;
use margay_wire::admin::access::{
    ALL_KEYSPACES, AccessChange, AccessListRequest, AccessRevision, AccessTable, GRANTS_MAX, Grant,
    Role,
};
use serde::Serialize;
use std::collections::BTreeMap;

/// Say what the holders of certificates may do
#[derive(Args, Debug)]
#[command(after_help = program::short_commands("\
Roles: read (queries and watches), write (commands, too), admin (create, change and delete, too).
Whoever is admin of '*' administers the cluster. The role backup, on '*', can only save.
The exit code is 10 if a role was revoked or lowered, but a node has not confirmed that yet.

Examples:
  margay access grant billing write orders
  margay access grant team-a admin 'team-a-*'
  margay access revoke billing"))]
pub(crate) struct Access {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Give a principal a role; it replaces any role that it has for the same keyspaces
    Grant {
        /// The common name in its certificate
        #[arg(value_parser = principal)]
        principal: String,
        /// read, write, admin or backup
        #[arg(value_parser = role)]
        role: Role,
        /// A keyspace, 'PREFIX*' or '*'
        #[arg(value_parser = keyspaces)]
        keyspaces: String,
    },
    /// Take roles away, also from open connections
    Revoke {
        /// The common name in its certificate
        #[arg(value_parser = principal)]
        principal: String,
        /// The keyspaces as they were granted [default: all its grants]
        #[arg(value_parser = keyspaces)]
        keyspaces: Option<String>,
    },
    /// List the grants, and the principals of security.admin
    List {
        /// Only this principal
        principal: Option<String>,
    },
}

/// The JSON output of `margay access`.
#[derive(Serialize)]
struct Report {
    grants: Vec<Grant>,
    /// The principals that the per-node setting `security.admin` names, each with the nodes that have reported it.
    administrators: BTreeMap<String, Vec<u16>>,
    /// The nodes that have not confirmed the newest revision of the grants, and may still enforce older grants.
    unconfirmed_nodes: Vec<NodeId>,
    /// The running nodes that have not reported that they require TLS. A connection without TLS needs no role.
    unprotected_nodes: Vec<NodeId>,
}

impl Access {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let snapshot = ClusterSnapshot::ask(globals)?;
        let (mut table, mut unconfirmed) =
            newest_grants(&snapshot, globals, AccessRevision::default())?;
        let security = SecurityOverview::all(&snapshot, globals.deadline());
        let (principal, changes) = self.action.changes(&table)?;
        let takes_away = changes.iter().any(|it| is_reduction(it, &table));
        for change in &changes {
            table.revision = apply_change(globals, change)?;
        }
        if !changes.is_empty() {
            match newest_grants(&snapshot, globals, table.revision) {
                Ok(read) => (table, unconfirmed) = read,
                Err(failure) if failure.code() == Code::AccessDenied => {
                    console.note("done; you administer the cluster no more");
                    return Ok(Exit::Done);
                }
                Err(failure) => return Err(failure.with("changed", "the grants, as you asked")),
            }
        }
        let report = Report::new(principal, table, unconfirmed, &security);
        console.result(&report, |it| it.text(principal));
        report.warn(console, &snapshot);
        match takes_away && !report.unconfirmed_nodes.is_empty() {
            true => Ok(Exit::ConditionFalse),
            false => Ok(Exit::Done),
        }
    }
}

/// Returns whether `change` removes or lowers a role of `table`.
fn is_reduction(change: &AccessChange, table: &AccessTable) -> bool {
    let mut grants = table.of(&change.principal);
    grants.any(|it| it.keyspaces == change.keyspaces && Some(it.role) > change.role)
}

impl Action {
    /// Returns the principal that the action names, if any, and the changes to send to the cluster. `table` holds the
    /// current grants.
    fn changes(&self, table: &AccessTable) -> Result<(Option<&str>, Vec<AccessChange>), Failure> {
        match self {
            Self::List { principal } => Ok((principal.as_deref(), Vec::new())),
            Self::Grant {
                principal,
                role,
                keyspaces,
            } => {
                let change = AccessChange::new(principal.clone(), keyspaces.clone(), Some(*role));
                if !change.is_valid() {
                    return Err(Failure::new(Code::Misused)
                        .with("reason", "the role backup is for all keyspaces: write '*'"));
                }
                Ok((Some(principal), vec![change]))
            }
            Self::Revoke {
                principal,
                keyspaces,
            } => {
                let held = table.of(principal).map(|it| &it.keyspaces);
                let held = held.filter(|it| keyspaces.as_ref().is_none_or(|named| named == *it));
                let changes = held.map(|it| AccessChange::new(principal.clone(), it.clone(), None));
                match changes.collect::<Vec<_>>() {
                    none if none.is_empty() => {
                        Err(refused::because(format!("{principal} has no such grant"))
                            .with("changed", "nothing")
                            .remedy("margay access list   shows the grants, and who needs none"))
                    }
                    changes => Ok((Some(principal), changes)),
                }
            }
        }
    }
}

/// Sends one change of the grants to the cluster, and returns the resulting revision of the grants.
pub(super) fn apply_change(
    globals: &Globals,
    change: &AccessChange,
) -> Result<AccessRevision, Failure> {
    let answer = Cluster::of(globals).try_ask(change);
    match answer.map_err(endpoint_failure)? {
        Ok((_, revision)) => Ok(revision),
        Err(_) => Err(refused::because(format!(
            "the cluster has {GRANTS_MAX} grants, which is the limit"
        ))
        .remedy("revoke some, or grant prefixes instead of names")),
    }
}

/// Polls each running node until its grants have at least the revision `wanted`, or until the timeout. Returns the
/// newest grants among the answers, and the cluster's nodes that did not answer with those grants. Fails if no node has
/// reached `wanted`.
fn newest_grants(
    snapshot: &ClusterSnapshot,
    globals: &Globals,
    wanted: AccessRevision,
) -> Result<(AccessTable, Vec<NodeId>), Failure> {
    let (nodes, deadline): (Vec<_>, _) = (snapshot.up().collect(), globals.deadline());
    let answers = in_parallel(&nodes, |(node, _)| {
        let attempt = || {
            ask(
                snapshot.contact_address(node),
                &AccessListRequest::default(),
                deadline,
            )
        };
        let answer = retry(deadline, PAUSE, attempt, |answer| match answer {
            Ok(table) => table.revision < wanted,
            Err(error) => error.refusal().is_some_and(Refusal::is_transient),
        });
        (node.node, answer)
    });
    let tables = answers.iter().filter_map(|(_, it)| it.as_ref().ok());
    let tables = tables.filter(|it| it.revision >= wanted);
    let Some(table) = tables.max_by_key(|it| it.revision).cloned() else {
        let error = answers.into_iter().find_map(|(_, it)| it.err());
        return Err(error.map_or_else(|| Failure::new(Code::TimedOut), endpoint_failure));
    };
    let has_confirmed = |node: &NodeId| {
        let mut answers = answers.iter();
        answers
            .any(|(of, it)| of == node && it.as_ref().is_ok_and(|it| it.revision == table.revision))
    };
    let all = snapshot.map.nodes.iter().map(|it| it.node);
    let unconfirmed = all.filter(|it| !has_confirmed(it)).collect();
    Ok((table, unconfirmed))
}

impl Report {
    /// Builds the report. If `principal` is given, only its roles are included.
    fn new(
        principal: Option<&str>,
        mut table: AccessTable,
        unconfirmed_nodes: Vec<NodeId>,
        security: &[SecurityOverview],
    ) -> Self {
        let is_selected = |name: &str| principal.is_none_or(|it| it == name);
        table.grants.retain(|it| is_selected(&it.principal));
        let mut administrators: BTreeMap<String, Vec<u16>> = BTreeMap::new();
        for it in security {
            for name in it
                .report
                .administrators
                .iter()
                .filter(|name| is_selected(name))
            {
                administrators
                    .entry(name.clone())
                    .or_default()
                    .push(it.node);
            }
        }
        let unprotected = security.iter().filter(|it| it.report.mode != "required");
        Self {
            grants: table.grants,
            administrators,
            unconfirmed_nodes,
            unprotected_nodes: unprotected.map(|it| NodeId::new(it.node)).collect(),
        }
    }

    fn text(&self, principal: Option<&str>) -> String {
        if self.grants.is_empty() && self.administrators.is_empty() {
            return principal.map_or("no grants".to_owned(), |it| format!("{it} has no role"));
        }
        let row = |principal: &str, role: Role, keyspaces: &str, source: String| {
            vec![
                principal.to_owned(),
                role.to_string(),
                keyspaces.to_owned(),
                source,
            ]
        };
        let named = self.administrators.iter().map(|(name, nodes)| {
            let nodes: Vec<String> = nodes.iter().map(u16::to_string).collect();
            let source = format!("security.admin of node {}", nodes.join(" "));
            row(name, Role::Admin, ALL_KEYSPACES, source)
        });
        let granted = self.grants.iter();
        let granted =
            granted.map(|it| row(&it.principal, it.role, &it.keyspaces, "grant".to_owned()));
        table(
            &["PRINCIPAL", "ROLE", "KEYSPACES", "FROM"],
            named.chain(granted),
        )
    }

    /// Prints warnings about the unconfirmed and the unprotected nodes. "Group 0" is the Raft group that holds the
    /// cluster's metadata, including the grants.
    fn warn(&self, console: &Console, snapshot: &ClusterSnapshot) {
        for (nodes, text) in [
            (
                &self.unconfirmed_nodes,
                "these may go by older grants until they hear from group 0",
            ),
            (
                &self.unprotected_nodes,
                "without TLS, anybody can still do everything at",
            ),
        ] {
            if !nodes.is_empty() {
                console.warn(&format!(
                    "{text}: {}",
                    node_names(&snapshot.map, nodes.iter().copied())
                ));
            }
        }
    }
}

/// Parses a command-line argument that names a principal.
fn principal(text: &str) -> Result<String, String> {
    let change = AccessChange::new(text.to_owned(), ALL_KEYSPACES.to_owned(), None);
    match change.is_valid() && text != ALL_KEYSPACES && text == text.trim() {
        true => Ok(change.principal),
        false => Err("write the common name of one certificate".to_owned()),
    }
}

/// Parses the name of a role.
pub(super) fn role(text: &str) -> Result<Role, String> {
    let mut roles = [Role::Read, Role::Write, Role::Admin, Role::Backup].into_iter();
    let role = roles.find(|it| it.to_string() == text);
    role.ok_or_else(|| "it must be read, write, admin or backup".to_owned())
}

/// Parses a command-line argument that selects keyspaces: a name, `PREFIX*` or `*`.
fn keyspaces(text: &str) -> Result<String, String> {
    if text != ALL_KEYSPACES {
        argument_value::name(text.strip_suffix('*').unwrap_or(text))
            .map_err(|reason| format!("{reason}; a `*` may stand at the end, in quotes"))?;
    }
    Ok(text.to_owned())
}
