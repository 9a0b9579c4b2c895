//! Sends commands and queries to the store (the keyspace that runs the state machine `kv`) on behalf of a caller. The
//! state machine checks the caller's rights, so the etcd proxy only adds the caller's identity, by wrapping each
//! operation in `As`.
//!
//! Users were introduced in version 3 of `kv`. Until the store is known to run that version, `takes_callers` returns
//! false, and operations are sent without a caller.

use super::credential::Credential;
use super::failure::{NOT_FINALIZED, Result};
use super::store::Store;
use bytes::Bytes;
use margay_client::{ClientError, QueryLevel, Session};
use margay_machine::{Command, Decode, Query};
use margay_resources::kv::{As, Authorize, Caller, Kv, Range};
use std::marker::PhantomData;
use std::time::Duration;
use tokio::time::timeout;

/// How long `require_login` waits to learn whether a store that had no users has got some.
const NEW_USERS_TIMEOUT: Duration = Duration::from_millis(500);

/// The store, together with the caller on whose behalf it is used.
#[derive(Clone, Copy)]
pub(super) struct StoreAccess<'a> {
    pub(super) store: &'a Store,
    pub(super) caller: Caller<'a>,
}

/// The encoded response to a query of type `Q`, or to the same query wrapped in `As`.
pub(super) struct QueryAnswer<Q>(Bytes, PhantomData<fn() -> Q>);

impl<Q: Query<Kv>> QueryAnswer<Q> {
    /// Converts `part`, which must be borrowed from the result of `value`, to `Bytes` without copying. The result keeps
    /// the whole response in memory.
    pub(super) fn slice(&self, part: &[u8]) -> Bytes {
        self.0.slice_ref(part)
    }

    /// Decodes the response.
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
    /// Changes the type's lifetime to `'static`. The response borrows nothing from the query, so it may outlive the
    /// query's keys.
    pub(super) fn detach(self) -> QueryAnswer<Range<'static>> {
        QueryAnswer(self.0, PhantomData)
    }
}

/// Selects which replica answers a query.
#[derive(Clone, Copy)]
pub(super) enum ReadSource<'a> {
    /// The query runs within this session. The leader answers, unless the session was opened while there was no leader.
    Session(&'a Session<Kv>),
    /// Any replica answers, even if there is no leader. The response may be stale.
    Replica(&'a Session<Kv>),
}

impl ReadSource<'_> {
    /// Runs a query as it is, without adding a caller. The query is linearizable for `Session`, and may be stale for
    /// `Replica`.
    pub(super) async fn ask<Q: Query<Kv>>(self, query: &Q) -> Result<QueryAnswer<Q>> {
        Ok(QueryAnswer(
            self.raw_response(query, QueryLevel::Linearizable).await?,
            PhantomData,
        ))
    }

    /// Runs a query, and returns the encoded response. `Replica` ignores `level`.
    async fn raw_response<Q: Query<Kv>>(self, query: &Q, level: QueryLevel) -> Result<Bytes> {
        let answer = match self {
            Self::Session(session) => session.ask(query, level).await,
            Self::Replica(replica) => Box::pin(replica.read(query, QueryLevel::Causal)).await,
        };
        Ok(answer?.into_reply().bytes.into())
    }
}

impl<'a> StoreAccess<'a> {
    /// Returns access with all rights. It is used for the proxy's own work, and for the rest of a request whose rights
    /// were already checked.
    pub(super) const fn as_owner(store: &'a Store) -> Self {
        Self {
            store,
            caller: Caller::Owner,
        }
    }

    /// Runs a command on behalf of the caller.
    pub(super) async fn call<C: Command<Kv>>(self, command: C) -> Result<C::Output>
    where
        As<'a, C>: Command<Kv, Output = C::Output>,
    {
        self.call_in(&self.store.sessions().writes, command).await
    }

    /// Works like `call`, in the given session.
    pub(super) async fn call_in<C: Command<Kv>>(
        self,
        session: &Session<Kv>,
        command: C,
    ) -> Result<C::Output>
    where
        As<'a, C>: Command<Kv, Output = C::Output>,
    {
        Ok(match self.store.takes_callers() {
            true => session.call(&As(self.caller, command)).await?,
            false => session.call(&command).await?,
        })
    }

    /// Runs a query on behalf of the caller. The query must have the same response type with and without a caller.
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
            true => source.raw_response(&As(self.caller, query), level).await?,
            false => source.raw_response(&query, level).await?,
        };
        Ok(QueryAnswer(reply, PhantomData))
    }

    /// Fails unless the caller currently has the right `right`. Returns the caller's user name, or `None` if users are
    /// not enabled or the caller is `Caller::Owner`.
    pub(super) async fn authorize(self, right: Authorize<'_>) -> Result<Option<Credential>> {
        if !self.store.takes_callers() {
            return Ok(None);
        }
        let (sessions, query) = (self.store.sessions(), As(self.caller, right));
        let name = sessions
            .reads
            .ask(&query, QueryLevel::Linearizable)
            .await?
            .value()??;
        Ok(name.map(|it| Credential::Name(it.into())))
    }

    /// Fails if users are enabled and the caller is not authenticated, unless the door has `--open-status`. If the
    /// store has no leader, any replica does the check. Operators can thus still get the status and the member list
    /// during an outage.
    pub(super) async fn require_login(self) -> Result<()> {
        if !self.store.settings.requires_login || !self.store.takes_callers() {
            return Ok(());
        }
        let sessions = self.store.sessions();
        let source = match self.store.situation() {
            Some(_) => ReadSource::Session(&sessions.reads),
            None if self.store.had_users() => ReadSource::Replica(&sessions.replica),
            None => return Ok(()),
        };
        let query = As(self.caller, Authorize::Any);
        let answer = match self.store.had_users() {
            true => source.ask(&query).await?,
            // Users may have been enabled since the last poll, so ask anyway. But an outage must not keep a store
            // without users from reporting its members.
            false => match timeout(NEW_USERS_TIMEOUT, source.ask(&query)).await {
                Ok(Ok(answer)) => answer,
                Ok(Err(_)) | Err(_) => return Ok(()),
            },
        };
        answer.value()??;
        Ok(())
    }

    /// Fails unless the store runs version 3 of `kv` or a later one. Asks the store before it fails, because an
    /// operator may have run `upgrade finalize` since the status was cached.
    pub(super) async fn require_version_3(self) -> Result<()> {
        match self.store.takes_callers() || self.store.read_situation().await?.takes_callers {
            true => Ok(()),
            false => Err(NOT_FINALIZED),
        }
    }
}
