//! Implements the trait `GroupAccess`. A watch of the state machine `map` makes its calls to a Raft group through this
//! trait, so that the same watch code serves the blocking and the Tokio client.
//!
//! Both clients compile this file. In the blocking client, `awaitable` wraps the result of a blocking call in a ready
//! future.

use super::own_session::OwnSession;
use super::session::Session;
use super::waits::{awaitable, poll_within};
use crate::calls::answered::Answered;
use crate::calls::mailbox::EventReader;
use crate::calls::status::ClientState;
use crate::error::ClientError;
use crate::watch::{GroupAccess, History, until_suspension};
use core::task::{Context, Poll};
use core::time::Duration;
use margay_machine::Query;
use margay_resources::map::{Map, NotWatched, Watch};
use margay_types::GroupId;
use margay_wire::client::QueryLevel;

impl GroupAccess for Session<Map> {
    type Session = OwnSession<Map>;

    fn group(&self) -> GroupId {
        self.group
    }

    fn is_closed(&self) -> bool {
        self.client.state() == ClientState::Closed
    }

    async fn open(&self) -> Result<(OwnSession<Map>, EventReader), ClientError> {
        let session = awaitable(Session::open(self)).await?;
        let events = awaitable(session.events()).await?;
        Ok((session, events.into_reader()))
    }

    async fn register_watch(
        session: &OwnSession<Map>,
        keys: Watch<'_>,
    ) -> Result<Result<u64, NotWatched>, ClientError> {
        awaitable(session.call(&keys)).await
    }

    /// Returns the `History`, which identifies the sequence of changes to which the map's versions belong.
    async fn history(&self, session: &OwnSession<Map>) -> Result<History, ClientError> {
        History::of(self.client.driver(), self.group, session.recoveries()).await
    }

    /// Returns a handle to the same session whose calls time out when the session would be suspended. A session is
    /// suspended when it has been unconfirmed for so long that the group may expire it.
    fn until_suspended(session: &OwnSession<Map>) -> OwnSession<Map> {
        session.within(until_suspension(session.confirmed_ns(), session.timeout()))
    }

    async fn ask<Q: Query<Map>>(
        session: &OwnSession<Map>,
        query: &Q,
        level: QueryLevel,
    ) -> Result<Answered<Map, Q>, ClientError> {
        awaitable(session.ask(query, level)).await
    }

    async fn wait<T>(
        timeout: Duration,
        poll: impl FnMut(&mut Context<'_>) -> Poll<T>,
    ) -> Option<T> {
        poll_within(timeout, poll).await
    }
}
