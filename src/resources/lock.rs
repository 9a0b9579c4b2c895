//! A state machine with named locks. A session holds a lock until it releases the lock or ends. A request for a lock
//! that is held waits in a FIFO queue, until it reaches the front or times out.
//!
//! **Fences.** A holder may be suspended for so long that its session expires, and then continue without knowing that
//! it has lost the lock. So each grant has a *fence* (a fencing token), which is greater than the fences of all earlier
//! grants of the lock. Pass the fence to the resource that the lock protects, and let the resource reject any fence
//! below the highest that it has seen.
//!
//! The fence is the serial number of the request's log entry, which is like a log index but never repeats. So a fence
//! also identifies a request that is still waiting.

mod list;

pub use list::{HeldLock, ListLocks};

use crate::shared_bytes::SharedBytes;
use alloc::string::String;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::time::Duration;
use margay_machine::{
    Answer, Apply, Commit, Context, Machine, Residual, Rules, SessionChange, SessionId, TimerKey,
    View, operations, shared,
};
use margay_machine::{Arena, Decode, DecodeError, Encode, Gauges, Sink, Stream};
use serde::{Deserialize, Serialize};

/// The maximum length of a lock's name, in bytes. Test: `requests_beyond_the_limits_are_refused`.
pub const NAME_BYTES_MAX: usize = 1_024;

/// The maximum number of locks that one session holds or waits for. Test: `requests_beyond_the_limits_are_refused`.
pub const SESSION_REQUESTS_MAX: usize = 1_024;

/// The maximum total number of holders and waiters of all locks in a group. Further requests are refused with
/// `Refused::TooMany`.
pub const REQUESTS_MAX: usize = 200_000;

const _: () = assert!(
    REQUESTS_MAX + REQUESTS_MAX / CLEANUP_BATCH_MAX <= margay_machine::TIMERS_MAX,
    "each waiter may have a timer"
);

/// The kind of timer that ends a waiter's request when its timeout is over.
const TIMEOUT_TIMER: u64 = 1;

/// The kind of timer that removes the next batch of requests of an ended session.
const CLEANUP_TIMER: u64 = 2;

/// The maximum number of requests of an ended session that are removed in one batch. It is small so that many sessions
/// can end in one log entry.
const CLEANUP_BATCH_MAX: usize = 16;

/// Requests of ended sessions may still be at the front of a lock's queue. One operation skips at most this many of
/// them. If there are more, the lock stays taken until timers have removed them. Test:
/// `a_lock_behind_too_many_ended_requests_is_free_later`.
const SKIPPED_MAX: usize = SESSION_REQUESTS_MAX;

/// A fence that no request has. The entry `(session, ENDED)` in `Locks::owned` marks a session that has ended, but
/// whose requests are not all removed yet.
const ENDED: u64 = 0;

/// A session's number of requests is cached in `Locks::counts` once it has at least this many. Fewer requests are
/// counted one by one.
const CACHED_COUNT_MIN: usize = 16;

/// Requests a lock. An `Outcome` event reports the result, whether the result is known at once or only later. There is
/// no event if the request is refused with `NameTooLong` or `NotInForce`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Acquire<'a> {
    /// The name of the lock.
    #[cfg_attr(feature = "json", schemars(extend("x-routing-key" = true)))]
    pub name: &'a str,
    /// How long to wait if the lock is taken. `None` waits for as long as the session is open.
    pub wait: Option<Duration>,
}

/// The output of an [`Acquire`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub enum Acquired {
    /// The session holds the lock.
    Granted {
        /// The fencing token of this grant.
        fence: u64,
    },
    /// The session waits for the lock.
    Queued {
        /// The fencing token that the grant will have.
        fence: u64,
    },
    /// The request was refused, and has changed nothing.
    Refused(Refused),
}

/// Why a session neither gets a lock nor waits for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub enum Refused {
    /// The lock is held, possibly by this session, and the request's waiting time is zero.
    Taken,
    /// The name has more than 1,024 bytes. No event is sent for this request.
    NameTooLong,
    /// The session or the group has too many holders and waiters.
    TooMany,
    /// The lock machine needs events, which the cluster does not support until `margay upgrade finalize` has run.
    NotInForce,
}

/// Releases a lock, or stops waiting for it. Returns whether the session had this request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Release {
    /// The fencing token of the request.
    pub fence: u64,
}

