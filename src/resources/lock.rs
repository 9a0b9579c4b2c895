//! Named locks. A session holds a lock until it releases it or ends. Others wait, in the order in which they asked.
//!
//! ```text
//!   Acquire ──> free ────────────────────────> held ── Release, or the session ends ──> the next one has it
//!           └─> taken: waits ── its turn ───────^
//!                        └── its time is over ──> not granted
//! ```
//!
//! **Fences.** A holder may be stopped for so long that its session expires, and wake up without knowing it. So each
//! grant has a fence, which is greater than that of all earlier grants of the lock. Pass it to whatever the lock
//! protects, and let that refuse a smaller one than it has seen. The fence is the serial number of the request.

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

/// The longest name. Test: `requests_beyond_the_limits_are_refused`.
pub const NAME_BYTES_MAX: usize = 1_024;

/// Locks that one session holds or waits for. When it ends, they are released in batches.
/// Test: `requests_beyond_the_limits_are_refused`.
pub const SESSION_REQUESTS_MAX: usize = 1_024;

/// Holders and waiters of all locks of a group. Further ones are refused: `Refused::TooMany`.
pub const REQUESTS_MAX: usize = 200_000;

const _: () = assert!(
    REQUESTS_MAX + REQUESTS_MAX / CLEARED_AT_ONCE <= margay_machine::TIMERS_MAX,
    "each waiter may have a timer"
);

/// The kind of the timers at which waiters give up.
const GIVE_UP: u64 = 1;

/// The kind of the timers at which more requests of an ended session are removed.
const CLEAR: u64 = 2;

/// Requests of an ended session that one callback removes, so that many sessions can end in one entry.
const CLEARED_AT_ONCE: usize = 16;

/// Requests of ended sessions that are passed over at the front of one lock. Behind more of them, the lock stays taken
/// until timers have removed them. Test: `a_lock_behind_too_many_ended_requests_is_free_later`.
const SKIPPED_MAX: usize = SESSION_REQUESTS_MAX;

/// In the place of a fence: the session has ended, and some of its requests are not removed yet.
const ENDED: u64 = 0;

/// The requests of a session are counted one by one while they are fewer than this.
const COUNTED_MAX: usize = 16;

/// Asks for a lock. An event tells the outcome, whether that is known at once or later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Acquire<'a> {
    /// The name of the lock.
    #[cfg_attr(feature = "json", schemars(extend("x-routing-key" = true)))]
    pub name: &'a str,
    /// How long to wait if it is taken; `None` for as long as the session lives.
    pub wait: Option<Duration>,
}

/// The output of an [`Acquire`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub enum Acquired {
    /// The session holds the lock.
    Granted {
        /// The fence of this grant.
        fence: u64,
    },
    /// The session waits.
    Queued {
        /// The fence that its grant will have.
        fence: u64,
    },
    /// Nothing has changed.
    Refused(Refused),
}

/// Why a session neither gets a lock nor waits for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub enum Refused {
    /// It is held, perhaps by this session, and the request does not wait.
    Taken,
    /// The name has more than 1,024 bytes. There is no event.
    NameTooLong,
    /// The session or the group has too many holders and waiters.
    TooMany,
    /// The group has no events before `margay upgrade finalize`.
    NotInForce,
}

/// Releases a lock, or stops waiting for it. Returns whether the session had this request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Release {
    /// The fence of the request.
    pub fence: u64,
}

/// Returns whether the session holds the lock with this fence. If so, it does not expire for one timeout from the
/// moment at which this command was submitted. A query could not promise that. The leader's clock measures the timeout,
/// so rely on nine tenths of it: through a gateway, on five seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Confirm {
    /// The fence of the grant.
    pub fence: u64,
}

/// Asks for the fence of the present holder; `None` if the lock is free.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Holder<'a> {
    /// The name of the lock.
    #[cfg_attr(feature = "json", schemars(extend("x-routing-key" = true)))]
    pub name: &'a str,
}

/// The outcome of an [`Acquire`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Outcome {
    /// The name of the lock.
    pub name: String,
    /// The fence of the request, as in its output. It tells several requests of one session apart.
    pub fence: u64,
    /// Whether the session holds the lock now. Otherwise it was refused, or its time is over.
    pub is_granted: bool,
}

