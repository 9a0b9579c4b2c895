//! Defines `KvWatchTask`, which follows the changes to the watched keys of a `kv` store and sends them to a
//! `KvWatcher`. It runs in the background, as a Tokio task or as a thread. It is unrelated to Raft's followers.
//!
//! The task works in three steps:
//!
//! 1. It opens a session, and subscribes to the store's events.
//! 2. It reads the changes after the last revision that it has sent, and sends them to the watcher.
//! 3. It waits up to `IDLE_PROBE_INTERVAL` for an event, and repeats step 2. After an interruption, it starts again at
//!    step 1.
//!
//! An event says only that the store has reached a new revision. The task reads all changes from the store's history,
//! so neither a lost event nor a lost session can make it skip or repeat a change.
//!
//! In the blocking client, `awaitable` wraps the result of a blocking call in a ready future.

use super::own_session::OwnSession;
use super::session::Session;
use super::waits::{awaitable, poll_within, spawn};
use crate::calls::answered::Answered;
use crate::calls::mailbox::EventReader;
use crate::calls::status::ClientState;
use crate::encoded::encoded;
use crate::error::{ClientError, EventError};
use crate::kv::{Change, Start, Update, UpdateReceiver, UpdateSender};
use crate::watch::{
    IDLE_PROBE_INTERVAL, Interruption, REOPEN_DELAY, WatchError, classify_error, until_suspension,
};
use core::task::Poll;
use core::time::Duration;
use margay_machine::{Decode, Query};
use margay_resources::kv::{
    As, At, Caller, Changes, Keys, Kv, Listen, Moved, Pair, Position, Range, Refused, Status, Value,
};
use margay_types::Overflow;
use margay_wire::Refusal;
use margay_wire::client::QueryLevel;

/// Fetches the changes for one `KvWatcher`.
pub(super) struct KvWatchTask {
    /// A handle to the client's shared session in the store's group. The task sends nothing in that session, but uses
    /// the handle to open sessions of its own.
    shared: Session<Kv>,
    /// The watched keys. They are stored encoded, because `Keys` only borrows its bytes.
    keys: Vec<u8>,
    sender: UpdateSender,
    /// The revision up to which all changes were sent to the watcher. A watch with `Start::PresentValues` has `None`
    /// here until it has sent the initial values.
    sent_revision: Option<u64>,
}

/// A session that receives an event when the store reaches a new revision.
struct Listener {
    session: OwnSession<Kv>,
    events: EventReader,
    /// A revision that the store is known to have reached.
    store_revision: u64,
}

impl KvWatchTask {
    /// Subscribes to the store's events, validates `start`, and spawns the task. Returns the receiver of the task's
    /// updates.
    pub(super) async fn start_watch(
        shared: Session<Kv>,
        keys: Keys<'_>,
        start: Start,
    ) -> Result<UpdateReceiver, WatchError> {
        let (keys, listener) = (encoded(&keys)?, Listener::open(&shared).await?);
        let sent_revision = match start {
            Start::Now => Some(listener.store_revision),
            Start::PresentValues => None,
            Start::After(revision) => Some(listener.validate_start(revision).await?),
        };
        let (updates, sender) = UpdateReceiver::channel_after(sent_revision.unwrap_or(0));
        let task = Self {
            shared,
            keys,
            sender,
            sent_revision,
        };
        spawn("margay-watch", task.shared.group, task.run(listener))?;
        Ok(updates)
    }

    /// Follows the store, and opens a new session after each interruption. Ends when the watcher is dropped, or after
    /// an error that a retry cannot fix.
    async fn run(mut self, first: Listener) {
        let mut listener = Ok(first);
        let error = loop {
            let outcome = match listener {
                Ok(listener) => self.follow(listener).await,
                Err(error) => Err(WatchError::Call(error)),
            };
            let may_retry = self.shared.client.state() != ClientState::Closed;
            match outcome.or_else(|error| classify_error(error, may_retry)) {
                Ok(why) => self.sender.on_interrupted(why),
                Err(error) => break error,
            }
            poll_within(REOPEN_DELAY, |context| self.sender.poll_end(context)).await;
            if let Err(error) = self.await_capacity().await {
                break error;
            }
            listener = Listener::open(&self.shared).await;
        };
        self.sender.fail(error);
    }

