//! Records the commands of operators: who requested what, and with which outcome. A command gets a line in the node's
//! text log, and an audit record.
//!
//! Commands are recorded here, so that no request handler can forget to do it. An operator's request passes through
//! this file before its handler gets it. This file then installs a *tap* on the shard's outbox, which keeps a copy of
//! the response to that request. The line is written once the response is known, or after a timeout.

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

/// A command whose line has not been written yet.
#[derive(Debug)]
struct PendingCommand {
    /// The connection and the request id, which identify the command's tap.
    request: TappedRequest,
    /// The client's network address.
    from: String,
    /// The client's authenticated identity, if it has one.
    principal: Option<String>,
    /// The wall-clock time of the request. Without it, the command gets no audit record.
    date_ms: Option<u64>,
    /// Describes the request and its outcome.
    wording: Wording,
    arrived_ns: u64,
    /// Whether to write a line even if the response only tells the client to retry. Such a response normally gets no
    /// line.
    ///
    /// Set if the client is subject to access control, and the handler did not respond at once. Such a client could
    /// otherwise hide its command, by sending another request with the same id and having that request refused.
    must_log_any_refusal: bool,
}

impl PendingCommand {
    /// Returns whether `other` has the same principal and description, and so counts as a retry of this command.
    fn is_repeated_by(&self, other: &Self) -> bool {
        self.principal == other.principal && self.wording.to_string() == other.wording.to_string()
    }
}

const UNANSWERED_TEXT: &str = "no answer yet; it may still take effect";

/// The commands whose outcomes are not recorded yet, oldest first.
#[derive(Debug, Default)]
pub(super) struct CommandJournal {
    /// The commands that have a tap for their response.
    waiting: Vec<PendingCommand>,
    /// The commands that were appended to the Raft log, but whose operators were told to retry (`NotReady`). The
    /// response to the retry provides the outcome.
    proposed: Vec<PendingCommand>,
    /// A summary of the last line that was written, and the time of that line. It is used to suppress duplicate lines.
    ///
    /// The summary omits the client's port, because the command-line tool may repeat a request on new connections while
    /// it waits for a result.
    last: Option<(String, u64)>,
}

/// Starts to track an operator's request, unless `wording_of` excludes it. Called before the request's handler runs.
pub(crate) fn note_command<S: Environment>(
    context: &mut ShardContext<S>,
    records: &mut Vec<AuditRecord>,
    requester: Requester,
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
    let request = (requester.connection, requester.request);
    let from = context
        .origins
        .address_of(requester.connection)
        .unwrap_or("an unknown address");
    context.outbox.taps.add(request);
    context.journal.commands.waiting.push(PendingCommand {
        request,
        from: from.to_owned(),
        principal: context
            .origins
            .principal(requester.connection)
            .map(|it| it.name.clone()),
        date_ms: context.clock.date_ms(),
        wording,
        arrived_ns: context.now_ns,
        must_log_any_refusal: false,
    });
}

/// Called after the handler of the request `requester` has returned. Sets `must_log_any_refusal` if the client is
/// subject to access control and has got no response yet.
pub(crate) fn note_handled<S: Environment>(context: &mut ShardContext<S>, requester: Requester) {
    let request = (requester.connection, requester.request);
    let is_access_checked = context
        .origins
        .get(requester.connection)
        .and_then(|it| it.principal_to_check())
        .is_some();
    let last = context.journal.commands.waiting.last_mut();
    if let Some(last) = last.filter(|it| is_access_checked && it.request == request) {
        last.must_log_any_refusal = !context.outbox.taps.is_answered(request);
    }
}

/// Moves the newest waiting command to `proposed`. Called when its handler has appended it to the Raft log, and tells
/// the operator to retry until the entry is applied.
pub(crate) fn note_proposed<S: Environment>(context: &mut ShardContext<S>) {
    let commands = &mut context.journal.commands;
    if let Some(command) = commands.waiting.pop() {
        context.outbox.taps.remove(command.request);
        commands.proposed.retain(|it| !it.is_repeated_by(&command));
        commands.proposed.push(command);
        // This command changes something, so its line must not be suppressed as a duplicate of the previous line.
        commands.last = None;
    }
}

