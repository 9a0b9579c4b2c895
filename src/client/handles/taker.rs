//! One who takes items from a queue.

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

/// Takes items from a queue, in a session of its own. Dropping it ends their leases.
pub struct Taker {
    queue: Queue,
    dead: bool,
    /// It opens with the first take, and again after it has ended.
    session: Option<OwnSession<Queues>>,
    asked_ns: u64,
    /// The request under way. It outlives a future that is dropped. The lock only lets threads share a taker.
    attempt: Mutex<Option<Attempt>>,
}

type Attempt = Pin<Box<dyn Future<Output = AttemptResult> + Send>>;

/// What has come of one request.
struct AttemptResult {
    session: Option<OwnSession<Queues>>,
    asked_ns: u64,
    lease: Duration,
    answer: Result<(Taken, Events<Ready>), QueueError>,
}

impl fmt::Debug for Taker {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = formatter.debug_struct("Taker");
        shown
            .field("queue", &self.queue)
            .field("session", &self.session)
            .finish_non_exhaustive()
    }
}

public_calls!(
    impl Taker {
        /// Takes at least one item and at most `count`, with all their bytes, under one lease. If none is ready, it
        /// waits for an event, for at most `wait`, and then returns `None`. With `Duration::MAX` it waits for ever.
        ///
        /// On Tokio, the future may be dropped at any point, as in `select!`. The next call then gets the items that it
        /// had asked for, with its count and lease.
        ///
        /// # Errors
        /// `Refused`, `Call`, or `LeaseEnded` if large items were not fetched in time. The taker can be used again. If
        /// the outcome is unknown, items may have been leased. They return when their lease ends, or this taker does.
        pub async fn take(
            &mut self,
            count: u32,
            lease: Duration,
            wait: Duration,
        ) -> Result<Option<Taken>, QueueError> {
            let until = Deadline::after(wait);
            if let Some(taken) = self.resume().await? {
                return Ok(Some(taken));
            }
            loop {
                let waits = until.left().is_some();
                self.begin(count.max(1), lease, waits);
                let (taken, events) = self.finish().await.answer?;
                if !taken.items.is_empty() {
                    return Ok(Some(taken));
                }
                if !waits || !await_ready(events, until).await {
                    return Ok(None);
                }
            }
        }

        /// Waits until an item may be ready, for at most `wait`, and takes none. So a worker that stops meanwhile costs
        /// no item a try. On Tokio, the future may be dropped at any point.
        ///
        /// # Errors
        /// `Refused`, or `Call`.
        pub async fn ready(&mut self, wait: Duration) -> Result<bool, QueueError> {
            if self.attempt().is_some() {
                return Ok(true);
            }
            let (until, request) = (Deadline::after(wait), self.request(0, Duration::ZERO, true));
            let result = request.await;
            self.session = result.session;
            Ok(await_ready(result.answer?.1, until).await)
        }

        /// Ends its leases, and waits until the group has confirmed that. Items that a dropped future had asked for are
        /// put back without a try.
        ///
        /// # Errors
        /// `TimedOut`. They then end when its session expires.
        pub async fn close(mut self) -> Result<(), ClientError> {
            if let Ok(Some(taken)) = self.resume().await {
                // If this fails, they return with the end of the session.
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
    /// A taker of the items that wait.
    #[must_use]
    pub fn taker(&self) -> Taker {
        Taker::new(self.clone(), false)
    }

    /// A taker of the dead items. Those that it does not acknowledge are dead again.
    #[must_use]
    pub fn taker_of_dead(&self) -> Taker {
        Taker::new(self.clone(), true)
    }
}

impl Taker {
    fn new(queue: Queue, dead: bool) -> Self {
        Self {
            queue,
            dead,
            session: None,
            asked_ns: 0,
            attempt: Mutex::default(),
        }
    }

    /// The lease of the last take has not begun before this time of [`crate::clock::now_ns`]. The group measures the
    /// lease with its own clock, so use [`crate::clock::reliable_until_ns`] to compute its end.
    #[must_use]
    pub const fn asked_ns(&self) -> u64 {
        self.asked_ns
    }

    /// Returns the time of [`crate::clock::now_ns`] before which the group cannot expire the taker's session, even if a
    /// clock is slewed. Each renewal moves this time on. Leases end with the session, however long they are.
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

    fn begin(&mut self, count: u32, lease: Duration, waits: bool) {
        *self.attempt() = Some(Box::pin(self.request(count, lease, waits)));
    }

    async fn finish(&mut self) -> AttemptResult {
        let result = self.attempt().as_mut().expect("it has begun").await;
        *self.attempt() = None;
        (self.session, self.asked_ns) = (result.session.clone(), result.asked_ns);
        result
    }

    /// The items that a dropped future had asked for, unless their lease has run out meanwhile.
    async fn resume(&mut self) -> Result<Option<Taken>, QueueError> {
        if self.attempt().is_none() {
            return Ok(None);
        }
        let AttemptResult {
            asked_ns,
            lease,
            answer,
            ..
        } = self.finish().await;
        let is_leased = now_ns() < reliable_until_ns(asked_ns, lease);
        match answer {
            Ok((taken, _)) => Ok(Some(taken).filter(|it| is_leased && !it.items.is_empty())),
            // Its deadline has passed while nobody waited.
            Err(QueueError::Call(ClientError::TimedOut)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn request(
        &self,
        count: u32,
        lease: Duration,
        waits: bool,
    ) -> impl Future<Output = AttemptResult> + use<> {
        let (queue, dead, mut session) = (self.queue.clone(), self.dead, self.session.clone());
        async move {
            let mut take = Take::new(&queue.name, count, lease);
            (take.dead, take.waits) = (dead, waits);
            let asked_ns = now_ns();
            let answer = ask(&queue, &mut session, &take).await;
            AttemptResult {
                session,
                asked_ns,
                lease,
                answer,
            }
        }
    }
}

async fn ask(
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

/// Returns whether it is worth asking again before the time is over.
async fn await_ready(mut events: Events<Ready>, until: Deadline) -> bool {
    loop {
        match awaitable(events.next_within(until.left().unwrap_or_default())).await {
            Err(EventError::TimedOut) => return false,
            Err(EventError::Suspended | EventError::Resumed) => {}
            Ok(_) | Err(_) => return true,
        }
    }
}

/// Fetches the items that were too large for the output.
async fn fetch_large_items(
    session: &Session<Queues>,
    mut taken: Taken,
) -> Result<Taken, QueueError> {
    let receipt = |id: u64| Receipt::new(taken.fence, id);
    let all: Vec<Receipt> = taken.items.iter().map(|it| receipt(it.id)).collect();
    for item in taken.items.iter_mut().filter(|it| it.is_left_out) {
        let read = Read::new(Receipt::new(taken.fence, item.id));
        let answer = awaitable(session.read(&read, QueryLevel::Linearizable)).await?;
        let Some(content) = answer.value()? else {
            return Err(QueueError::LeaseEnded(all));
        };
        (item.bytes, item.is_left_out) = (content.bytes.to_vec(), false);
    }
    Ok(taken)
}
