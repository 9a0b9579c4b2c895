//! Defines `Taker`, the consumer of a work queue.
//!
//! A taker gets items under a *lease*, which hides them from other takers until they are acknowledged or the lease
//! ends. Taking an item normally counts as a *try*, and an item that has used up its tries is *dead*.
//!
//! On Tokio, the future of `take` may be dropped after the group has already leased the items. The taker therefore
//! stores the request in flight, and the next `take` or `close` finishes it.
//!
//! Both the blocking and the Tokio client compile this file. For the blocking client, `public_calls!` turns each
//! `async fn` into a blocking function, and `awaitable` wraps the result of a blocking call in a ready future.

use super::own_session::OwnSession;
use super::queue::Queue;
use super::sending::Events;
use super::session::Session;
use super::waits::{awaitable, public_calls};
use crate::calls::status::SessionState;
use crate::clock::{now_ns, reliable_until_ns};
use crate::error::{ClientError, EventError};
use crate::operator::Deadline;
use crate::queue_error::QueueError;
use crate::strategy::ReadAt;
use core::fmt;
use core::pin::Pin;
use margay_resources::queue::{Queues, Read, Ready, Receipt, Take, Taken};
use margay_types::Overflow;
use margay_wire::client::QueryLevel;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// A consumer that takes items from a queue, in a separate session. Dropping the taker ends the leases of its items.
pub struct Taker {
    queue: Queue,
    /// Whether this taker takes dead items instead of waiting items.
    takes_dead: bool,
    /// The taker's session. The first request opens it, and a later request reopens it if it has ended.
    session: Option<OwnSession<Queues>>,
    /// The time at which the last finished request of `take` was started. The requests of `ready` do not count.
    asked_ns: u64,
    /// The request that `take` has in flight. It is stored here so that it survives when the caller drops its future.
    /// The mutex is never locked, and only makes `Taker` implement `Sync`.
    attempt: Mutex<Option<Attempt>>,
}

/// A `Take` request in flight.
type Attempt = Pin<Box<dyn Future<Output = AttemptResult> + Send>>;

/// The result of one `Take` request.
struct AttemptResult {
    session: Option<OwnSession<Queues>>,
    asked_ns: u64,
    lease: Duration,
    answer: Result<(Taken, Events<Ready>), QueueError>,
}

impl fmt::Debug for Taker {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut debug = formatter.debug_struct("Taker");
        debug
            .field("queue", &self.queue)
            .field("session", &self.session)
            .finish_non_exhaustive()
    }
}

public_calls!(
    impl Taker {
        /// Takes between one and `count` items, with their full contents. All are under one lease, which lasts for
        /// `lease`.
        ///
        /// If no item is ready, waits for at most `wait`, and then returns `None`. With `Duration::MAX`, the wait has
        /// no time limit. The taker does not poll: the group sends an event when an item may be ready.
        ///
        /// On Tokio, the future may be dropped at any point, for example by `select!`. The next call then ignores its
        /// own `count` and `lease`, and returns the items that the dropped call had requested. It makes a new request
        /// only if there are no such items, or if their lease may have run out meanwhile.
        ///
        /// # Errors
        /// Returns `Refused` if the queue rejects the request, and `Call` if the request fails. The contents of large
        /// items are fetched separately, and the error is `LeaseEnded` if the lease ends before that. The taker can be
        /// used again after an error.
        ///
        /// If the outcome of the request is unknown, items may have been leased. They return to the queue when their
        /// lease ends, or when this taker is closed or dropped.
        pub async fn take(
            &mut self,
            count: u32,
            lease: Duration,
            wait: Duration,
        ) -> Result<Option<Taken>, QueueError> {
            let until = Deadline::after(wait);
            if let Some(taken) = self.finish_dropped_take().await? {
                return Ok(Some(taken));
            }
            loop {
                let waits = until.left().is_some();
                self.start_attempt(count.max(1), lease, waits);
                let (taken, events) = self.await_attempt().await.answer?;
                if !taken.items.is_empty() {
                    return Ok(Some(taken));
                }
                if !waits || !await_ready(events, until).await {
                    return Ok(None);
                }
            }
        }

        /// Waits for at most `wait` until an item may be ready, and returns `false` if the time ran out. Returns `true`
        /// at once if a dropped future of `take` has left a request unfinished.
        ///
        /// This sends a `Take` for zero items, so a worker that stops during the wait does not use up one of an item's
        /// tries. On Tokio, the future may be dropped at any point.
        ///
        /// # Errors
        /// Returns `Refused` if the queue rejects the request, and `Call` if the request fails.
        pub async fn ready(&mut self, wait: Duration) -> Result<bool, QueueError> {
            if self.attempt().is_some() {
                return Ok(true);
            }
            let (until, request) = (Deadline::after(wait), self.request(0, Duration::ZERO, true));
            let result = request.await;
            self.session = result.session;
            Ok(await_ready(result.answer?.1, until).await)
        }

        /// Ends the leases of this taker's items, and waits until the group has confirmed that.
        ///
        /// A dropped future of `take` may have leased items that the program never saw. If their lease is certainly
        /// still valid, they are put back without counting a try.
        ///
        /// # Errors
        /// Returns `TimedOut` if the group does not confirm in time. The leases then end at the latest when the taker's
        /// session expires.
        pub async fn close(mut self) -> Result<(), ClientError> {
            if let Ok(Some(taken)) = self.finish_dropped_take().await {
                // If this fails, the items return to the queue when the session ends.
                let _ = awaitable(self.queue.put_back(taken.receipts())).await;
            }
            match self.session {
                Some(session) => awaitable(session.close()).await,
                None => Ok(()),
            }
        }
    }
);