/// The machine for keyspaces with locks. They are not reentrant: a second request of a holder waits like any other.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Locks {
    /// The session of each request, by name and fence. The first one of a name holds the lock.
    queues: shared::Map<(SharedBytes, u64), u64>,
    /// The name of each request, by fence.
    names: shared::Map<u64, SharedBytes>,
    /// Session and fence of each request, and the marks [`ENDED`].
    owned: shared::Map<(u64, u64), ()>,
    /// The log time of each grant, by fence. Version 1 has none.
    granted_ns: shared::Map<u64, u64>,
    /// The number of requests of some sessions that have many. It only saves counting, so no checkpoint has it.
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
    /// The fence and the session of the holder.
    fn holder(&self, name: &SharedBytes) -> Option<(u64, u64)> {
        let ((next, fence), session) = self.queues.range((name.clone(), 0)..).next()?;
        (next == name).then_some((*fence, *session))
    }

    fn has_ended(&self, session: u64) -> bool {
        self.owned.contains_key(&(session, ENDED))
    }

    /// Removes the requests of ended sessions from the front of a lock, ahead of the timers. Returns the holder.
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

    /// The session of this request, if that holds its lock.
    fn holder_session(&mut self, fence: u64, context: &mut Context<Self>) -> Option<u64> {
        let name = self.names.get(&fence)?.clone();
        let (held, session) = self.remove_ended_holders(&name, context)?;
        (held == fence).then_some(session)
    }

    fn fences_of(&self, session: u64) -> impl Iterator<Item = u64> {
        let owned = self.owned.range((session, ENDED + 1)..=(session, u64::MAX));
        owned.map(|((_, fence), ())| *fence)
    }

    /// The number of locks that a session holds or waits for.
    fn count_of(&self, session: u64) -> usize {
        let known = self.counts.get(&session).copied();
        known.unwrap_or_else(|| self.fences_of(session).count())
    }

    /// A session has `count` requests now.
    fn note_count(&mut self, session: u64, count: usize) {
        if count >= COUNTED_MAX {
            self.counts.insert(session, count);
        } else {
            self.counts.remove(&session);
        }
    }

    /// Removes some requests of a session, and sets a timer for the others.
    fn clear(&mut self, session: u64, context: &mut Context<Self>) {
        let fences: Vec<u64> = self.fences_of(session).take(CLEARED_AT_ONCE).collect();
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
        // This cannot fail: the limit of timers leaves room for these.
        let _ = context.schedule((CLEAR, session), Duration::ZERO, None);
    }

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

    /// Removes a request. If it held the lock, the next one does. Returns its name and its session.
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
            self.note_count(session, count - 1);
        }
        context.cancel((GIVE_UP, fence));
        if let Some(next) = self.holder(&request.0).filter(|(next, _)| *next > fence) {
            context.cancel((GIVE_UP, next.0));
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
    // The requests of a session that has ended are about to be removed.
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
    /// Version 2 notes when each lock was granted.
    const VERSION: u32 = 2;
    const VERSION_OLDEST: u32 = 1;
    const VERSIONS_WITHOUT_COMMANDS: &'static [u32] = &[2];
    /// `Acquire`.
    const COMMANDS_THAT_HOLD: &'static [u16] = &[1];

    fn new((): ()) -> Self {
        Self::default()
    }

    fn gauges(&self, gauges: &mut Gauges) {
        gauges.add("lock_requests", self.names.len() as f64);
    }

    fn on_session(&mut self, session: SessionId, _: SessionChange, context: &mut Context<Self>) {
        self.clear(session.number(), context);
    }

    fn on_timer(&mut self, (kind, number): TimerKey, context: &mut Context<Self>) {
        if kind == CLEAR {
            return self.clear(number, context);
        }
        let fence = number;
        if self.holder_session(fence, context).is_none()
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
        let count = self.count_of(session);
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
        self.note_count(session, count + 1);
        if !is_taken {
            self.grant(context, &name, (fence, session));
            return Acquired::Granted { fence };
        }
        if let Some(wait) = wait {
            // A wait of more than a hundred years needs no timer.
            let _ = context.schedule((GIVE_UP, fence), wait, None);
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
        self.holder_session(commit.command.fence, context) == Some(session_of(&commit))
    }
}

impl Answer<Holder<'_>> for Locks {
    type Output<'a> = Option<u64>;

    fn answer(&self, query: Holder<'_>, _: &View) -> Option<u64> {
        let name = SharedBytes::from(query.name.as_bytes());
        let queue = self.queues.range((name.clone(), 0)..=(name, u64::MAX));
        let mut queue = (0..).zip(queue);
        let (_, ((_, fence), _)) = queue
            .find(|(passed, (_, session))| *passed == SKIPPED_MAX || !self.has_ended(**session))?;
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
