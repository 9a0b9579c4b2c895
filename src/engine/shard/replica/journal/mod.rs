//! Writes the shard's *journal*: the lines in the node's text log that record events, such as elections and operator
//! commands.
//!
//! The node's health report only shows problems while they last. The journal lets an operator reconstruct later what
//! has happened.
//!
//! Lines have three sources, and `line_limiter` rate-limits all of them:
//!
//! * `groups` reports changes of leaders, members and versions.
//! * `commands` reports operator commands and their outcomes, in the words that `wording` provides.
//! * Other modules call `ShardContext::record`, for example for a bootstrap or a slow write.
//!
//! Invariants:
//!
//! * Replication and state machines do not depend on the journal, so lines may be dropped.
//! * The journal contains no keys, values or options of state machines.

mod commands;
mod groups;
mod line_limiter;
mod wording;

use crate::codes::Code;
use crate::shard::parts::Environment;
use crate::shard::replica::{Groups, ShardContext};
use commands::CommandJournal;
use groups::{LeaderlessGroups, Summaries};
use line_limiter::LineLimiter;
use margay_wire::admin::NodeRow;
use margay_wire::admin::audit::AuditRecord;

pub(crate) use commands::{
    flush_on_id_reuse, has_commands_to_record, has_many_commands, note_command, note_handled,
    note_proposed,
};
pub(crate) use groups::GroupJournal;

/// The events that a shard has yet to write, and the counts of its recent lines.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    lines: LineLimiter,
    summaries: Summaries,
    leaderless: LeaderlessGroups,
    commands: CommandJournal,
}

/// Tells `write` whether to write only the lines that are due, or all pending lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FlushMode {
    /// Only the lines that are due are written.
    Periodic,
    /// The shard is about to stop, so all pending lines must be written.
    Final,
}

/// Writes the lines that are due, and adds the audit records of operator commands to `records`. Called periodically.
pub(crate) fn write<S: Environment>(
    groups: &Groups,
    context: &mut ShardContext<S>,
    records: &mut Vec<AuditRecord>,
    mode: FlushMode,
) {
    commands::record_commands(context, records, mode);
    groups::check_leaderless(groups, context);
    groups::write_summaries(context, mode);
    context
        .journal
        .lines
        .end_window_if_due(context.now_ns, mode, &mut context.notices);
}

impl<S: Environment> ShardContext<S> {
    /// Writes a line to the node's log, unless lines with this code have reached their rate limit.
    pub(crate) fn record(&mut self, code: Code, text: &str) {
        self.journal
            .lines
            .write(code, None, text, &mut self.notices);
    }
}

/// Describes the differences between two versions of the cluster's table of nodes, with one text for each node that is
/// new, or whose address or state has changed. Omits a node that is absent from `before` and has already left in
/// `after`.
pub(crate) fn describe_node_changes(before: &[NodeRow], after: &[NodeRow]) -> Vec<String> {
    let describe = |row: &NodeRow| {
        let end = row.end.map(|end| format!(": {end}")).unwrap_or_default();
        let (node, address, incarnation) = (row.node, &row.address, row.incarnation);
        format!(
            "node {node} ({address}, incarnation {incarnation}) is {}{end}",
            row.state
        )
    };
    let is_new_or_changed =
        |row: &&NodeRow| match before.iter().find(|it| it.incarnation == row.incarnation) {
            Some(known) => (&known.address, known.state) != (&row.address, row.state),
            None => !row.is_gone(),
        };
    after
        .iter()
        .filter(is_new_or_changed)
        .map(describe)
        .collect()
}
