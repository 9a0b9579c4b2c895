//! The history in the node's log: what has happened, and is no problem that `health` would still show.
//!
//! ```text
//!   groups     leaders, members, versions ──> summed up ──┐
//!   commands   of operators, with their outcomes ─────────┼──> lines: at most so many ──> news
//!   others     the bootstrap, nodes, slow writes ─────────┘
//! ```
//!
//! Nothing depends on the journal, and it holds no keys, values or options of machines.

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
    has_commands_to_record, has_many_commands, note_command, note_handled, note_proposed,
    note_request_id,
};
pub(crate) use groups::GroupJournal;

/// What a shard has to tell, and has told lately.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    lines: LineLimiter,
    summaries: Summaries,
    leaderless: LeaderlessGroups,
    commands: CommandJournal,
}

/// Is it worth waiting for more to say in the same line?
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FlushMode {
    Periodic,
    /// The shard ends after this turn.
    Final,
}

/// Periodic: writes the lines that are due.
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
        .end_window(context.now_ns, mode, &mut context.notices);
}

impl<S: Environment> ShardContext<S> {
    /// Writes a line, unless there were too many of its code.
    pub(crate) fn record(&mut self, code: Code, text: &str) {
        self.journal
            .lines
            .write(code, None, text, &mut self.notices);
    }
}

/// What has changed between two lists of nodes. One that came and went unseen is old history.
pub(crate) fn node_changes(before: &[NodeRow], after: &[NodeRow]) -> Vec<String> {
    let describe = |row: &NodeRow| {
        let end = row.end.map(|end| format!(": {end}")).unwrap_or_default();
        let (node, address, incarnation) = (row.node, &row.address, row.incarnation);
        format!(
            "node {node} ({address}, incarnation {incarnation}) is {}{end}",
            row.state
        )
    };
    let is_new = |row: &&NodeRow| match before.iter().find(|it| it.incarnation == row.incarnation) {
        Some(known) => (&known.address, known.state) != (&row.address, row.state),
        None => !row.is_gone(),
    };
    after.iter().filter(is_new).map(describe).collect()
}
