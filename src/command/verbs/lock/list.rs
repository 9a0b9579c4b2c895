//! `margay lock --list`: who holds which lock.

use crate::terminal::{ByteFormat, Console, table, time};
use margay_client::sync::Keyspace;
use margay_client::{ClientError, QueryLevel};
use margay_resources::lock::{ListLocks, Locks};
use serde::Serialize;

/// The result, for programs.
#[derive(Serialize)]
struct Report {
    locks: Vec<Row>,
}

#[derive(Serialize)]
struct Row {
    name: String,
    /// As `margay session` names it.
    session: String,
    fence: u64,
    /// Null for a grant from before version 2 of the machine.
    age_ms: Option<u64>,
    waiters: u64,
}

/// Prints the locks of all groups whose names begin with `prefix`.
pub(super) fn print(
    console: &Console,
    keyspace: &Keyspace<Locks>,
    prefix: &str,
) -> Result<(), ClientError> {
    let mut locks: Vec<Row> = Vec::new();
    for session in keyspace.sessions() {
        let mut after: Option<String> = None;
        loop {
            let mut query = ListLocks::default();
            query.after = after.as_deref();
            // The opening of this session is an entry, so the ages are those of now.
            let page = session.ask(&query, QueryLevel::Linearizable)?.value()?;
            let Some(last) = page.last() else { break };
            after = Some(last.name.clone());
            let wanted = page.into_iter().filter(|it| it.name.starts_with(prefix));
            locks.extend(wanted.map(|it| Row {
                name: it.name,
                session: format!("{}/{}", session.group(), it.session),
                fence: it.fence,
                age_ms: it.age.and_then(|age| age.as_millis().try_into().ok()),
                waiters: it.waiters,
            }));
        }
    }
    locks.sort_by(|one, other| one.name.cmp(&other.name));
    console.result(&Report { locks }, |it| text(&it.locks));
    Ok(())
}

fn text(locks: &[Row]) -> String {
    if locks.is_empty() {
        return "no lock is held".to_owned();
    }
    let rows = locks.iter().map(|it| {
        vec![
            ByteFormat::default().cell(it.name.as_bytes()),
            it.session.clone(),
            it.fence.to_string(),
            it.age_ms.map_or_else(|| "-".to_owned(), time),
            it.waiters.to_string(),
        ]
    });
    table(&["LOCK", "SESSION", "FENCE", "AGE", "WAITERS"], rows)
}
