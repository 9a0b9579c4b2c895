//! Defines how the subcommands of `margay session` name and display a session.

use crate::cluster::UNKNOWN_CELL;
use crate::terminal::{table, time};
use margay_types::{GroupId, SessionId};
use margay_wire::admin::{Map, SessionRow};
use serde::Serialize;
use std::fmt;
use std::str::FromStr;

/// The name of a session on the command line, `GROUP/NUMBER`. It includes the group because each group numbers its
/// sessions independently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SessionName {
    pub(super) group: GroupId,
    pub(super) session: SessionId,
}

impl FromStr for SessionName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let name = text.split_once('/').and_then(|(group, session)| {
            Some(Self {
                group: GroupId::new(group.parse().ok()?),
                session: SessionId::new(session.parse().ok()?),
            })
        });
        name.ok_or("write GROUP/NUMBER as `session list` shows it, such as 2/17")
    }
}

impl fmt::Display for SessionName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.group, self.session)
    }
}

/// One session, for the JSON and text output.
#[derive(Serialize)]
pub(super) struct Row {
    id: String,
    keyspace: Option<String>,
    group: u32,
    session: u64,
    client: String,
    /// The address of the client. Null if the client has no connection to the leader.
    address: Option<String>,
    timeout_ms: u64,
    /// The time since the client was last heard from. If an operator has expired the session, the time since that
    /// request. Time during which the group had no leader does not count.
    silent_ms: u64,
    /// The number of events that still await an acknowledgement. An acknowledgement counts once it is in the Raft log.
    pending_events: u64,
    /// The number of command outputs that are retained, because the client may request them again.
    pending_outputs: u64,
    /// The time until the session ends, if an operator has expired it with `margay session expire`. Null otherwise.
    ends_in_ms: Option<u64>,
}

impl Row {
    pub(super) fn new(map: &Map, group: GroupId, row: &SessionRow) -> Self {
        let keyspace = map.keyspaces.iter().find(|it| it.groups.contains(&group));
        let session = row.session;
        Self {
            id: SessionName { group, session }.to_string(),
            keyspace: keyspace.map(|it| it.name.clone()),
            group: group.number(),
            session: session.number(),
            client: row.client.to_string(),
            address: row.address.clone(),
            timeout_ms: row.timeout_ms,
            silent_ms: row.silent_ms,
            pending_events: row.pending_events,
            pending_outputs: row.pending_outputs,
            ends_in_ms: row.ends_in_ms,
        }
    }

    fn cells(&self) -> Vec<String> {
        let or_unknown = |it: &Option<String>| it.as_deref().unwrap_or(UNKNOWN_CELL).to_owned();
        let expired_text = |ms| format!("expired, ends in {}", time(ms));
        vec![
            self.id.clone(),
            or_unknown(&self.keyspace),
            self.client.clone(),
            or_unknown(&self.address),
            time(self.timeout_ms),
            time(self.silent_ms),
            self.pending_events.to_string(),
            self.pending_outputs.to_string(),
            self.ends_in_ms
                .map_or_else(|| "open".to_owned(), expired_text),
        ]
    }
}

/// Formats the sessions as a table.
pub(super) fn table_of<'a>(rows: impl IntoIterator<Item = &'a Row>) -> String {
    let header = [
        "SESSION", "KEYSPACE", "CLIENT", "FROM", "TIMEOUT", "SILENT", "EVENTS", "OUTPUTS", "STATE",
    ];
    table(&header, rows.into_iter().map(Row::cells))
}
