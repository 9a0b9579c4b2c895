//! Typed sessions for the low-level blocking driver. Most programs should use [`crate::sync::Client`] instead.
//!
//! A typed session encodes commands and queries, and decodes their outputs. The type of the command or query determines
//! the type of the output:
//!
//! ```text
//!   let total: i64 = session.call(&mut client, &Add { by: 1 })?;
//! ```

pub use crate::calls::answered::Answered;

use super::{self as blocking, Client};
use crate::calls::fate::Fate;
use crate::encoded::encoded;
use crate::error::ClientError;
use crate::protocol::SessionKey;
use core::marker::PhantomData;
use margay_machine::{Command, DecodeOwned, Machine, Query};
use margay_types::GroupId;
use margay_wire::Refusal;
use margay_wire::client::QueryLevel;
use std::time::Duration;

/// A session of the low-level blocking driver, in a group that runs the state machine `M`. Most programs should use the
/// sessions of [`crate::sync::Client`] instead.
#[derive(Debug)]
pub struct Session<M> {
    group: GroupId,
    key: SessionKey,
    machine: PhantomData<fn() -> M>,
}

/// A handle to a submitted command whose output has the type `O`. It behaves like [`blocking::Call`].
#[derive(Debug)]
#[must_use = "the command is under way in any case, but only this says what became of it"]
pub struct Call<O> {
    call: blocking::Call,
    output: PhantomData<fn() -> O>,
}

impl<M: Machine> Session<M> {
    /// Opens a session in the first group of a keyspace. (A keyspace is a named set of Raft groups.)
    ///
    /// The first group holds all keys, unless the keyspace was created to spread its keys over its groups. For such a
    /// keyspace, use [`crate::sync::Keyspace::of`], which finds the group of a key.
    ///
    /// # Errors
    /// Fails like [`Client::groups`] and [`Client::open`].
    pub fn open(client: &mut Client, keyspace: &str) -> Result<Self, ClientError> {
        match Self::open_first_group(client, keyspace) {
            // The keyspace was deleted after the cluster map was fetched. A newer map may have another keyspace with
            // the same name.
            Err(ClientError::Refused(Refusal::NotFound)) => {
                client.refresh_map()?;
                Self::open_first_group(client, keyspace)
            }
            response => response,
        }
    }

    fn open_first_group(client: &mut Client, keyspace: &str) -> Result<Self, ClientError> {
        let groups = client.groups(keyspace)?;
        let group = groups
            .first()
            .copied()
            .ok_or_else(|| ClientError::NoKeyspace(keyspace.to_owned()))?;
        Self::open_in(client, group)
    }

    /// Opens a session in the group with the given id.
    ///
    /// # Errors
    /// Fails like [`Client::open`].
    pub fn open_in(client: &mut Client, group: GroupId) -> Result<Self, ClientError> {
        Ok(Self::from_key(group, client.open(group)?))
    }

    /// Wraps an untyped session that is already open. This does not check that `group` runs `M`.
    pub(crate) const fn from_key(group: GroupId, key: SessionKey) -> Self {
        let machine = PhantomData;
        Self {
            group,
            key,
            machine,
        }
    }

    /// Returns the key that identifies this session in the untyped calls of `Client`.
    #[must_use]
    pub const fn key(&self) -> SessionKey {
        self.key
    }

    /// Runs a command and returns its output.
    ///
    /// # Errors
    /// Fails like [`Client::command`]. Returns `BadAnswer` if the output does not decode as the command's output type.
    pub fn call<C: Command<M>>(
        &self,
        client: &mut Client,
        command: &C,
    ) -> Result<C::Output, ClientError> {
        self.fate(client, command).into_result()
    }

    /// Runs a command and returns its outcome, a `Fate`. If there is no output, the outcome says whether the command
    /// may have been applied, so that the caller can decide whether to retry.
    pub fn fate<C: Command<M>>(&self, client: &mut Client, command: &C) -> Fate<C::Output> {
        let submitted = self.submit(client, command);
        submitted.map_or_else(Fate::NotSent, |mut call| call.wait(Duration::MAX))
    }

    /// Submits a command without waiting for its output, like [`Client::submit`].
    ///
    /// # Errors
    /// Fails like [`Client::submit`].
    pub fn submit<C: Command<M>>(
        &self,
        client: &mut Client,
        command: &C,
    ) -> Result<Call<C::Output>, ClientError> {
        let bytes = encoded(command)?;
        let call = client.submit(self.key, C::OPERATION, &bytes)?;
        let output = PhantomData;
        Ok(Call { call, output })
    }

    /// Cancels a command, like [`Client::give_up`].
    ///
    /// # Errors
    /// Fails like [`Client::give_up`].
    pub fn give_up<O>(&self, client: &mut Client, call: &Call<O>) -> Result<(), ClientError> {
        client.give_up(self.key, &call.call)
    }

    /// Runs a query and returns its answer. The answer is at least as fresh as everything that this session has seen.
    ///
    /// # Errors
    /// Fails like [`Client::query`].
    pub fn ask<Q: Query<M>>(
        &self,
        client: &mut Client,
        query: &Q,
        level: QueryLevel,
    ) -> Result<Answered<M, Q>, ClientError> {
        let bytes = encoded(query)?;
        let target = (self.group, Some(self.key));
        let reply = client.query(target, Q::OPERATION, level, &bytes)?;
        Ok(Answered::new(reply))
    }

    /// Returns a reader for the events of this session, like [`Client::events`].
    ///
    /// # Errors
    /// Fails like [`Client::events`].
    pub fn events(&self, client: &Client) -> Result<blocking::Events<M::Event>, ClientError> {
        client.events(self.key)
    }

    /// Closes the session.
    ///
    /// # Errors
    /// Fails like [`Client::close`].
    pub fn close(self, client: &mut Client) -> Result<(), ClientError> {
        client.close(self.key)
    }
}

impl<O: DecodeOwned> Call<O> {
    /// Waits for the outcome, like [`blocking::Call::wait`].
    pub fn wait(&mut self, timeout: Duration) -> Fate<O> {
        self.call.wait(timeout).decoded()
    }
}
