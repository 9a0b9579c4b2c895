//! `margay lock --list`: lists the locks that are held, with their holders.

use crate::terminal::{ByteFormat, Console, table, time};
use margay_client::sync::Keyspace;
use margay_client::{ClientError, QueryLevel};
use margay_resources::lock::{ListLocks, Locks};
use serde::Serialize;

/// The JSON output of `margay lock --list`.
#[derive(Serialize)]
struct Report {
    locks: Vec<Row>,
}

#[derive(Serialize)]
struct Row {
    name: String,
    /// The holder's session, in the form `GROUP/SESSION` that `margay session` uses.
    session: String,
    /// The fencing token of the grant.
    fence: u64,
    /// The time since the lock was granted. Null if it was granted by version 1 of the state machine `lock`.
    age_ms: Option<u64>,
    waiters: u64,
}

/// Prints the held locks whose names begin with `prefix`, from all groups of the keyspace.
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
            // The ages are measured with the Raft group's clock, which advances with log entries. The first `ask` opens
            // the session, and so appends an entry that brings the clock up to date.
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
    console.result(&Report { locks }, |it| format_table(&it.locks));
    Ok(())
}

fn format_table(locks: &[Row]) -> String {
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