/// Checks whether the session holds the lock with this fencing token. This is a command and not a query, because it
/// also keeps the session alive: if the output is `true`, the session does not expire for one session timeout from the
/// moment at which the command was submitted.
///
/// The leader measures the timeout on its own clock, so rely on only five sixths of it. If the command is sent through
/// a gateway, count five seconds in place of the session timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Confirm {
    /// The fencing token of the grant.
    pub fence: u64,
}

/// Asks for the fencing token of a lock's current holder. The answer is `None` if the lock is free.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Holder<'a> {
    /// The name of the lock.
    #[cfg_attr(feature = "json", schemars(extend("x-routing-key" = true)))]
    pub name: &'a str,
}

/// The event that reports the outcome of an [`Acquire`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Outcome {
    /// The name of the lock.
    pub name: String,
    /// The fencing token of the request, as in `Acquired`. It distinguishes several requests of one session.
    pub fence: u64,
    /// Whether the session now holds the lock. If not, the request was refused or has timed out.
    pub is_granted: bool,
}

/// The state machine for keyspaces with locks. Locks are not reentrant: a second request of the holder waits like any
/// other request.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Locks {
    /// The session of each request, by lock name and fence. The first request for a name holds the lock.
    queues: shared::Map<(SharedBytes, u64), u64>,
    /// The lock name of each request, by fence.
    names: shared::Map<u64, SharedBytes>,
    /// The requests of each session, as pairs of session and fence. Also contains the [`ENDED`] markers.
    owned: shared::Map<(u64, u64), ()>,
    /// The time of each grant by the group's replicated clock, by fence. Version 1 of the machine does not record it.
    granted_ns: shared::Map<u64, u64>,
    /// The number of requests of some sessions that have many, by session. It is only a cache, so checkpoints omit it.
    #[serde(skip)]
    counts: shared::Map<u64, usize>,
}

operations! { Locks {
    described by crate::json;
    command 1 Acquire<'_>;
    command 2 Release;
    command 3 Confirm;
    query 1 Holder<'_>;
    query 2 ListLocks<'_>;
    residual
} }

impl Locks {
    /// Returns the fence and the session of a lock's holder.
    fn holder(&self, name: &SharedBytes) -> Option<(u64, u64)> {
        let ((next, fence), session) = self.queues.range((name.clone(), 0)..).next()?;
        (next == name).then_some((*fence, *session))
    }

    /// Returns whether a session has the `ENDED` marker: it has ended, and its requests are still being removed.
    fn has_ended(&self, session: u64) -> bool {
        self.owned.contains_key(&(session, ENDED))
    }

    /// Removes the requests of ended sessions from the front of a lock's queue, without waiting for the `CLEANUP_TIMER`
    /// timers. Returns the fence and the session of the holder after that.
    fn remove_ended_holders(
        &mut self,
        name: &SharedBytes,
        context: &mut Context<Self>,
    ) -> Option<(u64, u64)> {
        for _ in 0..SKIPPED_MAX {
            let (fence, session) = self.holder(name)?;
            if !self.has_ended(session) {
                return Some((fence, session));
            }
            self.remove_request(fence, context);
        }
        self.holder(name)
    }

    /// Returns the session of the request with this fence, if the request holds its lock. Requests of ended sessions
    /// are first removed from the front of the lock's queue.
    fn session_if_holder(&mut self, fence: u64, context: &mut Context<Self>) -> Option<u64> {
        let name = self.names.get(&fence)?.clone();
        let (held, session) = self.remove_ended_holders(&name, context)?;
        (held == fence).then_some(session)
    }

    fn fences_of(&self, session: u64) -> impl Iterator<Item = u64> {
        let owned = self.owned.range((session, ENDED + 1)..=(session, u64::MAX));
        owned.map(|((_, fence), ())| *fence)
    }

    /// Returns the number of locks that a session holds or waits for.
    fn request_count(&self, session: u64) -> usize {
        let cached = self.counts.get(&session).copied();
        cached.unwrap_or_else(|| self.fences_of(session).count())
    }

    /// Updates the cached number of a session's requests.
    fn cache_count(&mut self, session: u64, count: usize) {
        if count >= CACHED_COUNT_MIN {
            self.counts.insert(session, count);
        } else {
            self.counts.remove(&session);
        }
    }

