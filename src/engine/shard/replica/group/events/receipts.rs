//! Handles *receipts* on the leader. With a receipt, a client acknowledges the events that its session has received.
//!
//! A receipt has two effects:
//!
//! * It may release responses. The response to a `Linearizable` command is held back until the command's *receivers*
//!   have acknowledged its events, or until a timeout. The receivers are the sessions to which the command published
//!   events.
//! * It lets the replicas drop events. A replica keeps a session's events, up to a limit, until it learns from the log
//!   that they were received. So the leader logs receipts together with keep-alives, in its next *refresh entry*.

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
    /// Handles a client's report that `session` has received all events up to the number `received`. Does nothing on a
    /// follower.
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
            leader.record_receipt(context, session, received);
            self.machine.are_deadlines_dirty = true;
            self.schedule_housekeeping(context);
        }
    }
}

impl Leader<'_> {
    /// Saves a receipt for the next refresh entry. If the receipt is urgent because many events are pending, tries to
    /// append that entry at once.
    fn record_receipt<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        session: SessionId,
        received: u64,
    ) {
        let now = self.state.clock.now(context.observed_time);
        let is_urgent =
            self.state
                .keep_alives
                .on_received(&self.machine.host, session, received, now);
        // Append an early refresh entry only if the previous refresh entry is applied. Receipts that arrive meanwhile
        // go into the next entry.
        let is_refresh_applied = self.state.last_refresh <= self.machine.host.applied_index();
        if is_urgent && is_refresh_applied && self.machine.state.is_running() {
            self.try_refresh(context, now);
        }
    }

    /// Answers an applied command once its receivers have acknowledged its events or have timed out. That may be at
    /// once.
    pub(crate) fn answer_when_received<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        requester: Requester,
        command: (SessionId, SequenceNumber),
    ) {
        self.wait_or_answer(
            context,
            ReceiptWait {
                requester,
                command,
                receivers_done: 0,
                has_missed_events: false,
            },
        );
    }

    /// Ends the waits for events of `session` up to the event `number`. Each affected command is answered, or waits for
    /// its next receiver.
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

    /// Ends the waits that have timed out. Each affected command is answered, or waits for its next receiver.
    pub(crate) fn end_expired_waits<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        for wait in self
            .listeners
            .take_expired_waits(self.state.clock.now(context.observed_time))
        {
            self.wait_or_answer(context, wait);
        }
    }

    /// Refuses all commands that wait for receipts, because this replica stops serving. The clients retry these
    /// commands, which then wait at the next leader.
    pub(crate) fn refuse_receipt_waits<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let refusal = Refusal::LeadershipLost {
            leader: self.routing().leader_node(),
            term: self.replica.term(),
        };
        for wait in self.listeners.take_expired_waits(LogTime::new(u64::MAX)) {
            context.refuse(wait.requester, self.head(), &refusal);
        }
    }

    /// Makes the command wait for the next receiver that has neither acknowledged its events nor timed out. Answers the
    /// command if there is no such receiver.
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
        let now = self.state.clock.now(context.observed_time);
        for &(receiver, number) in &awaited.receivers[wait.receivers_done..] {
            // `listed_session` also finds a session that an operator has revoked. Wait for such a session too: its
            // client may not know of the revocation yet, and may still act on the events that it has seen.
            let view = self.machine.host.listed_session(receiver).map(|it| it.view);
            let received = self.listeners.received_by(receiver);
            if let Some(view) = view.filter(|view| received.max(view.events_received) < number) {
                let deadline = awaited
                    .time
                    .plus_ns(view.timeout_ns.min(self.machine.host.event_wait_ns_max()));
                if now < deadline {
                    return self.wait_for(context, (receiver, number), wait, deadline);
                }
                wait.has_missed_events = true;
            }
            wait.has_missed_events |= index <= self.listeners.lost_index_of(receiver);
            wait.receivers_done += 1;
        }
        self.answer_from_cache(context, wait);
    }

    /// Makes the command wait for a receipt for `event`, which is a receiver and an event number. The wait times out at
    /// `deadline`.
    fn wait_for<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        event: (SessionId, u64),
        wait: ReceiptWait,
        deadline: LogTime,
    ) {
        if self.listeners.waiting_count() >= WAITERS_MAX {
            // Too many commands are waiting. This command has been applied, so use `NotReady`, which does not imply
            // that it was rejected.
            return self.refuse_not_ready(context, wait.requester);
        }
        self.listeners.add_wait(event, wait, deadline);
        context.housekeeping.add_periodic(self.id());
    }

    /// Answers the command with the output that its session has cached. The response also tells the client if a
    /// receiver may have missed the command's events.
    fn answer_from_cache<S: Environment>(&self, context: &mut ShardContext<S>, wait: ReceiptWait) {
        let (to, (session, sequence)) = (wait.requester, wait.command);
        let Outcome::Decided {
            index,
            event_counter,
            code,
            output,
        } = self.machine.host.outcome(session, sequence)
        else {
            // The output is no longer cached, for example because the session has ended. Even then, refuse with
            // `OutputGone`. A refusal that reports the end of the session would imply that the command was not applied.
            return context.refuse(to, self.head(), &Refusal::OutputGone);
        };
        let head = ResponseHead {
            term: self.replica.term(),
            index,
            events: event_counter,
        };
        match refusal_of(code, output) {
            Some(refusal) => context.refuse(to, head, &refusal),
            None if wait.has_missed_events => {
                let write = |out: &mut Vec<u8>| write_unreceived(out, to.request, head, output);
                context
                    .responses
                    .send(to.connection, &mut context.outbox, write);
            }
            None => context.answer(to, head, output),
        }
    }
}
