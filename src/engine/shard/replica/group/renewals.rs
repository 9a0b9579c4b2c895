//! Tells clients that their sessions live on.
//!
//! The answer to a keep-alive proves nothing: a leader that was deposed meanwhile gives it, too. A renewal is answered
//! only when an applied entry has refreshed the session, and that entry was stamped in a later turn than the one that
//! took the request. Log time never runs faster than the leader's clock. So no leader can expire the session before its
//! clock has counted one timeout since the client *sent* the request. The client allows for a different clock rate.

use crate::limits::WAITING_RENEWALS_MAX;
use crate::shard::parts::{Environment, Requester};
use crate::shard::replica::{Group, Leader, ShardContext};
use margay_types::{LogTime, SessionId};
use margay_wire::client::{Renew, ResponseHead};
use margay_wire::refusal::Refusal;
use smallvec::SmallVec;
use std::collections::BTreeMap;

/// All renewals of a group cause one entry in this part of their timeout.
const REFRESH_PARTS: u64 = 4;
/// The same for urgent ones.
const URGENT_REFRESH_PARTS: u64 = 20;

/// The renewals that wait at a leader.
#[derive(Debug, Default)]
pub(crate) struct Renewals {
    /// For each session, the oldest first, with the log time from which a refresh counts.
    waiting: BTreeMap<SessionId, SmallVec<[(LogTime, Requester); WAITING_RENEWALS_MAX]>>,
    /// When this leader last took the keep-alives for an entry.
    refreshed: Option<LogTime>,
}

impl Renewals {
    pub(super) fn on_refresh(&mut self, now: LogTime) {
        self.refreshed = Some(now);
    }

    /// Takes the newest request of each session. It stands for the earlier ones.
    pub(super) fn take_all(&mut self) -> impl Iterator<Item = Requester> + use<> {
        let waiting = std::mem::take(&mut self.waiting).into_values();
        waiting.filter_map(|requests| requests.last().map(|(_, to)| *to))
    }

    fn wait(&mut self, session: SessionId, since: LogTime, to: Requester) {
        let requests = self.waiting.entry(session).or_default();
        // The old ones stay, because their entries are nearest to being applied.
        requests.truncate(WAITING_RENEWALS_MAX - 1);
        requests.push((since, to));
    }
}

impl Group {
    /// A client wants to know that its session lives.
    pub(crate) fn on_renew<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        session: SessionId,
        renew: Renew,
    ) -> Result<(), Refusal> {
        let leader = self.require_serving()?;
        let (state, host) = (leader.state, &leader.machine.host);
        // The attachments of a session end with it.
        let view = host.session(session).ok_or(Refusal::UnknownAttachment)?;
        let since = state.clock.now(context.observed).plus_ns(1);
        state.keep_alives.on_heard(host, session, since);
        let parts = match renew.is_urgent {
            true => URGENT_REFRESH_PARTS,
            false => REFRESH_PARTS,
        };
        let last = state.renewals.refreshed;
        let due = last.map_or(since, |last| last.plus_ns(view.timeout_ns / parts));
        state.keep_alives.hasten(due.max(since));
        state.renewals.wait(session, since, to);
        self.machine.are_sessions_dirty = true;
        self.schedule_housekeeping(context);
        Ok(())
    }
}

impl Leader<'_> {
    /// Answers the renewals that applied entries have confirmed, and those of sessions that have ended.
    pub(super) fn answer_renewals<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let (head, machine) = (self.head(), &*self.machine);
        self.state.renewals.waiting.retain(|session, requests| {
            let Some(view) = machine.host.session(*session) else {
                if let Some((_, to)) = requests.last() {
                    context.refuse(*to, head, &machine.no_session_refusal(*session));
                }
                return false;
            };
            let confirmed = requests.partition_point(|(since, _)| *since <= view.refreshed);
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
            renewals.wait(session, LogTime::new(request), to);
        }
        let kept = renewals.waiting[&session].iter().map(|(_, to)| to.request);
        assert_eq!(kept.collect::<Vec<_>>(), [1, 2, 3, 9]);
    }
}
