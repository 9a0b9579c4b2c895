//! Operations on behalf of a caller. The machine checks the rights, so the door only says who asks.
//!
//! A keyspace whose version 3 is not in force has no users, and gets the plain operations.

use super::credential::Credential;
use super::failure::{NOT_FINALIZED, Result};
use super::store::Store;
use bytes::Bytes;
use margay_client::{ClientError, QueryLevel, Session};
use margay_machine::{Command, Decode, Query};
use margay_resources::kv::{As, Authorize, Caller, Kv, Range};
use std::marker::PhantomData;

/// The store, and for whom it is used.
#[derive(Clone, Copy)]
pub(super) struct StoreAccess<'a> {
    pub(super) store: &'a Store,
    pub(super) caller: Caller<'a>,
}

/// The answer to a query, whether or not that has named its caller.
pub(super) struct QueryAnswer<Q>(Bytes, PhantomData<fn() -> Q>);

impl<Q: Query<Kv>> QueryAnswer<Q> {
    /// A part of its value, without a copy. It keeps the whole answer in memory.
    pub(super) fn slice(&self, part: &[u8]) -> Bytes {
        self.0.slice_ref(part)
    }

    pub(super) fn value(&self) -> Result<Q::Output<'_>> {
        Ok(Decode::decode(&self.0).map_err(|error| ClientError::BadAnswer(error.to_string()))?)
    }
}

impl<Q: Query<Kv>> From<margay_client::Answered<Kv, Q>> for QueryAnswer<Q> {
    fn from(answer: margay_client::Answered<Kv, Q>) -> Self {
        Self(answer.into_reply().bytes.into(), PhantomData)
    }
}

impl QueryAnswer<Range<'_>> {
    /// Lets the answer outlive the keys that were asked for.
    pub(super) fn detach(self) -> QueryAnswer<Range<'static>> {
        QueryAnswer(self.0, PhantomData)
    }
}

/// Who answers a query.
#[derive(Clone, Copy)]
pub(super) enum ReadSource<'a> {
    /// The leader, in this session.
    Session(&'a Session<Kv>),
    /// Any replica, also one without a leader. It may be behind.
    Replica(&'a Session<Kv>),
}

impl ReadSource<'_> {
    /// Asks for the newest state that it has.
    pub(super) async fn ask<Q: Query<Kv>>(self, query: &Q) -> Result<QueryAnswer<Q>> {
        Ok(QueryAnswer(
            self.reply(query, QueryLevel::Linearizable).await?,
            PhantomData,
        ))
    }

    async fn reply<Q: Query<Kv>>(self, query: &Q, level: QueryLevel) -> Result<Bytes> {
        let answer = match self {
            Self::Session(session) => session.ask(query, level).await,
            Self::Replica(replica) => Box::pin(replica.read(query, QueryLevel::Causal)).await,
        };
        Ok(answer?.into_reply().bytes.into())
    }
}

impl<'a> StoreAccess<'a> {
    /// For the rest of a request whose rights were checked, and for the door's own work.
    pub(super) const fn as_owner(store: &'a Store) -> Self {
        Self {
            store,
            caller: Caller::Owner,
        }
    }

    pub(super) async fn call<C: Command<Kv>>(self, command: C) -> Result<C::Output>
    where
        As<'a, C>: Command<Kv, Output = C::Output>,
    {
        let sessions = self.store.sessions();
        Ok(match self.store.takes_callers() {
            true => sessions.writes.call(&As(self.caller, command)).await?,
            false => sessions.writes.call(&command).await?,
        })
    }

    /// The query must have the same answer with and without its caller.
    pub(super) async fn ask<Q: Query<Kv>>(
        self,
        source: ReadSource<'_>,
        query: Q,
        level: QueryLevel,
    ) -> Result<QueryAnswer<Q>>
    where
        As<'a, Q>: Query<Kv>,
    {
        let reply = match self.store.takes_callers() {
            true => source.reply(&As(self.caller, query), level).await?,
            false => source.reply(&query, level).await?,
        };
        Ok(QueryAnswer(reply, PhantomData))
    }

    /// Fails unless the caller may do this now. Returns the user, if the store has users.
    pub(super) async fn authorize(self, what: Authorize<'_>) -> Result<Option<Credential>> {
        if !self.store.takes_callers() {
            return Ok(None);
        }
        let (sessions, query) = (self.store.sessions(), As(self.caller, what));
        let name = sessions
            .reads
            .ask(&query, QueryLevel::Linearizable)
            .await?
            .value()??;
        Ok(name.map(|it| Credential::Name(it.into())))
    }

    /// Under `--require-login`, fails unless the caller is a user. Operators need these calls most without a leader.
    pub(super) async fn require_login(self) -> Result<()> {
        if self.store.settings.requires_login && self.store.takes_callers() {
            let sessions = self.store.sessions();
            let source = match self.store.situation() {
                Some(_) => ReadSource::Session(&sessions.reads),
                None => ReadSource::Replica(&sessions.replica),
            };
            source
                .ask(&As(self.caller, Authorize::Any))
                .await?
                .value()??;
        }
        Ok(())
    }

    /// Fails unless version 3 is in force. The last look may be from before `upgrade finalize`.
    pub(super) async fn require_version_3(self) -> Result<()> {
        match self.store.takes_callers() || self.store.read_situation().await?.takes_callers {
            true => Ok(()),
            false => Err(NOT_FINALIZED),
        }
    }
}
