//! `margay session expire`: forcibly ends a client's session, for example to free a lock that the client does not
//! release.

use super::row::{Row, SessionName, table_of};
use crate::cluster::{ask_leader, read_map, require_known_group};
use crate::terminal::{Console, Globals, Outcome, refused, time};
use clap::Args;
use margay_engine::codes::{Exit, Failure};
use margay_wire::admin::{Map, SessionExpire, SessionListRequest, SessionRow};
use serde::Serialize;

/// End a session; its locks and items are free one session timeout later
#[derive(Args, Debug)]
#[command(after_help = "\
The session stops taking commands at once. The machine sees its end one session timeout later,
so that even a holder that hears nothing has stopped before another one gets its lock.")]
pub(super) struct Expire {
    /// The session as `session list` shows it, such as 2/17
    #[arg(value_name = "SESSION")]
    name: SessionName,

    /// Do it; without this, only show the session
    #[arg(short, long)]
    yes: bool,
}

/// The JSON output.
#[derive(Serialize)]
struct Report {
    expired: bool,
    session: Row,
}

impl Expire {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let (name, map) = (self.name, read_map(globals)?);
        require_known_group(name.group, &map)?;
        let mut row = self.fetch_session(globals, &map)?;
        if self.yes && row.ends_in_ms.is_none() {
            let request = SessionExpire::new(name.group, name.session, row.client);
            ask_leader(globals, &map, name.group, &request, globals.deadline())?;
            row.ends_in_ms = Some(row.timeout_ms);
        }
        let report = Report {
            expired: row.ends_in_ms.is_some(),
            session: Row::new(&map, name.group, &row),
        };
        let Some(ends_in_ms) = row.ends_in_ms else {
            console.result(&report, |report| table_of([&report.session]));
            let consequence = format!(
                "it takes no more commands, and loses what it holds {} later",
                time(row.timeout_ms)
            );
            return Err(refused::without_yes("would expire", name, &consequence));
        };
        console.result(&report, |_| {
            format!(
                "session {name} is expired; what it holds is free in {}",
                time(ends_in_ms)
            )
        });
        Ok(Exit::Done)
    }

    /// Fetches the session from the leader of its group. Fails if the session is not open.
    fn fetch_session(&self, globals: &Globals, map: &Map) -> Result<SessionRow, Failure> {
        let SessionName { group, session } = self.name;
        let request = SessionListRequest::new(group, session, 1);
        let page = ask_leader(globals, map, group, &request, globals.deadline())?;
        let refused = refused::about("session", self.name);
        let found = page.sessions.into_iter().find(|it| it.session == session);
        found.ok_or_else(|| {
            refused
                .because("no such session is open; it may have ended already")
                .remedy(format!(
                    "margay session list --group {group}   shows the open ones"
                ))
        })
    }
}