    /// Removes a batch of the requests of an ended session, and sets a timer to remove the rest.
    fn clean_up_session(&mut self, session: u64, context: &mut Context<Self>) {
        let fences: Vec<u64> = self.fences_of(session).take(CLEANUP_BATCH_MAX).collect();
        for fence in fences {
            self.remove_request(fence, context);
        }
        if self.fences_of(session).next().is_none() {
            self.owned.remove(&(session, ENDED));
            return;
        }
        if context.rules() >= Rules::READERS {
            self.owned.insert((session, ENDED), ());
        }
        // This cannot fail: the assertion after `REQUESTS_MAX` ensures that the limit on timers leaves room for the
        // `CLEANUP_TIMER` timers.
        let _ = context.schedule((CLEANUP_TIMER, session), Duration::ZERO, None);
    }

    /// Sends the event that grants a lock to its new holder. Since version 2, also records the time of the grant.
    fn grant(
        &mut self,
        context: &mut Context<Self>,
        name: &SharedBytes,
        (fence, session): (u64, u64),
    ) {
        if context.version() >= 2 {
            self.granted_ns.insert(fence, context.time().number());
        }
        publish_outcome(context, name, (fence, session), true);
    }

    /// Removes a request. If it held the lock, the lock is granted to the next request. Returns the lock name and the
    /// session of the removed request.
    fn remove_request(
        &mut self,
        fence: u64,
        context: &mut Context<Self>,
    ) -> Option<(SharedBytes, u64)> {
        let request = (self.names.take(&fence)?, fence);
        let session = self.queues.take(&request)?;
        self.owned.remove(&(session, fence));
        self.granted_ns.remove(&fence);
        if let Some(&count) = self.counts.get(&session) {
            self.cache_count(session, count - 1);
        }
        context.cancel((TIMEOUT_TIMER, fence));
        if let Some(next) = self.holder(&request.0).filter(|(next, _)| *next > fence) {
            context.cancel((TIMEOUT_TIMER, next.0));
            self.grant(context, &request.0, next);
        }
        Some((request.0, session))
    }
}

fn publish_outcome(
    context: &mut Context<Locks>,
    name: &SharedBytes,
    (fence, session): (u64, u64),
    is_granted: bool,
) {
    let name = String::from_utf8_lossy(name.borrow()).into_owned();
    // An ended session gets no event. Its requests are about to be removed.
    let session = SessionId::new(session);
    if context.is_open(session) {
        let outcome = Outcome {
            name,
            fence,
            is_granted,
        };
        context
            .publish(session, &outcome)
            .expect("names are short, and requests need events");
    }
}

fn session_of<C>(commit: &Commit<C>) -> u64 {
    commit.session.map_or(0, SessionId::number)
}

impl Machine for Locks {
    type Options = ();
    type Event = Outcome;
    const NAME: Option<&'static str> = Some("lock");
    /// Version 2 records when each lock was granted.
    const VERSION: u32 = 2;
    const VERSION_OLDEST: u32 = 1;
    const VERSIONS_WITHOUT_COMMANDS: &'static [u32] = &[2];
    /// Lists the commands that acquire something for the rest of their session: `Acquire`, whose id is 1.
    const COMMANDS_THAT_HOLD: &'static [u16] = &[1];

    fn new((): ()) -> Self {
        Self::default()
    }

    fn gauges(&self, gauges: &mut Gauges) {
        gauges.add("lock_requests", self.names.len() as f64);
    }

    fn on_session(&mut self, session: SessionId, _: SessionChange, context: &mut Context<Self>) {
        self.clean_up_session(session.number(), context);
    }

    fn on_timer(&mut self, (kind, number): TimerKey, context: &mut Context<Self>) {
        if kind == CLEANUP_TIMER {
            return self.clean_up_session(number, context);
        }
        let fence = number;
        if self.session_if_holder(fence, context).is_none()
            && let Some((name, session)) = self.remove_request(fence, context)
        {
            publish_outcome(context, &name, (fence, session), false);
        }
    }
}