    /// Follows the store in one session. Returns when an error occurs, or when the session ends or is suspended. A
    /// session is suspended when it has been unconfirmed for so long that it may expire.
    async fn follow(&mut self, mut listener: Listener) -> Result<Interruption, WatchError> {
        let mut sent_revision = match self.sent_revision {
            Some(sent_revision) => sent_revision,
            None => self.send_present_values(&listener).await?,
        };
        sent_revision = self.send_changes(&listener, sent_revision).await?;
        let status = listener.session.own.status.clone();
        self.sender.on_caught_up(status);
        loop {
            let next = poll_within(IDLE_PROBE_INTERVAL, |context| {
                match self.sender.poll_end(context) {
                    Poll::Ready(error) => Poll::Ready(Err(error)),
                    Poll::Pending => listener.events.poll_next(context).map(Ok),
                }
            });
            let next = next.await.unwrap_or(Ok(Some(Err(EventError::TimedOut))))?;
            match next.unwrap_or(Err(EventError::SessionEnded(Refusal::SessionClosed))) {
                Ok(Moved(revision)) if revision <= sent_revision => continue,
                Ok(Moved(revision)) => listener.store_revision = revision,
                Err(EventError::Suspended) => return Ok(Interruption::Suspended),
                Err(EventError::SessionEnded(Refusal::NotFound)) => {
                    return Err(WatchError::KeyspaceDeleted);
                }
                Err(EventError::SessionEnded(why)) => return Ok(Interruption::SessionEnded(why)),
                // The wait timed out, or an event was lost or could not be decoded. Read the history, in case a change
                // was missed.
                Err(_) => {}
            }
            sent_revision = self.send_changes(&listener, sent_revision).await?;
        }
    }

    /// Reads the current values of the watched keys, and sends them as one update. Returns the revision at which they
    /// were read.
    ///
    /// The values arrive in pages. `page.before` is the position in the history just after the state that a page shows.
    /// Later pages are read at the position of the first page, so that all pages show the same revision.
    async fn send_present_values(&mut self, listener: &Listener) -> Result<u64, WatchError> {
        let (mut values, mut at, mut from) = (Vec::new(), At::Now, Vec::new());
        let revision = loop {
            self.await_capacity().await?;
            let mut range = Range::new(decode_keys(&self.keys));
            (range.at, range.from) = (at, &from);
            let answer = listener.ask(&range, QueryLevel::Sequential).await?;
            let page = answer.value()?.map_err(watch_error)?;
            for pair in &page.pairs {
                values.push(listener.fetch_full_value(pair).await?);
            }
            match page.next {
                Some(next) => (at, from) = (At::Before(page.before), next.to_vec()),
                None => break page.before.revision - 1,
            }
        };
        let update = (!values.is_empty()).then_some(Update::Changed(values));
        self.sender.advance(revision, update);
        self.sent_revision = Some(revision);
        Ok(revision)
    }

    /// Sends the changes after `sent_revision`. Returns the revision up to which all changes are then sent.
    ///
    /// Reads pages until it reaches its `goal`: the store's revision according to the first page, or
    /// `listener.store_revision` if that is higher.
    async fn send_changes(
        &mut self,
        listener: &Listener,
        sent_revision: u64,
    ) -> Result<u64, WatchError> {
        let mut query = Changes::new(decode_keys(&self.keys), Position::after(sent_revision));
        let (mut level, mut goal, mut changes) = (QueryLevel::Sequential, None, Vec::new());
        loop {
            self.await_capacity().await?;
            let answer = listener.ask(&query, level).await?;
            let page = answer.value()?.map_err(watch_error)?;
            for change in &page.changes {
                changes.push(listener.fetch_full_value(&change.pair).await?);
            }
            // A page may end in the middle of a revision. Hold that revision's changes back until all are read.
            let complete_revision = page.next.revision - 1;
            let rest =
                changes.split_off(changes.partition_point(|it| it.revision <= complete_revision));
            send_by_revision(&self.sender, core::mem::replace(&mut changes, rest));
            self.sender.advance(complete_revision, None);
            self.sent_revision = Some(complete_revision);
            if complete_revision >= *goal.get_or_insert(page.revision.max(listener.store_revision))
            {
                return Ok(complete_revision);
            }
            if page.revision < listener.store_revision {
                // The replica that answered lags behind the replica that sent the event, so require a fresh read.
                level = QueryLevel::Linearizable;
            }
            query.from = page.next;
        }
    }

