//! What a leader does when sessions have received events: it answers the commands of level `Linearizable` that waited
//! for that, and lets the log know.

use crate::limits::WAITERS_MAX;
use crate::shard::parts::{Environment, Requester};
use crate::shard::replica::group::answers::refusal_of;
use crate::shard::replica::group::events::listeners::ReceiptWait;
use crate::shard::replica::{Group, Leader, ShardContext};
use margay_machine::Outcome;
use margay_types::{LogTime, SequenceNumber, SessionId};
use margay_wire::client::{ResponseHead, write_unreceived};
use margay_wire::refusal::Refusal;

impl Group {
    /// A session has received its events up to this one.
    pub(super) fn on_received<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        session: SessionId,
        received: u64,
    ) {
        let Some(mut leader) = self.as_leader() else {
            return;
        };
        leader.end_waits_for(context, session, received);
        if received > 0 {
            leader.note_receipt(context, session, received);
            self.machine.are_sessions_dirty = true;
            self.schedule_housekeeping(context);
        }
    }
}

impl Leader<'_> {
    /// Keeps a receipt for the next refresh entry, which is written at once if the session is near its bound.
    fn note_receipt<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        session: SessionId,
        received: u64,
    ) {
        let now = self.state.clock.now(context.observed);
        let is_urgent =
            self.state
                .keep_alives
                .on_received(&self.machine.host, session, received, now);
        // One such entry is under way at a time. What arrives meanwhile goes into the next one.
        let is_free = self.state.refresh <= self.machine.host.applied_index();
        if is_urgent && is_free && self.machine.state.is_running() {
            self.try_refresh(context, now);
        }
    }

    /// Answers a command that is applied: at once, or when the events that it waits for are received.
    pub(crate) fn answer_when_received<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        command: (SessionId, SequenceNumber),
    ) {
        self.wait_or_answer(
            context,
            ReceiptWait {
                to,
                command,
                passed: 0,
                is_unreceived: false,
            },
        );
    }

    /// No command waits any more for the events of a session up to this one.
    pub(crate) fn end_waits_for<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        session: SessionId,
        number: u64,
    ) {
        for wait in self.listeners.take_waits_for(session, number) {
            self.wait_or_answer(context, wait);
        }
    }

    /// Commands give up the receivers for which they have waited long enough.
    pub(crate) fn end_late_waits<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        for wait in self
            .listeners
            .take_late_waits(self.state.clock.now(context.observed))
        {
            self.wait_or_answer(context, wait);
        }
    }

    /// This replica serves no more. The clients repeat their commands, which then wait at the next leader.
    pub(crate) fn refuse_waits<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let refusal = Refusal::LeadershipLost {
            leader: self.routing().leader_node(),
            term: self.replica.term(),
        };
        for wait in self.listeners.take_late_waits(LogTime::new(u64::MAX)) {
            context.refuse(wait.to, self.head(), &refusal);
        }
    }

    /// Waits for the next receiver that lacks its events. Answers if there is none.
    fn wait_or_answer<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        mut wait: ReceiptWait,
    ) {
        let (session, sequence) = wait.command;
        let Some(awaited) = self.machine.host.awaited(session, sequence) else {
            return self.answer_from_cache(context, wait);
        };
        let Outcome::Decided { index, .. } = self.machine.host.outcome(session, sequence) else {
            unreachable!("a command that waits has its output");
        };
        let now = self.state.clock.now(context.observed);
        for &(receiver, number) in &awaited.receivers[wait.passed..] {
            // The client of a revoked session may not know it yet, and go by what it has heard.
            let view = self.machine.host.listed_session(receiver).map(|it| it.view);
            let received = self.listeners.received_by(receiver);
            if let Some(view) = view.filter(|view| received.max(view.events_received) < number) {
                let until = awaited
                    .time
                    .plus_ns(view.timeout_ns.min(self.machine.host.event_wait_ns_max()));
                if now < until {
                    return self.wait_for(context, (receiver, number), wait, until);
                }
                wait.is_unreceived = true;
            }
            wait.is_unreceived |= index <= self.listeners.lost_by(receiver);
            wait.passed += 1;
        }
        self.answer_from_cache(context, wait);
    }

    fn wait_for<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        event: (SessionId, u64),
        wait: ReceiptWait,
        until: LogTime,
    ) {
        if self.listeners.waiting_count() >= WAITERS_MAX {
            // This refusal does not deny that the command was applied.
            return self.refuse_not_ready(context, wait.to);
        }
        self.listeners.wait(event, wait, until);
        context.housekeeping.add(self.id());
    }

    fn answer_from_cache<S: Environment>(&self, context: &mut ShardContext<S>, wait: ReceiptWait) {
        let (to, (session, sequence)) = (wait.to, wait.command);
        let Outcome::Decided {
            index,
            event_counter,
            code,
            output,
        } = self.machine.host.outcome(session, sequence)
        else {
            // The session has ended meanwhile. A refusal that says so would also say that nothing was applied.
            return context.refuse(to, self.head(), &Refusal::OutputGone);
        };
        let head = ResponseHead {
            term: self.replica.term(),
            index,
            events: event_counter,
        };
        match refusal_of(code, output) {
            Some(refusal) => context.refuse(to, head, &refusal),
            None if wait.is_unreceived => {
                let write = |out: &mut Vec<u8>| write_unreceived(out, to.request, head, output);
                context
                    .responses
                    .send(to.connection, &mut context.outbox, write);
            }
            None => context.answer(to, head, output),
        }
    }
}
