//! The commands of operators: who asked for what, and what came of it.
//!
//! Every request passes here before its subject gets it, and its answer is copied as it leaves the shard. So a subject
//! does nothing for this, and cannot forget it.

use crate::codes::Code;
use crate::limits::{
    JOURNAL_COMMANDS_MAX, JOURNAL_LINES_MAX, JOURNAL_OUTCOME_TIMEOUT_NS, JOURNAL_WINDOW_NS,
};
use crate::shard::parts::links::taps::TappedRequest;
use crate::shard::parts::{Clock, Environment, Requester};
use crate::shard::replica::ShardContext;
use crate::shard::replica::journal::FlushMode;
use crate::shard::replica::journal::wording::{Wording, wording_of};
use margay_wire::admin::OperatorRequest;
use margay_wire::admin::audit::AuditRecord;
use margay_wire::refusal::Refusal;

/// A command that has no line yet.
#[derive(Debug)]
struct PendingCommand {
    request: TappedRequest,
    from: String,
    principal: Option<String>,
    date_ms: Option<u64>,
    wording: Wording,
    since_ns: u64,
    /// Whether it was accepted from a principal with roles. A later refusal may then be that of another request.
    is_under_way: bool,
}

impl PendingCommand {
    fn is_repeated_by(&self, other: &Self) -> bool {
        self.principal == other.principal && self.wording.to_string() == other.wording.to_string()
    }
}

const UNANSWERED: &str = "no answer yet; it may still take effect";

/// The commands that wait for their outcomes, the oldest first.
#[derive(Debug, Default)]
pub(super) struct CommandJournal {
    waiting: Vec<PendingCommand>,
    /// Those that are in the log, but were refused as not ready. Their repetitions have the outcomes, if they come.
    proposed: Vec<PendingCommand>,
    /// The last line, without the port, and its time. A verb that waits repeats its request, on new connections.
    last: Option<(String, u64)>,
}

/// An operator's request has reached the shard that it is for.
pub(crate) fn note_command<S: Environment>(
    context: &mut ShardContext<S>,
    records: &mut Vec<AuditRecord>,
    to: Requester,
    request: &OperatorRequest,
) {
    let Some(wording) = wording_of(request, &context.nodes) else {
        return;
    };
    record_commands(context, records, FlushMode::Periodic);
    let waiting = &mut context.journal.commands.waiting;
    if waiting.len() >= JOURNAL_COMMANDS_MAX {
        let oldest = waiting.remove(0);
        record_command(context, records, &oldest);
    }
    let request = (to.connection, to.request);
    let from = context
        .origins
        .of(to.connection)
        .unwrap_or("an unknown address");
    context.outbox.taps.add(request);
    context.journal.commands.waiting.push(PendingCommand {
        request,
        from: from.to_owned(),
        principal: context
            .origins
            .principal(to.connection)
            .map(|it| it.name.clone()),
        date_ms: context.clock.date_ms(),
        wording,
        since_ns: context.now_ns,
        is_under_way: false,
    });
}

/// The command that came last has been handled. Nothing of it is left to wait for if it has its answer.
pub(crate) fn note_handled<S: Environment>(context: &mut ShardContext<S>, to: Requester) {
    let request = (to.connection, to.request);
    let is_limited = context
        .origins
        .get(to.connection)
        .and_then(|it| it.limited())
        .is_some();
    let last = context.journal.commands.waiting.last_mut();
    if let Some(last) = last.filter(|it| is_limited && it.request == request) {
        last.is_under_way = !context.outbox.taps.is_answered(request);
    }
}

/// The command that came last is in the log, although its operator is told to ask again.
pub(crate) fn note_proposed<S: Environment>(context: &mut ShardContext<S>) {
    let commands = &mut context.journal.commands;
    if let Some(command) = commands.waiting.pop() {
        context.outbox.taps.remove(command.request);
        commands.proposed.retain(|it| !it.is_repeated_by(&command));
        commands.proposed.push(command);
        // It changes something, so its line repeats no earlier one.
        commands.last = None;
    }
}

/// A request comes with the number of a command that waits. Its answer must not pass for that of the command.
pub(crate) fn note_request_id<S: Environment>(
    context: &mut ShardContext<S>,
    records: &mut Vec<AuditRecord>,
    request: TappedRequest,
) {
    let waiting = &mut context.journal.commands.waiting;
    if let Some(at) = waiting.iter().position(|it| it.request == request) {
        let command = waiting.remove(at);
        record_command(context, records, &command);
    }
}

