//! A keyspace, which maps keys to groups.
//!
//! `sync` and `asynchronous` both compile the files of this folder, each with its own `waits` and `sending`. So users
//! see two plain types instead of a generic one, whose methods rustdoc would not show. A call is written once, as an
//! `async fn` inside `public_calls!`, which makes a blocking function of it for `sync`.

use super::client::Client;
use super::session::Session;
use crate::error::{ClientError, spread};
use core::fmt;
use core::marker::PhantomData;
use margay_machine::Machine;
use margay_resources::kv::Kv;
use margay_wire::admin::Slots;
use std::sync::Arc;
use std::time::Duration;

/// A keyspace whose groups run the machine `M`. Clones are handles to the same keyspace.
pub struct Keyspace<M> {
    pub(super) client: Client,
    pub(super) slots: Arc<Slots>,
    machine: PhantomData<fn() -> M>,
}

impl<M> fmt::Debug for Keyspace<M> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = formatter.debug_struct("Keyspace");
        shown.field("slots", &self.slots).finish_non_exhaustive()
    }
}

impl<M> Clone for Keyspace<M> {
    fn clone(&self) -> Self {
        Self {
            client: self.client.clone(),
            slots: Arc::clone(&self.slots),
            machine: PhantomData,
        }
    }
}

impl<M: Machine> Keyspace<M> {
    pub(super) fn new(client: Client, slots: Slots) -> Self {
        Self {
            client,
            slots: Arc::new(slots),
            machine: PhantomData,
        }
    }

    /// The session of the group that has this key. All programs find a key in the same group.
    #[must_use]
    pub fn of(&self, key: impl AsRef<[u8]>) -> Session<M> {
        let group = self.slots.group_of(key.as_ref());
        Session::new(self.client.clone(), group)
    }

    /// The sessions of all groups that have keys. Use it to ask the whole keyspace, group by group.
    pub fn sessions(&self) -> impl Iterator<Item = Session<M>> + '_ {
        let groups = self.slots.groups().into_iter();
        groups.map(|group| Session::new(self.client.clone(), group))
    }

    /// The session of the keyspace's only group. `name` is the name of this keyspace, for the error if it has several
    /// groups.
    pub(super) fn only(&self, name: &str) -> Result<Session<M>, ClientError> {
        let mut sessions = self.sessions();
        let first = sessions.next();
        let only = first.filter(|_| sessions.next().is_none());
        only.ok_or_else(|| spread(name))
    }

    /// A handle to the same keyspace whose calls wait for at most `timeout`.
    #[must_use]
    pub fn within(&self, timeout: Duration) -> Self {
        Self {
            client: self.client.within(timeout),
            ..self.clone()
        }
    }
}

impl Keyspace<Kv> {
    /// The session of the one group in which the revisions and leases of a store count.
    pub(super) fn store(&self) -> Result<Session<Kv>, ClientError> {
        self.only("with the machine kv")
    }
}