impl Queue {
    /// Returns a new taker for the items that are waiting in this queue.
    #[must_use]
    pub fn taker(&self) -> Taker {
        Taker::new(self.clone(), false)
    }

    /// Returns a new taker for the dead items, which have used up their tries. Items that it does not acknowledge
    /// become dead again.
    #[must_use]
    pub fn taker_of_dead(&self) -> Taker {
        Taker::new(self.clone(), true)
    }
}

impl Taker {
    fn new(queue: Queue, takes_dead: bool) -> Self {
        Self {
            queue,
            takes_dead,
            session: None,
            asked_ns: 0,
            attempt: Mutex::default(),
        }
    }

    /// Returns the time at which `take` started its last finished request, on the clock of
    /// [`crate::clock::now_ns`]. The lease of the taken items cannot have started earlier. The group measures the lease
    /// with its own clock, so use [`crate::clock::reliable_until_ns`] to compute when the lease may end.
    #[must_use]
    pub const fn asked_ns(&self) -> u64 {
        self.asked_ns
    }

    /// Returns a time before which the group cannot expire the taker's session, even if a time daemon slews a clock.
    /// The time is on the clock of [`crate::clock::now_ns`], and moves forward whenever the group confirms a renewal of
    /// the session. Returns 0 if the taker has no session.
    ///
    /// When the session ends, the leases of the taker's items end too, even if they have time left.
    #[must_use]
    pub fn expiry_ns(&self) -> u64 {
        let session = self.session.as_ref();
        session.map_or(0, |it| reliable_until_ns(it.confirmed_ns(), it.timeout()))
    }

    fn attempt(&mut self) -> &mut Option<Attempt> {
        self.attempt
            .get_mut()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn start_attempt(&mut self, count: u32, lease: Duration, waits: bool) {
        *self.attempt() = Some(Box::pin(self.request(count, lease, waits)));
    }

    /// Waits for the stored request to finish, and records its session and its start time.
    async fn await_attempt(&mut self) -> AttemptResult {
        let result = self.attempt().as_mut().expect("it has begun").await;
        *self.attempt() = None;
        (self.session, self.asked_ns) = (result.session.clone(), result.asked_ns);
        result
    }

    /// Finishes the request of a dropped future, if there is one. Returns its items, unless their lease may have run
    /// out meanwhile.
    async fn finish_dropped_take(&mut self) -> Result<Option<Taken>, QueueError> {
        if self.attempt().is_none() {
            return Ok(None);
        }
        let AttemptResult {
            asked_ns,
            lease,
            answer,
            ..
        } = self.await_attempt().await;
        let is_lease_valid = now_ns() < reliable_until_ns(asked_ns, lease);
        match answer {
            Ok((taken, _)) => Ok(Some(taken).filter(|it| is_lease_valid && !it.items.is_empty())),
            // The request's deadline may have passed while no future polled it. That is not an error of the current
            // call.
            Err(QueueError::Call(ClientError::TimedOut)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns a future that sends one `Take`. If the request gets no items and `waits` is set, the group sends an
    /// event when an item may be ready.
    fn request(
        &self,
        count: u32,
        lease: Duration,
        waits: bool,
    ) -> impl Future<Output = AttemptResult> + use<> {
        let (queue, takes_dead, mut session) =
            (self.queue.clone(), self.takes_dead, self.session.clone());
        async move {
            let mut take = Take::new(&queue.name, count, lease);
            (take.dead, take.waits) = (takes_dead, waits);
            let asked_ns = now_ns();
            let answer = send_take(&queue, &mut session, &take).await;
            AttemptResult {
                session,
                asked_ns,
                lease,
                answer,
            }
        }
    }
}

/// Sends `take`, and returns the taken items and a reader of the later events. First opens a new session if `session`
/// is `None` or has ended.
async fn send_take(
    queue: &Queue,
    session: &mut Option<OwnSession<Queues>>,
    take: &Take<'_>,
) -> Result<(Taken, Events<Ready>), QueueError> {
    session.take_if(|it| matches!(it.state(), SessionState::Ended(_)));
    let session = match session {
        Some(session) => session,
        None => {
            let client = queue.shared.client.read_at(ReadAt::Leader);
            let client = client.on_overflow(Overflow::LoseOldest);
            session.insert(awaitable(Session::new(client, queue.shared.group).open()).await?)
        }
    };
    let (taken, events) = awaitable(session.call_and_listen(take)).await?;
    Ok((fetch_large_items(session, taken?).await?, events))
}

/// Waits for a `Ready` event. Returns `true` if another take is worth trying, which is also the case if events were
/// lost or the session has ended. Returns `false` if the deadline has passed.
async fn await_ready(mut events: Events<Ready>, until: Deadline) -> bool {
    loop {
        match awaitable(events.next_within(until.left().unwrap_or_default())).await {
            Err(EventError::TimedOut) => return false,
            Err(EventError::Suspended | EventError::Resumed) => {}
            Ok(_) | Err(_) => return true,
        }
    }
}

/// Fetches the contents of the items that were too large to be included in the output of `Take`.
async fn fetch_large_items(
    session: &Session<Queues>,
    mut taken: Taken,
) -> Result<Taken, QueueError> {
    let receipt = |id: u64| Receipt::new(taken.fence, id);
    let all_receipts: Vec<Receipt> = taken.items.iter().map(|it| receipt(it.id)).collect();
    for item in taken.items.iter_mut().filter(|it| it.is_left_out) {
        let read = Read::new(Receipt::new(taken.fence, item.id));
        let answer = awaitable(session.read(&read, QueryLevel::Linearizable)).await?;
        let Some(content) = answer.value()? else {
            return Err(QueueError::LeaseEnded(all_receipts));
        };
        (item.bytes, item.is_left_out) = (content.bytes.to_vec(), false);
    }
    Ok(taken)
}