/// Is there a command with its answer, and without its record?
pub(crate) fn has_commands_to_record<S: Environment>(context: &ShardContext<S>) -> bool {
    let mut waiting = context.journal.commands.waiting.iter();
    waiting.any(|it| it.date_ms.is_some() && context.outbox.taps.is_answered(it.request))
}

/// Have commands taken half of the lines that the journal has for them at present?
pub(crate) fn has_many_commands<S: Environment>(context: &ShardContext<S>) -> bool {
    let journal = &context.journal;
    let written = journal.lines.written(Code::OperatorCommand);
    written + journal.commands.waiting.len() >= JOURNAL_LINES_MAX as usize / 2
}

/// Writes down the commands that are answered, or have waited long enough.
pub(super) fn record_commands<S: Environment>(
    context: &mut ShardContext<S>,
    records: &mut Vec<AuditRecord>,
    mode: FlushMode,
) {
    let (taps, now_ns) = (&context.outbox.taps, context.now_ns);
    let is_late = |it: &mut PendingCommand| {
        now_ns - it.since_ns >= JOURNAL_OUTCOME_TIMEOUT_NS || mode == FlushMode::Final
    };
    let is_over = |it: &mut PendingCommand| taps.is_answered(it.request) || is_late(it);
    let waiting = &mut context.journal.commands.waiting;
    let over: Vec<PendingCommand> = waiting.extract_if(.., is_over).collect();
    // A command that a later one has followed into the log must be told before it.
    let proposed = &mut context.journal.commands.proposed;
    let followed = Vec::from_iter(proposed.drain(..proposed.len().saturating_sub(1)));
    for command in &followed {
        write_line(context, records, command, UNANSWERED.to_owned());
    }
    for command in &over {
        record_command(context, records, command);
    }
    if let Some(command) = context.journal.commands.proposed.pop_if(is_late) {
        write_line(context, records, &command, UNANSWERED.to_owned());
    }
}

fn record_command<S: Environment>(
    context: &mut ShardContext<S>,
    records: &mut Vec<AuditRecord>,
    command: &PendingCommand,
) {
    let outcome = match context.outbox.taps.remove(command.request) {
        Some(Ok(output)) => command.wording.outcome(&output),
        // The operator asks again, here or elsewhere.
        Some(Err(
            Refusal::NotLeader { .. }
            | Refusal::NotReady { .. }
            | Refusal::UnknownGroup
            | Refusal::NotFormed,
        )) if !command.is_under_way => return,
        Some(Err(Refusal::LeadershipLost { .. })) => {
            "the leader changed; it may still take effect".to_owned()
        }
        Some(Err(refusal)) => format!("refused: {refusal}"),
        None => UNANSWERED.to_owned(),
    };
    context
        .journal
        .commands
        .proposed
        .retain(|it| !it.is_repeated_by(command));
    write_line(context, records, command, outcome);
}

fn write_line<S: Environment>(
    context: &mut ShardContext<S>,
    records: &mut Vec<AuditRecord>,
    command: &PendingCommand,
    outcome: String,
) {
    let (from, wording) = (&command.from, &command.wording);
    let host = from.rsplit_once(':').map_or("", |(host, _)| host);
    let who = command.principal.as_deref().unwrap_or("operator");
    let summary = format!("{who} {host} {wording} {outcome}");
    let (journal, now_ns) = (&mut context.journal, context.now_ns);
    let last = journal.commands.last.as_ref();
    if last.is_some_and(|(last, at_ns)| *last == summary && now_ns < at_ns + JOURNAL_WINDOW_NS) {
        return journal.lines.leave_out(Code::OperatorCommand);
    }
    journal.commands.last = Some((summary, now_ns));
    context.record(
        Code::OperatorCommand,
        &format!("{who} at {from}: {wording}: {outcome}"),
    );
    if let Some(date_ms) = command.date_ms {
        let mut record = AuditRecord::default();
        (record.time_ms, record.principal) = (date_ms, command.principal.clone());
        (record.address, record.action) = (from.clone(), wording.to_string());
        record.outcome = outcome;
        records.push(record);
    }
}
