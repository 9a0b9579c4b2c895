//! Typed sessions for the low-level Tokio driver. Most programs should use [`crate::Client`] instead.
//!
//! A typed session encodes commands and queries, and decodes their outputs. The type of the command or query determines
//! the type of the output:
//!
//! ```text
//!   let hits = Session::<Counter>::open(&client, "hits").await?;
//!   let total: i64 = hits.call(&Add { by: 1 }).await?;
//! ```

use super::client::Client;
use crate::calls::answered::Answered;
use crate::calls::fate::Fate;
use crate::encoded::encoded;
use crate::error::ClientError;
use core::future::Future;
use core::marker::PhantomData;
use core::pin::Pin;
use core::task::{Context, Poll, ready};
use margay_machine::{Command, DecodeOwned, Machine, Query};
use margay_types::GroupId;
use margay_wire::client::QueryLevel;

/// A session of the low-level Tokio driver, in a group that runs the state machine `M`. Most programs should use the
/// sessions of [`crate::Client`] instead.
#[derive(Debug)]
pub struct Session<M> {
    session: super::Session,
    machine: PhantomData<fn() -> M>,
}

/// A submitted command. As a future, it resolves to the decoded output, and otherwise behaves like [`super::Call`].
#[derive(Debug)]
#[must_use = "the command is under way in any case, but only this says what became of it"]
pub struct Call<O> {
    call: super::Call,
    output: PhantomData<fn() -> O>,
}

/// A submitted query. As a future, it resolves to the query's answer (an `Answered`), and otherwise behaves like
/// [`super::Call`].
#[derive(Debug)]
#[must_use = "only this has the answer"]
pub struct PendingQuery<M, Q> {
    call: super::Call,
    query: PhantomData<fn() -> (M, Q)>,
}

impl<M> Clone for Session<M> {
    fn clone(&self) -> Self {
        Self::of(self.session.clone())
    }
}

impl<M> Session<M> {
    /// Wraps an untyped session. This does not check that the session's group runs `M`.
    #[must_use]
    pub const fn of(session: super::Session) -> Self {
        Self {
            session,
            machine: PhantomData,
        }
    }

    /// Returns the underlying untyped session.
    #[must_use]
    pub const fn untyped(&self) -> &super::Session {
        &self.session
    }
}

impl<M: Machine> Session<M> {
    /// Opens a session in the first group of a keyspace (a named set of Raft groups). This is the typed form of
    /// [`Client::open_in`].
    ///
    /// # Errors
    /// Fails like [`Client::groups`] and [`Client::open`].
    pub async fn open(client: &Client, keyspace: &str) -> Result<Self, ClientError> {
        client.open_in(keyspace).await.map(Self::of)
    }

    /// Opens a session in the group with the given id. This is the typed form of [`Client::open`].
    ///
    /// # Errors
    /// Fails like [`Client::open`].
    pub async fn open_in(client: &Client, group: GroupId) -> Result<Self, ClientError> {
        client.open(group).await.map(Self::of)
    }

    /// Submits a command. The returned call fails like a call from [`super::Session::submit`], or with `BadAnswer` if
    /// the output does not decode as the command's output type.
    pub fn call<C: Command<M>>(&self, command: &C) -> Call<C::Output> {
        Call {
            call: encoded(command).map_or_else(super::Call::failed, |it| {
                self.session.submit(C::OPERATION, it)
            }),
            output: PhantomData,
        }
    }

    /// Runs a command, first waiting for free capacity if necessary, like [`super::Session::call_in_turn`].
    ///
    /// # Errors
    /// Fails like [`super::Session::call_in_turn`]. Returns `BadAnswer` if the output does not decode as the command's
    /// output type.
    pub async fn call_in_turn<C: Command<M>>(&self, command: &C) -> Result<C::Output, ClientError> {
        let bytes = encoded(command)?;
        let result = self.session.call_in_turn(C::OPERATION, bytes).await;
        result.and_then(|reply| Fate::Done(reply).decoded().into_result())
    }

    /// Cancels a command, like [`super::Session::give_up`].
    ///
    /// # Errors
    /// Fails like [`super::Session::give_up`].
    pub fn give_up<O>(&self, call: &Call<O>) -> Result<(), ClientError> {
        self.session.give_up(&call.call)
    }

    /// Submits a query. The result is at least as fresh as everything that this session has seen.
    pub fn ask<Q: Query<M>>(&self, query: &Q, level: QueryLevel) -> PendingQuery<M, Q> {
        PendingQuery {
            call: encoded(query).map_or_else(super::Call::failed, |it| {
                self.session.query(Q::OPERATION, level, it)
            }),
            query: PhantomData,
        }
    }

    /// Returns a stream of the events of this session, like [`super::Session::events`].
    ///
    /// # Errors
    /// Fails like [`super::Session::events`].
    pub async fn events(&self) -> Result<super::Events<M::Event>, ClientError> {
        self.session.events().await
    }

    /// Closes the session for all its handles, after the commands that were already submitted.
    ///
    /// # Errors
    /// Fails like [`super::Session::close`].
    pub async fn close(self) -> Result<(), ClientError> {
        self.session.close().await
    }
}

impl<O: DecodeOwned> Call<O> {
    /// Creates a call that fails at once with `error`, for a command that was not accepted.
    pub(crate) fn failed(error: ClientError) -> Self {
        Self {
            call: super::Call::failed(error),
            output: PhantomData,
        }
    }

    /// Waits for the outcome of the command, a `Fate`. If there is no output, the outcome says whether the command may
    /// have been applied, so that the caller can decide whether to retry.
    pub async fn fate(mut self) -> Fate<O> {
        self.next_fate().await
    }

    /// Waits for the outcome like [`Self::fate`], but does not consume the call. After [`Fate::UnderWay`] (the command
    /// is still in flight), call this again to get the next outcome.
    ///
    /// # Panics
    /// Panics if it is called again after any other outcome.
    pub async fn next_fate(&mut self) -> Fate<O> {
        core::future::poll_fn(|context| self.poll_fate(context)).await
    }

    fn poll_fate(&mut self, context: &mut Context<'_>) -> Poll<Fate<O>> {
        self.call.poll_fate(context).map(Fate::decoded)
    }
}

impl<O: DecodeOwned> Future for Call<O> {
    type Output = Result<O, ClientError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.poll_fate(context).map(Fate::into_result)
    }
}

impl<M, Q> Future for PendingQuery<M, Q> {
    type Output = Result<Answered<M, Q>, ClientError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let reply = ready!(Pin::new(&mut self.call).poll(context))?;
        Poll::Ready(Ok(Answered::new(reply)))
    }
}
