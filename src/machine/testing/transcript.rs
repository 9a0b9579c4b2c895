//! Records the steps of a run with their results, and prints them as a script with comments.

use crate::interface::operations::Operations;
use crate::testing::host::{CallResult, Host};
use crate::testing::script::{Client, Script, Step};
use crate::testing::values::Values;
use crate::types::shape::Role;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use margay_types::{Index, SessionId};

/// The column at which the comment of a line begins, unless the step is longer.
const COMMENT_COLUMN: usize = 24;

/// A command with its output, or an event, is cut off after this many characters of a comment.
const COMMENT_PART_CHARS_MAX: usize = 300;

/// Separates a command from its output in a comment.
const ARROW: &str = " -> ";

/// A step that was taken, and what it has done. The results are missing if the step has failed before it had them.
pub(super) struct Record<M> {
    pub(super) step: Step<M>,
    /// The index of the last entry before the step.
    index_before: Index,
    /// The index of the step's own entry, if it has applied one.
    pub(super) index: Option<Index>,
    result: Option<CallResult>,
    due_timer_count: usize,
    events: Vec<(SessionId, Vec<u8>)>,
}

/// The records of one run, up to its end or its failure.
pub(super) struct Transcript<M> {
    version: u32,
    records: Vec<Record<M>>,
    /// Whether the run has taken all its steps, and has begun to close the sessions.
    is_ending: bool,
}

impl<M> Record<M> {
    pub(super) const fn new(step: Step<M>, index_before: Index) -> Self {
        Self {
            step,
            index_before,
            index: None,
            result: None,
            due_timer_count: 0,
            events: Vec::new(),
        }
    }
}

impl<M: Operations> Transcript<M> {
    pub(super) const fn new(version: u32) -> Self {
        Self {
            version,
            records: Vec::new(),
            is_ending: false,
        }
    }

    pub(super) fn records(&self) -> &[Record<M>] {
        &self.records
    }

    pub(super) fn script(&self) -> Script<M> {
        Script {
            version: self.version,
            steps: self.records.iter().map(|it| it.step.clone()).collect(),
        }
    }

    pub(super) fn push(&mut self, record: Record<M>) {
        self.records.push(record);
    }

    /// Forgets the last record.
    pub(super) fn pop(&mut self) {
        self.records.pop();
    }

    /// Notes that the following entries belong to no step. Every run ends in the same way, so a script omits them.
    pub(super) const fn begin_ending(&mut self) {
        self.is_ending = true;
    }

    /// Returns whether a query has failed while the run was ending. A script cannot place a query there.
    pub(super) fn has_query_in_ending(&self) -> bool {
        let last = self.records.last().map(|it| &it.step);
        self.is_ending && matches!(last, Some(Step::Query(..)))
    }

    /// Records the result of the current step's command.
    pub(super) fn on_result(&mut self, result: CallResult) {
        self.records.last_mut().expect("a command is a step").result = Some(result);
    }

    /// Records the entry that the current step has applied on `host`.
    pub(super) fn on_entry(&mut self, host: &Host<M>, due_timer_count: usize) {
        if let Some(record) = self.records.last_mut().filter(|_| !self.is_ending) {
            (record.index, record.due_timer_count) = (Some(host.index()), due_timer_count);
            record.events.clone_from(&host.last_events);
        }
    }

    /// Returns the number of the first step that differs from the `other` run's, counted from 1, if all earlier steps
    /// have had the same results. The machine has then behaved alike, so the difference is the workload's.
    pub(super) fn first_other_draw(&self, other: &Self) -> Option<usize> {
        for ((own, other), number) in self.records.iter().zip(&other.records).zip(1..) {
            if matches!(own.step, Step::Query(..)) || matches!(other.step, Step::Query(..)) {
                return None;
            }
            if own.step.line(|it| it.0.to_string()) != other.step.line(|it| it.0.to_string()) {
                return Some(number);
            }
            if (&own.result, &own.events) != (&other.result, &other.events) {
                return None;
            }
        }
        None
    }

    /// Returns the lines of the script, each with a comment that says what the step has done.
    pub(super) fn lines(&self, values: Values<'_>) -> Vec<String> {
        let mut lines = Vec::new();
        if self.version != M::VERSION {
            lines.push(format!("version {}", self.version));
        }
        for record in &self.records {
            let (step, comment) = (
                record.step.line(|it| self.name(it)),
                self.comment(record, values),
            );
            lines.push(match comment.is_empty() {
                true => step,
                false => format!("{step:<COMMENT_COLUMN$} // {comment}"),
            });
        }
        if self.is_ending {
            let note = "// It fails afterwards, when all sessions are closed and the remaining timers fire.";
            lines.push(note.to_string());
        }
        lines
    }