impl Apply<Acquire<'_>> for Locks {
    type Output = Acquired;
    const OUTPUT_BYTES_MAX: usize = 16;

    fn apply(&mut self, commit: Commit<Acquire<'_>>, context: &mut Context<Self>) -> Acquired {
        let (Acquire { name, wait }, fence) = (commit.command, context.serial());
        if !context.has_events() {
            return Acquired::Refused(Refused::NotInForce);
        }
        if name.len() > NAME_BYTES_MAX {
            return Acquired::Refused(Refused::NameTooLong);
        }
        let (name, session) = (SharedBytes::from(name.as_bytes()), session_of(&commit));
        let is_taken = self.remove_ended_holders(&name, context).is_some();
        let count = self.request_count(session);
        let is_full = self.names.len() >= REQUESTS_MAX || count >= SESSION_REQUESTS_MAX;
        if is_full || (is_taken && wait == Some(Duration::ZERO)) {
            publish_outcome(context, &name, (fence, session), false);
            return Acquired::Refused(if is_full {
                Refused::TooMany
            } else {
                Refused::Taken
            });
        }
        self.queues.insert((name.clone(), fence), session);
        self.names.insert(fence, name.clone());
        self.owned.insert((session, fence), ());
        self.cache_count(session, count + 1);
        if !is_taken {
            self.grant(context, &name, (fence, session));
            return Acquired::Granted { fence };
        }
        if let Some(wait) = wait {
            // Scheduling fails for a wait of more than a hundred years. Such a request simply waits without a timeout.
            let _ = context.schedule((TIMEOUT_TIMER, fence), wait, None);
        }
        Acquired::Queued { fence }
    }
}

impl Apply<Release> for Locks {
    type Output = bool;
    const OUTPUT_BYTES_MAX: usize = 1;
    const GROWS_STATE: bool = false;

    fn apply(&mut self, commit: Commit<Release>, context: &mut Context<Self>) -> bool {
        let fence = commit.command.fence;
        self.owned.contains_key(&(session_of(&commit), fence))
            && self.remove_request(fence, context).is_some()
    }
}

impl Apply<Confirm> for Locks {
    type Output = bool;
    const OUTPUT_BYTES_MAX: usize = 1;
    const GROWS_STATE: bool = false;

    fn apply(&mut self, commit: Commit<Confirm>, context: &mut Context<Self>) -> bool {
        self.session_if_holder(commit.command.fence, context) == Some(session_of(&commit))
    }
}

impl Answer<Holder<'_>> for Locks {
    type Output<'a> = Option<u64>;

    fn answer(&self, query: Holder<'_>, _: &View) -> Option<u64> {
        let name = SharedBytes::from(query.name.as_bytes());
        let queue = self.queues.range((name.clone(), 0)..=(name, u64::MAX));
        let mut queue = (0..).zip(queue);
        let (_, ((_, fence), _)) = queue.find(|(skipped, (_, session))| {
            *skipped == SKIPPED_MAX || !self.has_ended(**session)
        })?;
        Some(*fence)
    }
}

impl Answer<ListLocks<'_>> for Locks {
    type Output<'a> = Vec<HeldLock>;

    fn answer(&self, query: ListLocks<'_>, view: &View) -> Vec<HeldLock> {
        let after = SharedBytes::from(query.after.unwrap_or_default().as_bytes());
        let requests = self
            .queues
            .range((after, query.after.map_or(0, |_| u64::MAX))..);
        let mut page: Vec<HeldLock> = Vec::new();
        for ((name, fence), session) in requests.filter(|(_, it)| !self.has_ended(**it)) {
            let name: &[u8] = name.borrow();
            if let Some(held) = page.last_mut().filter(|it| it.name.as_bytes() == name) {
                held.waiters += 1;
            } else if page.len() == list::PAGE_LOCKS_MAX {
                break;
            } else {
                let age_ns = self
                    .granted_ns
                    .get(fence)
                    .map(|it| view.time.number().saturating_sub(*it));
                page.push(HeldLock {
                    name: String::from_utf8_lossy(name).into_owned(),
                    fence: *fence,
                    session: *session,
                    age: age_ns.map(Duration::from_nanos),
                    waiters: 0,
                });
            }
        }
        page
    }
}

impl Residual for Locks {
    type Frozen = Self;

    fn freeze(&self) -> Self {
        self.clone()
    }

    fn restore((): (), frozen: Self) -> Self {
        frozen
    }

    /// Decodes a checkpoint of version 1, which lacks `granted_ns`.
    fn read_old(_: u32, bytes: &mut Stream) -> Option<Result<Self, DecodeError>> {
        let read = Decode::decode_from(bytes, &Arena::default());
        Some(read.map(|(queues, names, owned)| Self {
            queues,
            names,
            owned,
            ..Self::default()
        }))
    }

    fn write_old(_: u32, locks: &Self, sink: &mut dyn Sink) {
        (&locks.queues, &locks.names, &locks.owned).encode_to(sink);
    }
}

#[cfg(test)]
#[path = "lock_tests.rs"]
mod tests;
