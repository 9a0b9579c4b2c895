//! Defines `Keyspace`, which routes each key to the Raft group that holds it.
//!
//! The files of this folder are compiled twice: by the module `sync` for the blocking client, and by `asynchronous` for
//! the Tokio client. The alternative would be types that are generic over the kind of client, but rustdoc would not
//! show their methods. The code that differs between the clients is in submodules of `sync` and `asynchronous`, such as
//! `waits` and `sending`.
//!
//! A public call in this folder is written once, as an `async fn` inside `public_calls!`. For `sync`, that macro turns
//! it into a blocking function.

use super::client::Client;
use super::session::Session;
use crate::error::ClientError;
use core::fmt;
use core::marker::PhantomData;
use margay_machine::Machine;
use margay_resources::kv::Kv;
use margay_wire::admin::Slots;
use std::sync::Arc;
use std::time::Duration;

/// A handle to a keyspace: a named set of Raft groups that run the state machine `M`. Each key belongs to one of these
/// groups. Clones are handles to the same keyspace.
///
/// # Examples
///
/// ```no_run
/// use margay_client::resources::map::{Map, Put};
/// use margay_client::{Client, sync};
/// use std::error::Error;
///
/// async fn on_tokio(client: &Client, key: &[u8]) -> Result<(), Box<dyn Error>> {
///     let map = client.keyspace::<Map>("kv").await?;
///     map.of(key).call(&Put { key, value: b"hello" }).await??;
///     Ok(())
/// }
///
/// fn with_threads(client: &sync::Client, key: &[u8]) -> Result<(), Box<dyn Error>> {
///     let map = client.keyspace::<Map>("kv")?;
///     map.of(key).call(&Put { key, value: b"hello" })??;
///     Ok(())
/// }
/// ```
pub struct Keyspace<M> {
    pub(super) client: Client,
    /// The assignment of keys to groups.
    pub(super) slots: Arc<Slots>,
    machine: PhantomData<fn() -> M>,
}

impl<M> fmt::Debug for Keyspace<M> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut debug = formatter.debug_struct("Keyspace");
        debug.field("slots", &self.slots).finish_non_exhaustive()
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

    /// Returns the client's shared session in the group that holds `key`. All handles of this client use that session.
    /// All clients route a key to the same group.
    #[must_use]
    pub fn of(&self, key: impl AsRef<[u8]>) -> Session<M> {
        let group = self.slots.group_of(key.as_ref());
        Session::new(self.client.clone(), group)
    }

    /// Returns the shared session of each group that keys are routed to. Use this to query the whole keyspace, group by
    /// group.
    pub fn sessions(&self) -> impl Iterator<Item = Session<M>> + '_ {
        let groups = self.slots.groups().into_iter();
        groups.map(|group| Session::new(self.client.clone(), group))
    }

    /// Returns the shared session of the keyspace's only group, or fails if there are several groups. The error message
    /// calls the keyspace `name`.
    pub(super) fn only_session(&self, name: &str) -> Result<Session<M>, ClientError> {
        let mut sessions = self.sessions();
        let first = sessions.next();
        let only = first.filter(|_| sessions.next().is_none());
        only.ok_or_else(|| ClientError::Spread(name.to_owned()))
    }

    /// Returns a handle to the same keyspace with another timeout for its requests. This does not limit how long `lock`
    /// waits for a lock that is held.
    #[must_use]
    pub fn within(&self, timeout: Duration) -> Self {
        Self {
            client: self.client.within(timeout),
            ..self.clone()
        }
    }
}

impl Keyspace<Kv> {
    /// Returns the shared session of the only group of this `kv` keyspace. Fails if the keyspace has several groups,
    /// because the revisions and leases of `kv` are valid only within one group. This handle does not know the
    /// keyspace's name, so the error message says "with the machine kv" instead.
    pub(super) fn store_session(&self) -> Result<Session<Kv>, ClientError> {
        self.only_session("with the machine kv")
    }
}
