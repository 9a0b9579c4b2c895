//! `margay session list`: asks the leader of each group for its sessions, page by page.

use super::row::{Row, SessionName, table_of};
use crate::cluster::{
    LeaderError, ask_leader, groups_being_restored, keyspaces, read_map, require_known_group,
};
use crate::terminal::{Console, Globals, Outcome, argument_value};
use clap::Args;
use margay_engine::codes::{Code, Exit, Failure};
use margay_types::{GroupId, SessionId};
use margay_wire::admin::{Map, SessionListRequest};
use serde::Serialize;

/// List the open sessions: whose they are, and when they were last heard from
#[derive(Args, Debug)]
#[command(after_help = "\
FROM is the client's connection to the leader. SILENT is the time since its last sign of life.
EVENTS and OUTPUTS count what the group keeps until the client acknowledges it.")]
pub(super) struct List {
    /// Only the sessions of this keyspace
    #[arg(value_parser = argument_value::name)]
    keyspace: Option<String>,

    /// Only the sessions of this group
    #[arg(long, value_name = "GROUP", conflicts_with = "keyspace")]
    group: Option<u32>,

    /// Show at most this many
    #[arg(long, value_name = "N", default_value_t = 1_000)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,

    /// Begin with this session, such as 2/17
    #[arg(long, value_name = "SESSION")]
    from: Option<SessionName>,
}

/// The JSON output.
#[derive(Serialize)]
struct Report {
    sessions: Vec<Row>,
    /// If `--limit` has cut the list short, the value to pass as `--from` to continue it. Null otherwise.
    next: Option<String>,
    /// The group at which the list ends early, because its leader did not answer.
    unanswered_group: Option<u32>,
    /// The groups that are omitted because they are still being restored from a backup.
    being_restored: Vec<u32>,
}

impl List {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let map = read_map(globals)?;
        let mut report = Report {
            sessions: Vec::new(),
            next: None,
            unanswered_group: None,
            being_restored: Vec::new(),
        };
        let mut outcome = Ok(Exit::Done);
        let (groups, restoring) = (self.groups(&map)?, groups_being_restored(globals));
        for group in groups {
            if restoring.contains(&group) {
                report.being_restored.push(group.number());
                continue;
            }
            match self.add_sessions(globals, &map, group, &mut report) {
                Ok(()) if report.next.is_some() => break,
                Ok(()) | Err(LeaderError::Gone(_)) => {}
                Err(error) if report.sessions.is_empty() => return Err(error.into()),
                Err(error) => {
                    report.unanswered_group = Some(group.number());
                    outcome = Err(error.into());
                    break;
                }
            }
        }
        console.result(&report, |report| match report.sessions.is_empty() {
            true => "no sessions".to_owned(),
            false => table_of(&report.sessions),
        });
        if !report.being_restored.is_empty() {
            let groups: Vec<String> = report.being_restored.iter().map(u32::to_string).collect();
            console.warn(&format!(
                "left out: groups that are being restored ({}), and serve nobody yet: {}",
                Code::BeingRestored,
                groups.join(" ")
            ));
        }
        if let Some(next) = &report.next {
            console.warn(&format!(
                "there may be more: repeat with --from {next}, or a higher --limit"
            ));
        }
        outcome
    }

    /// Returns the groups to query, in ascending order.
    fn groups(&self, map: &Map) -> Result<Vec<GroupId>, Failure> {
        let mut groups = match (&self.keyspace, self.group.map(GroupId::new)) {
            (Some(name), _) => keyspaces::find_keyspace(&map.keyspaces, name)?
                .groups
                .clone(),
            (None, Some(group)) => require_known_group(group, map).map(|()| vec![group])?,
            (None, None) => map
                .keyspaces
                .iter()
                .flat_map(|it| it.groups.clone())
                .collect(),
        };
        groups.retain(|group| self.from.is_none_or(|from| from.group <= *group));
        groups.sort_unstable();
        Ok(groups)
    }

    /// Fetches the sessions of a group page by page, and adds them to `report` until `--limit` is reached. Each page
    /// gets the full `--timeout`.
    fn add_sessions(
        &self,
        globals: &Globals,
        map: &Map,
        group: GroupId,
        report: &mut Report,
    ) -> Result<(), LeaderError> {
        let from = self.from.filter(|from| from.group == group);
        let mut next = Some(from.map_or(SessionId::new(0), |from| from.session));
        while let Some(session) = next {
            let remaining = self
                .limit
                .saturating_sub(u32::try_from(report.sessions.len()).unwrap_or(u32::MAX));
            if remaining == 0 {
                report.next = Some(SessionName { group, session }.to_string());
                break;
            }
            let request = SessionListRequest::new(group, session, remaining);
            let page = ask_leader(globals, map, group, &request, globals.deadline())?;
            report
                .sessions
                .extend(page.sessions.iter().map(|it| Row::new(map, group, it)));
            next = page.next;
        }
        Ok(())
    }
}