    fn comment(&self, record: &Record<M>, values: Values<'_>) -> String {
        let mut parts = Vec::new();
        match record.due_timer_count {
            0 => {}
            1 => parts.push("a timer fires".to_string()),
            count => parts.push(format!("{count} timers fire")),
        }
        match &record.step {
            Step::Open(_) => parts.push(format!("session {}", record.index_before.next().number())),
            Step::Command(_, drawn, _) | Step::Repeat(drawn) => {
                let id = drawn.operation.number();
                let result = match &record.result {
                    Some(Ok(output)) => format!("{ARROW}{}", values.text(Role::Output(id), output)),
                    Some(Err(code)) => format!("{ARROW}no output: {code:?}"),
                    None => String::new(),
                };
                parts.push(values.text(Role::Command(id), &drawn.bytes) + &result);
            }
            Step::Query(_, drawn) => {
                parts.push(values.text(Role::Query(drawn.operation.number()), &drawn.bytes))
            }
            Step::Alter(options) => parts.push(values.text(Role::Options, options)),
            Step::Upgrade => parts.push(format!("to version {}", M::VERSION)),
            Step::Close(_)
            | Step::Expire(_)
            | Step::ProposeExpiry(_)
            | Step::Advance(_)
            | Step::Pass(_)
            | Step::Restart
            | Step::Recover => {}
        }
        for (session, bytes) in &record.events {
            let opened = self.opened().position(|(_, it)| it == *session);
            let receiver = opened.map_or(session.to_string(), name_at);
            parts.push(format!(
                "{receiver} gets {}",
                values.text(Role::Event, bytes)
            ));
        }
        let shortened = |part: String| match part.char_indices().nth(COMMENT_PART_CHARS_MAX) {
            Some((end, _)) => format!("{}...", &part[..end]),
            None => part,
        };
        Vec::from_iter(parts.into_iter().map(shortened)).join("; ")
    }

    /// Returns the clients with their sessions, in the order in which they were opened.
    fn opened(&self) -> impl Iterator<Item = (Client, SessionId)> {
        self.records.iter().filter_map(|it| {
            let Step::Open(client) = it.step else {
                return None;
            };
            Some((client, SessionId::new(it.index_before.next().number())))
        })
    }

    fn name(&self, client: Client) -> String {
        name_at(
            self.opened()
                .position(|(it, _)| it == client)
                .expect("a run ignores unknown clients"),
        )
    }
}

/// Returns the name of the client that was opened at this position: `a` to `z`, and then `s27` and so on.
fn name_at(position: usize) -> String {
    ('a'..='z')
        .nth(position)
        .map_or_else(|| format!("s{}", position + 1), String::from)
}

/// Compares the commands in the comments of two prints of one script. Returns the first command that differs, as `old`
/// and `new` show it. A comment that shows neither the name of its command nor an output is the author's own, and is
/// ignored.
pub(super) fn changed_command<'a>(old: &'a str, new: &'a str) -> Option<(&'a str, &'a str)> {
    /// Returns the command that each comment shows, and whether an output follows it.
    fn commands(script: &str) -> impl Iterator<Item = (&str, bool)> {
        let lines = script
            .lines()
            .filter(|it| it.trim_start().starts_with("command "));
        lines.map(|line| {
            let comment = line.split_once("// ").map_or("", |(_, comment)| comment);
            let is_timer_note = |(note, _): &(&str, &str)| {
                note.ends_with("timer fires") || note.ends_with("timers fire")
            };
            let command = comment
                .split_once("; ")
                .filter(is_timer_note)
                .map_or(comment, |(_, rest)| rest);
            let [arrow, dots, semicolon] = [ARROW, "...", "; "].map(|it| command.find(it));
            // A long comment may have been cut in the middle of the arrow.
            let cut = command
                .char_indices()
                .nth(COMMENT_PART_CHARS_MAX - ARROW.len());
            let end = [arrow, dots, semicolon, cut.map(|it| it.0)]
                .into_iter()
                .flatten()
                .min();
            (
                command[..end.unwrap_or(command.len())].trim_end(),
                end.is_some() && end == arrow,
            )
        })
    }
    let name = |command: &'a str| command.split([' ', '(']).next();
    let changed = commands(old)
        .zip(commands(new))
        .find(|((old, has_output), (new, _))| {
            !old.is_empty() && old != new && (*has_output || name(old) == name(new))
        });
    changed.map(|((old, _), (new, _))| (old, new))
}