/// If a waiting command has the same connection and request id as the newly arrived `request`, records that command
/// now. Otherwise the response to the new request would be mistaken for the command's outcome.
pub(crate) fn flush_on_id_reuse<S: Environment>(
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

/// Returns whether any command has been answered, but still lacks its audit record.
pub(crate) fn has_commands_to_record<S: Environment>(context: &ShardContext<S>) -> bool {
    let mut waiting = context.journal.commands.waiting.iter();
    waiting.any(|it| it.date_ms.is_some() && context.outbox.taps.is_answered(it.request))
}

/// Returns whether commands use at least half of the lines that the rate limit allows them in the current time window.
/// Waiting commands count as if their lines were already written.
pub(crate) fn has_many_commands<S: Environment>(context: &ShardContext<S>) -> bool {
    let journal = &context.journal;
    let written = journal.lines.written(Code::OperatorCommand);
    written + journal.commands.waiting.len() >= JOURNAL_LINES_MAX as usize / 2
}

/// Writes the lines of the commands that have been answered or have timed out. With `FlushMode::Final`, writes the
/// lines of all commands.
pub(super) fn record_commands<S: Environment>(
    context: &mut ShardContext<S>,
    records: &mut Vec<AuditRecord>,
    mode: FlushMode,
) {
    let (taps, now_ns) = (&context.outbox.taps, context.now_ns);
    let has_timed_out = |it: &mut PendingCommand| {
        now_ns - it.arrived_ns >= JOURNAL_OUTCOME_TIMEOUT_NS || mode == FlushMode::Final
    };
    let is_finished = |it: &mut PendingCommand| taps.is_answered(it.request) || has_timed_out(it);
    let waiting = &mut context.journal.commands.waiting;
    let finished: Vec<PendingCommand> = waiting.extract_if(.., is_finished).collect();
    // If several commands are in `proposed`, write all but the newest now, so that the lines have the same order as the
    // Raft log.
    let proposed = &mut context.journal.commands.proposed;
    let older = Vec::from_iter(proposed.drain(..proposed.len().saturating_sub(1)));
    for command in &older {
        write_line(context, records, command, UNANSWERED_TEXT.to_owned());
    }
    for command in &finished {
        record_command(context, records, command);
    }
    if let Some(command) = context.journal.commands.proposed.pop_if(has_timed_out) {
        write_line(context, records, &command, UNANSWERED_TEXT.to_owned());
    }
}

/// Removes the command's tap, and writes a line with the outcome. A response that only asks for a retry gets no line,
/// unless `must_log_any_refusal` is set.
fn record_command<S: Environment>(
    context: &mut ShardContext<S>,
    records: &mut Vec<AuditRecord>,
    command: &PendingCommand,
) {
    let outcome = match context.outbox.taps.remove(command.request) {
        Some(Ok(output)) => command.wording.outcome(&output),
        // The operator will retry, here or on another node, so this attempt gets no line.
        Some(Err(
            Refusal::NotLeader { .. }
            | Refusal::NotReady { .. }
            | Refusal::UnknownGroup
            | Refusal::NotFormed,
        )) if !command.must_log_any_refusal => return,
        Some(Err(Refusal::LeadershipLost { .. })) => {
            "the leader changed; it may still take effect".to_owned()
        }
        Some(Err(refusal)) => format!("refused: {refusal}"),
        None => UNANSWERED_TEXT.to_owned(),
    };
    context
        .journal
        .commands
        .proposed
        .retain(|it| !it.is_repeated_by(command));
    write_line(context, records, command, outcome);
}

/// Writes the command's line, subject to the rate limit. Also adds its audit record to `records`, if the wall-clock
/// time was known when the command arrived. Does neither if the line duplicates the last one within
/// `JOURNAL_WINDOW_NS`.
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
        return journal.lines.count_dropped(Code::OperatorCommand);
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
