//! Keeps the sessions of the blocking client.
//!
//! The handles of a client share one session in each group. That session is opened by the first call that needs it. A
//! program can also open an `OwnSession` for its exclusive use. An `OwnSessionGuard` keeps such a session open.
//!
//! `Client` in this file is the handle to the client's background thread.

use super::call_semaphore::CallSemaphore;
use crate::calls::status::SessionStatus;
use crate::drivers::blocking::Client;
use crate::error::ClientError;
use crate::protocol::SessionKey;
use margay_types::GroupId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// Holds the shared session of one group, once it is open.
#[derive(Debug)]
struct SessionSlot {
    /// A semaphore with one permit, used as a lock with a timeout. One thread opens the session while the other threads
    /// wait for this lock.
    open_lock: CallSemaphore,
    session: Mutex<Option<SessionKey>>,
}

/// The state that a client's handles share: the shared session of each group, and the limit on concurrent calls.
#[derive(Debug, Default)]
pub(super) struct Sessions {
    slots: Mutex<BTreeMap<GroupId, Arc<SessionSlot>>>,
    /// Limits the concurrent calls of the whole client. Some calls, such as `OwnSession::submit`, take no permit.
    pub(super) permits: CallSemaphore,
}

impl Sessions {
    /// Returns the shared session of a group, and opens it if there is none. `until_ns` is the deadline.
    pub(super) fn open(
        &self,
        client: &Client,
        group: GroupId,
        until_ns: u64,
    ) -> Result<SessionKey, ClientError> {
        let slot = self.slot(group);
        // Most calls find the session open. They skip `open_lock`, so that they do not wait for each other.
        if let Some(session) = *lock(&slot.session) {
            return Ok(session);
        }
        let permit = slot.open_lock.acquire(0, until_ns);
        let _permit = permit.ok_or(ClientError::TimedOut)?;
        if let Some(session) = *lock(&slot.session) {
            return Ok(session);
        }
        // Use the caller's deadline and not a fresh timeout, because waiting for `open_lock` has used up some time.
        let session = client.until(until_ns).open(group)?;
        *lock(&slot.session) = Some(session);
        Ok(session)
    }

    /// Forgets the session `ended`, so that the next call opens a new one.
    pub(super) fn forget_ended(&self, group: GroupId, ended: SessionKey) {
        lock(&self.slot(group).session).take_if(|session| *session == ended);
    }

    fn slot(&self, group: GroupId) -> Arc<SessionSlot> {
        let mut slots = lock(&self.slots);
        let slot = slots.entry(group).or_insert_with(|| {
            Arc::new(SessionSlot {
                open_lock: CallSemaphore::with_permits(1),
                session: Mutex::default(),
            })
        });
        Arc::clone(slot)
    }
}

/// The state that the handles of an `OwnSession` share. Dropping it closes the session.
#[derive(Debug)]
pub(super) struct OwnSessionGuard {
    client: Client,
    pub(super) key: SessionKey,
    pub(super) status: SessionStatus,
}

impl OwnSessionGuard {
    pub(super) fn open(client: &Client, group: GroupId) -> Result<Self, ClientError> {
        let opened = client.open_with_status(group)?;
        Ok(Self {
            client: client.clone(),
            key: opened.key,
            status: opened.status.clone().expect("it was asked for"),
        })
    }
}

impl Drop for OwnSessionGuard {
    fn drop(&mut self) {
        self.client.release(self.key);
    }
}

/// Locks a mutex and ignores poisoning.
fn lock<T>(shared: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake_server::{GROUP, TIMEOUT, serve};
    use crate::options::Options;

    #[test]
    fn an_open_session_is_returned_while_the_open_lock_is_held() {
        let client = Client::connect(&[serve(None)], Options::default(), TIMEOUT);
        let client = client.expect("a client");
        let sessions = Sessions::default();
        let until_ns = client.deadline_ns();
        let opened = sessions.open(&client, GROUP, until_ns);
        assert!(opened.is_ok(), "{opened:?}");
        let slot = sessions.slot(GROUP);
        let _permit = slot
            .open_lock
            .acquire(0, until_ns)
            .expect("nobody is inside");
        assert_eq!(sessions.open(&client, GROUP, 0), opened);
    }
}
