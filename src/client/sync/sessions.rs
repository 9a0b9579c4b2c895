//! The sessions of a client: one for each group, opened by the first call that needs it.

use super::turns::Turns;
use crate::calls::status::SessionStatus;
use crate::drivers::blocking::Client;
use crate::error::ClientError;
use crate::protocol::SessionKey;
use margay_types::GroupId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The place for a group's session, which is empty until the session is open.
#[derive(Debug)]
struct Place {
    /// Only one thread at a time opens the session. The others wait here until it is open.
    door: Turns,
    session: Mutex<Option<SessionKey>>,
}

/// The sessions of all groups.
#[derive(Debug, Default)]
pub(super) struct Sessions {
    places: Mutex<BTreeMap<GroupId, Arc<Place>>>,
    /// The room for the calls of all of them.
    pub(super) turns: Turns,
}

impl Sessions {
    /// The session of a group. Opens it if there is none.
    pub(super) fn open(
        &self,
        client: &Client,
        group: GroupId,
        until_ns: u64,
    ) -> Result<SessionKey, ClientError> {
        let place = self.place(group);
        // Most calls find the session open. They skip the door, where they would wait for each other.
        if let Some(session) = *lock(&place.session) {
            return Ok(session);
        }
        let inside = place.door.wait(0, until_ns);
        let _inside = inside.ok_or(ClientError::TimedOut)?;
        if let Some(session) = *lock(&place.session) {
            return Ok(session);
        }
        // The wait at the door has taken some of the time.
        let session = client.until(until_ns).open(group)?;
        *lock(&place.session) = Some(session);
        Ok(session)
    }

    /// Forgets a session that has ended. The next call opens a new one.
    pub(super) fn forget(&self, group: GroupId, ended: SessionKey) {
        lock(&self.place(group).session).take_if(|session| *session == ended);
    }

    fn place(&self, group: GroupId) -> Arc<Place> {
        let mut places = lock(&self.places);
        let place = places.entry(group).or_insert_with(|| {
            Arc::new(Place {
                door: Turns::of(1),
                session: Mutex::default(),
            })
        });
        Arc::clone(place)
    }
}

/// A session of the program's own. Dropping this closes it.
#[derive(Debug)]
pub(super) struct Own {
    client: Client,
    pub(super) key: SessionKey,
    pub(super) status: SessionStatus,
}

impl Own {
    pub(super) fn open(client: &Client, group: GroupId) -> Result<Self, ClientError> {
        let hold = client.open_own(group)?;
        Ok(Self {
            client: client.clone(),
            key: hold.key,
            status: hold.status.clone().expect("it was asked for"),
        })
    }
}

impl Drop for Own {
    fn drop(&mut self) {
        self.client.release(self.key);
    }
}

/// No code that can panic runs while these locks are held.
fn lock<T>(shared: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake_server::{GROUP, TIMEOUT, serve};
    use crate::options::Options;

    #[test]
    fn an_open_session_is_handed_out_while_somebody_holds_the_door() {
        let client = Client::connect(&[serve(None)], Options::default(), TIMEOUT);
        let client = client.expect("a client");
        let sessions = Sessions::default();
        let until_ns = client.deadline_ns();
        let opened = sessions.open(&client, GROUP, until_ns);
        assert!(opened.is_ok(), "{opened:?}");
        let place = sessions.place(GROUP);
        let _inside = place.door.wait(0, until_ns).expect("nobody is inside");
        assert_eq!(sessions.open(&client, GROUP, 0), opened);
    }
}
