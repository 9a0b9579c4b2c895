//! Begins the watch of a `map`, and makes the calls of its followers, for tasks.

use super::keyspace::Keyspace;
use super::own_session::OwnSession;
use super::session::Session;
use super::watcher::Watcher;
use crate::calls::answered::Answered;
use crate::calls::mailbox::Reader;
use crate::calls::standing::ClientState;
use crate::error::ClientError;
use crate::watch::{Feed, Follower, History, Line, WatchError, WatchOptions, until_suspension};
use core::future::poll_fn;
use core::task::{Context, Poll};
use core::time::Duration;
use margay_machine::Query;
use margay_resources::map::{Map, NotWatched, Watch};
use margay_types::GroupId;
use margay_wire::client::QueryLevel;
use tokio::task::JoinSet;

impl Keyspace<Map> {
    /// Begins a watch, and returns when it is set in all groups that have its keys. In each it has its own session,
    /// and a task. Dropping the future ends both.
    ///
    /// # Errors
    /// See [`WatchError`]. From then on the watch waits through outages.
    pub async fn watch(&self, options: WatchOptions) -> Result<Watcher, WatchError> {
        let groups = options.groups(&self.slots);
        let feed = Feed::new(&options, &groups)?;
        let mut followers = JoinSet::new();
        for group in groups {
            let line = Session::<Map>::new(self.client.clone(), group);
            followers.spawn(Follower::new(line, &options, &feed).run());
        }
        poll_fn(|context| feed.poll_begun(context)).await?;
        Ok(Watcher {
            feed,
            _followers: followers,
        })
    }
}

impl Line for Session<Map> {
    type Session = OwnSession<Map>;

    fn group(&self) -> GroupId {
        self.group
    }

    fn is_closed(&self) -> bool {
        self.client.state() == ClientState::Closed
    }

    async fn open(&self) -> Result<(OwnSession<Map>, Reader), ClientError> {
        let session = Session::open(self).await?;
        let events = session.events().await?;
        Ok((session, events.into_reader()))
    }

    async fn set(
        session: &OwnSession<Map>,
        keys: Watch<'_>,
    ) -> Result<Result<u64, NotWatched>, ClientError> {
        session.call(&keys).await
    }

    async fn history(&self, session: &OwnSession<Map>) -> Result<History, ClientError> {
        History::of(self.client.driver(), self.group, session.recoveries()).await
    }

    fn until_suspended(session: &OwnSession<Map>) -> OwnSession<Map> {
        session.within(until_suspension(session.confirmed_ns(), session.timeout()))
    }

    async fn ask<Q: Query<Map>>(
        session: &OwnSession<Map>,
        query: &Q,
        level: QueryLevel,
    ) -> Result<Answered<Map, Q>, ClientError> {
        session.ask(query, level).await
    }

    async fn wait<T>(
        timeout: Duration,
        poll: impl FnMut(&mut Context<'_>) -> Poll<T>,
    ) -> Option<T> {
        if timeout.is_zero() {
            // A timer would take a millisecond.
            let mut poll = poll;
            return poll_fn(|context| match poll(context) {
                Poll::Ready(ready) => Poll::Ready(Some(ready)),
                Poll::Pending => Poll::Ready(None),
            })
            .await;
        }
        tokio::time::timeout(timeout, poll_fn(poll)).await.ok()
    }
}
