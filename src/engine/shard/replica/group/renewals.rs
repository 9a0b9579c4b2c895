//! Answers *renewals*, the requests with which a client obtains proof that its session is still alive.
//!
//! The response to an ordinary keep-alive proves nothing, because a deposed leader may send it too. So a renewal is
//! answered only after an applied entry has *refreshed* the session, which restarts the session's timeout. The leader
//! appends *refresh entries* for this purpose.
//!
//! Sessions expire by *log time*, the clock with which the leader stamps its entries. The refresh must have a later log
//! time than the arrival of the renewal, and log time never runs faster than the leader's clock. So no leader can
//! expire the session until a full timeout has passed since the client *sent* the renewal. The client must allow for
//! clocks that run at different rates.

use crate::limits::WAITING_RENEWALS_MAX;
use crate::shard::parts::{Environment, Requester};
use crate::shard::replica::{Group, Leader, ShardContext};
use margay_types::{LogTime, SessionId};
use margay_wire::client::{Renew, ResponseHead};
use margay_wire::refusal::Refusal;
use smallvec::SmallVec;
use std::collections::BTreeMap;

/// Limits how often renewals cause a refresh entry. The minimum interval since the previous refresh entry is the
/// session's timeout divided by this number. The renewals that arrive within that interval share one entry.
const REFRESH_DIVISOR: u64 = 4;
/// The divisor that replaces `REFRESH_DIVISOR` if the client marks its renewal as urgent.
const URGENT_REFRESH_DIVISOR: u64 = 20;

/// The renewals that wait on a leader.
#[derive(Debug, Default)]
pub(crate) struct Renewals {
    /// The waiting renewals of each session, oldest first. Each is stored with a log time just after its arrival. It is
    /// confirmed once the session has been refreshed at or after that time.
    waiting: BTreeMap<SessionId, SmallVec<(LogTime, Requester), WAITING_RENEWALS_MAX>>,
    /// The log time at which this leader last prepared a refresh entry.
    last_refresh: Option<LogTime>,
}

impl Renewals {
    pub(super) fn on_refresh(&mut self, now: LogTime) {
        self.last_refresh = Some(now);
    }

    /// Removes all waiting renewals, and returns only the newest of each session. The client needs no separate response
    /// to its earlier renewals.
    pub(super) fn take_all(&mut self) -> impl Iterator<Item = Requester> + use<> {
        let waiting = std::mem::take(&mut self.waiting).into_values();
        waiting.filter_map(|requests| requests.last().map(|(_, to)| *to))
    }

    fn enqueue(&mut self, session: SessionId, refresh_needed_at: LogTime, to: Requester) {
        let requests = self.waiting.entry(session).or_default();
        // If the list is full, replace the newest request. The older requests stay, because they will be confirmed
        // soonest.
        requests.truncate(WAITING_RENEWALS_MAX - 1);
        requests.push((refresh_needed_at, to));
    }
}

impl Group {
    /// Handles a renewal. Schedules a refresh of the session, and keeps the request until a refresh is applied.
    pub(crate) fn on_renew<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        session: SessionId,
        renew: Renew,
    ) -> Result<(), Refusal> {
        let leader = self.require_serving()?;
        let (state, host) = (leader.state, &leader.machine.host);
        // The session is missing only if it has ended. That also detached it from its connections, so report an unknown
        // attachment.
        let view = host.session(session).ok_or(Refusal::UnknownAttachment)?;
        let refresh_needed_at = state.clock.now(context.observed_time).plus_ns(1);
        state.keep_alives.on_heard(host, session, refresh_needed_at);
        let divisor = match renew.is_urgent {
            true => URGENT_REFRESH_DIVISOR,
            false => REFRESH_DIVISOR,
        };
        let last = state.renewals.last_refresh;
        let due = last.map_or(refresh_needed_at, |last| {
            last.plus_ns(view.timeout_ns / divisor)
        });
        state.keep_alives.hasten(due.max(refresh_needed_at));
        state.renewals.enqueue(session, refresh_needed_at, to);
        self.machine.are_deadlines_dirty = true;
        self.schedule_housekeeping(context);
        Ok(())
    }
}

impl Leader<'_> {
    /// Answers the renewals that applied entries have confirmed, and refuses the renewals of sessions that have ended.
    /// If several renewals of a session qualify, only the newest gets a response.
    pub(super) fn answer_renewals<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let (head, machine) = (self.head(), &*self.machine);
        self.state.renewals.waiting.retain(|session, requests| {
            let Some(view) = machine.host.session(*session) else {
                if let Some((_, to)) = requests.last() {
                    context.refuse(*to, head, &machine.no_session_refusal(*session));
                }
                return false;
            };
            let confirmed = requests
                .partition_point(|(refresh_needed_at, _)| *refresh_needed_at <= view.refreshed);
            if let Some((_, to)) = requests.drain(..confirmed).next_back() {
                let events = view.event_counter;
                context.answer(to, ResponseHead { events, ..head }, &[]);
            }
            !requests.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::parts::links::address::ConnectionId;
    use crate::shard::parts::requests::requester::Purpose;
    use margay_types::ShardId;

    #[test]
    fn renewals_that_wait_are_bounded() {
        let (mut renewals, session) = (Renewals::default(), SessionId::new(1));
        for request in 1..=9 {
            let (shard, purpose) = (ShardId::FIRST, Purpose::Output);
            let connection = ConnectionId { shard, number: 1 };
            let to = Requester {
                connection,
                request,
                purpose,
            };
            renewals.enqueue(session, LogTime::new(request), to);
        }
        let kept = renewals.waiting[&session].iter().map(|(_, to)| to.request);
        assert_eq!(kept.collect::<Vec<_>>(), [1, 2, 3, 9]);
    }
}