    /// Waits until the program has taken all queued updates. Fails if the watcher was dropped.
    async fn await_capacity(&self) -> Result<(), WatchError> {
        loop {
            let capacity = poll_within(Duration::MAX, |context| self.sender.poll_drained(context));
            if let Some(capacity) = capacity.await {
                return capacity;
            }
        }
    }
}

impl Listener {
    /// Opens a new session, and subscribes it to the store's events.
    async fn open(shared: &Session<Kv>) -> Result<Self, ClientError> {
        let client = shared.client.on_overflow(Overflow::LoseOldest);
        let session = awaitable(Session::<Kv>::new(client, shared.group).open()).await?;
        let (store_revision, events) = awaitable(session.call_and_listen(&Listen(true))).await?;
        Ok(Self {
            session,
            events: events.into_reader(),
            store_revision,
        })
    }

    /// Returns `revision` if a watch may start after it. Fails if `revision` lies in the future, or if some changes
    /// after it were compacted.
    ///
    /// A read of the changes would not detect the second case reliably. The store keeps compacted history for a short
    /// grace period, which is meant only for watches that are already running.
    async fn validate_start(&self, revision: u64) -> Result<u64, WatchError> {
        let answer = awaitable(self.session.ask(&Status, QueryLevel::Sequential)).await?;
        let status = answer.value()?;
        if revision > status.revision {
            Err(WatchError::FutureRevision)
        } else if revision + 1 < status.compacted {
            Err(WatchError::Compacted(status.compacted))
        } else {
            Ok(revision)
        }
    }

    /// Sends a query. The query times out when the session would become suspended, so that the program learns of the
    /// interruption in time.
    async fn ask<Q: Query<Kv> + Copy>(
        &self,
        query: &Q,
        level: QueryLevel,
    ) -> Result<Answered<Kv, Q>, ClientError>
    where
        As<'static, Q>: Query<Kv>,
    {
        let timeout = until_suspension(self.session.confirmed_ns(), self.session.timeout());
        let session = self.session.within(timeout);
        // The store may have users with access rights, so wrap the query in `As` to ask as the store's owner.
        let answer = awaitable(session.ask(&As(Caller::Owner, *query), level)).await?;
        Ok(Answered::new(answer.into_reply()))
    }

    /// Converts `pair` into a `Change`. A page has only the beginning of a long value, so this fetches the rest. A pair
    /// with version 0 stands for a deletion, and becomes a change without a value.
    async fn fetch_full_value(&self, pair: &Pair<'_>) -> Result<Change, WatchError> {
        let mut value = pair.value.to_vec();
        while (value.len() as u64) < pair.value_bytes {
            let rest = Value::of(pair, value.len() as u64);
            let answer = self.ask(&rest, QueryLevel::Sequential).await?;
            value.extend(answer.value()?.map_err(watch_error)?);
        }
        Ok(Change {
            key: pair.key.to_vec(),
            value: (pair.version > 0).then_some(value),
            revision: pair.position.revision,
            created: pair.created,
            version: pair.version,
            lease: pair.lease,
        })
    }
}

/// Sends `changes`, which are sorted by revision, as one update for each revision.
fn send_by_revision(sender: &UpdateSender, changes: Vec<Change>) {
    let mut changes = changes.into_iter().peekable();
    while let Some(revision) = changes.peek().map(|it| it.revision) {
        let same_revision = core::iter::from_fn(|| changes.next_if(|it| it.revision == revision));
        sender.advance(revision, Some(Update::Changed(same_revision.collect())));
    }
}

fn decode_keys(bytes: &[u8]) -> Keys<'_> {
    Keys::decode(bytes).expect("the follower has encoded them")
}

/// Converts the store's refusal of a query into the error that the watch reports.
fn watch_error(why: Refused) -> WatchError {
    if let Refused::Compacted(oldest) = why {
        WatchError::Compacted(oldest)
    } else if why == Refused::FutureRevision {
        WatchError::FutureRevision
    } else {
        ClientError::BadAnswer(why.to_string()).into()
    }
}
