//! The commands of operators: who asked for what, and what came of it.
//!
//! Every request passes here before its subject gets it, and its answer is copied as it leaves the shard. So a subject
//! does nothing for this, and cannot forget it.

use crate::codes::Code;
use crate::limits::{JOURNAL_COMMANDS_MAX, JOURNAL_PATIENCE_NS, JOURNAL_WINDOW_NS};
use crate::shard::journal::Moment;
use crate::shard::journal::wording::{Wording, wording_of};
use crate::shard::links::seams::Seams;
use crate::shard::links::taps::Tapped;
use crate::shard::requests::requester::Requester;
use crate::shard::shard::Shard;
use margay_wire::admin::OperatorRequest;
use margay_wire::refusal::Refusal;

/// A command that has no line yet.
#[derive(Debug)]
struct Waiting {
    request: Tapped,
    from: String,
    wording: Wording,
    since_ns: u64,
}

/// The commands that wait for their outcomes, the oldest first.
#[derive(Debug, Default)]
pub(super) struct Commands {
    waiting: Vec<Waiting>,
    /// The last line, without the port, and its time. A verb that waits repeats its request, on new connections.
    last: Option<(String, u64)>,
}

impl<S: Seams> Shard<S> {
    /// An operator's request has reached the shard that it is for.
    pub(crate) fn note_command(&mut self, to: Requester, request: &OperatorRequest) {
        let Some(wording) = wording_of(request, &self.context.nodes) else {
            return;
        };
        self.tell_commands(Moment::Running);
        let waiting = &mut self.context.journal.commands.waiting;
        if waiting.len() >= JOURNAL_COMMANDS_MAX {
            let oldest = waiting.remove(0);
            self.tell_command(&oldest);
        }
        let (context, request) = (&mut self.context, (to.connection, to.request));
        let from = context
            .origins
            .of(to.connection)
            .unwrap_or("an unknown address");
        context.outbox.taps.add(request);
        context.journal.commands.waiting.push(Waiting {
            request,
            from: from.to_owned(),
            wording,
            since_ns: context.now_ns,
        });
    }

    /// Writes down the commands that are answered, or have waited long enough.
    pub(super) fn tell_commands(&mut self, moment: Moment) {
        let (taps, now_ns) = (&self.context.outbox.taps, self.context.now_ns);
        let is_over = |it: &mut Waiting| {
            taps.is_answered(it.request)
                || now_ns - it.since_ns >= JOURNAL_PATIENCE_NS
                || moment == Moment::Last
        };
        let waiting = &mut self.context.journal.commands.waiting;
        let over: Vec<Waiting> = waiting.extract_if(.., is_over).collect();
        for command in &over {
            self.tell_command(command);
        }
    }

    fn tell_command(&mut self, command: &Waiting) {
        let outcome = match self.context.outbox.taps.remove(command.request) {
            Some(Ok(output)) => command.wording.outcome(&output),
            // The operator asks again, here or elsewhere.
            Some(Err(
                Refusal::NotLeader { .. }
                | Refusal::NotReady { .. }
                | Refusal::UnknownGroup
                | Refusal::NotFormed,
            )) => return,
            Some(Err(Refusal::LeadershipLost { .. })) => {
                "the leader changed; it may still take effect".to_owned()
            }
            Some(Err(refusal)) => format!("refused: {refusal}"),
            None => "no answer yet; it may still take effect".to_owned(),
        };
        let (from, wording) = (&command.from, &command.wording);
        let host = from.rsplit_once(':').map_or("", |(host, _)| host);
        let gist = format!("{host} {wording} {outcome}");
        let (journal, now_ns) = (&mut self.context.journal, self.context.now_ns);
        let last = journal.commands.last.as_ref();
        if last.is_some_and(|(last, at_ns)| *last == gist && now_ns < at_ns + JOURNAL_WINDOW_NS) {
            return journal.lines.leave_out(Code::OperatorCommand);
        }
        journal.commands.last = Some((gist, now_ns));
        self.record(
            Code::OperatorCommand,
            &format!("operator at {from}: {wording}: {outcome}"),
        );
    }
}
