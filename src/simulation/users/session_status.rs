//! Tracks what a simulated client's application knows about its sessions: whether each is open or suspended, and at
//! which node it reads. This applies only to the sessions that the client *renews*, by asking the group to confirm
//! them.
//!
//! A client *suspends* such a session when the group has not confirmed it for so long that it may expire. While the
//! session is not suspended, the application may rely on it, for example on the locks that it holds.
//!
//! This file records until when the application relies on each renewed session. At the end of the run,
//! `checkers::replay` checks in the log that the session did not expire earlier.

use crate::users::client_variation::DriftingClock;
use crate::users::history::History;
use crate::users::workload::ClientSession;
use margay_client::Protocol;

/// Updates `sessions` with the changes that the protocol reports, and records in `history` until when each renewed
/// session counts as open.
///
/// # Errors
/// Fails if a session was suspended or resumed, but the protocol did not report the change.
pub(crate) fn sync_session_status(
    protocol: &mut Protocol,
    sessions: &mut [ClientSession],
    now_ns: u64,
    clock: DriftingClock,
    history: &mut History,
) -> Result<(), String> {
    let client_ns = clock.at(now_ns);
    while let Some(key) = protocol.next_changed() {
        let session = sessions.iter_mut().find(|it| it.key == key);
        if let (Some(session), Some(suspend_ns)) = (session, protocol.suspension_ns(key)) {
            let is_suspended = suspend_ns <= client_ns;
            history.read_counters.suspensions += u64::from(is_suspended && !session.is_suspended);
            session.is_suspended = is_suspended;
        }
    }
    for session in sessions.iter_mut().filter(|it| it.is_renewed()) {
        let key = session.key;
        let (Some(id), Some(confirmed_ns), Some(suspend_ns)) = (
            session.id,
            protocol.confirmed_ns(key),
            protocol.suspension_ns(key),
        ) else {
            continue;
        };
        if session.is_suspended != (suspend_ns <= client_ns) {
            return Err(format!(
                "session {id} is suspended from {suspend_ns} on, and at {client_ns} its application believes otherwise"
            ));
        }
        if session.suspension_ns != suspend_ns {
            session.suspension_ns = suspend_ns;
            let open = clock.virtual_ns_at(confirmed_ns)..clock.virtual_ns_at(suspend_ns);
            history.on_confirmed(session.group, id, open);
        }
        let reads_at = protocol.reads_at(key);
        history.read_counters.moves +=
            u64::from(session.reads_at.is_some_and(|it| Some(it) != reads_at));
        session.reads_at = reads_at;
    }
    Ok(())
}
