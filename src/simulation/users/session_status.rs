//! How the sessions of a client stand, as far as its application is told: open or suspended, and where they read.
//!
//! Whether a session expired while it counted as open is known only from the log (`checkers::replay`).

use crate::users::client_variation::DriftingClock;
use crate::users::history::History;
use crate::users::workload::ClientSession;
use margay_client::Protocol;

/// Takes the changes that a protocol reports.
///
/// # Errors
/// A session is suspended, or open again, and the application was not told.
pub(crate) fn sync_session_status(
    protocol: &mut Protocol,
    sessions: &mut [ClientSession],
    now_ns: u64,
    clock: DriftingClock,
    history: &mut History,
) -> Result<(), String> {
    let shown_ns = clock.at(now_ns);
    while let Some(key) = protocol.next_changed() {
        let session = sessions.iter_mut().find(|it| it.key == key);
        if let (Some(session), Some(due_ns)) = (session, protocol.suspension_ns(key)) {
            let is_suspended = due_ns <= shown_ns;
            history.readings.suspensions += u64::from(is_suspended && !session.is_suspended);
            session.is_suspended = is_suspended;
        }
    }
    for session in sessions.iter_mut().filter(|it| it.is_renewed()) {
        let key = session.key;
        let (Some(id), Some(confirmed_ns), Some(due_ns)) = (
            session.id,
            protocol.confirmed_ns(key),
            protocol.suspension_ns(key),
        ) else {
            continue;
        };
        if session.is_suspended != (due_ns <= shown_ns) {
            return Err(format!(
                "session {id} is suspended from {due_ns} on, and at {shown_ns} its application believes otherwise"
            ));
        }
        if session.suspension_ns != due_ns {
            session.suspension_ns = due_ns;
            let open = clock.when(confirmed_ns)..clock.when(due_ns);
            history.on_confirmed(session.group, id, open);
        }
        let reads_at = protocol.reads_at(key);
        history.readings.moves +=
            u64::from(session.reads_at.is_some_and(|it| Some(it) != reads_at));
        session.reads_at = reads_at;
    }
    Ok(())
}
