//! `margay change`: lists the membership changes that are in progress, or cancels one.
//!
//! A change adds, removes or moves replicas of one or more Raft groups. It is identified by its `Cause`, such as a
//! rebalancing, which also serves as its name.

use crate::cluster::changes::{self, ChangeOptions, ReportMove};
use crate::cluster::with_fallback_nodes;
use crate::terminal::{Console, Globals, Outcome, counted, rough_size, table};
use clap::{Args, Subcommand};
use margay_engine::codes::Exit;
use margay_wire::admin::{self, Cause, ChangeRequest, Intent, Order};
use serde::Serialize;

/// List the moves of replicas that are under way, or cancel one
#[derive(Args, Debug)]
pub(crate) struct Change {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// List the changes that are under way, and why one cannot go on
    List,
    Cancel(Cancel),
}

/// Cancel a change: the groups that have not finished it keep their members
#[derive(Args, Debug)]
struct Cancel {
    /// Name of the change, from `margay change list`
    #[arg(value_name = "CHANGE")]
    cause: Cause,

    #[command(flatten)]
    change_options: ChangeOptions,
}

/// The JSON output of `margay change list`.
#[derive(Serialize)]
struct ListReport {
    changes: Vec<Row>,
}

/// One membership change that is in progress.
#[derive(Serialize)]
struct Row {
    change: String,
    groups_left: u32,
    groups_stuck: u32,
    /// An estimate of the bytes that the new replicas have received so far. Replicas that have already caught up are
    /// not counted.
    done_bytes: u64,
    /// An estimate of the bytes that the new replicas still need in order to catch up.
    left_bytes: u64,
    /// Why some groups cannot continue with the change; null if all can.
    stuck: Option<String>,
}

/// The JSON output of `margay change cancel`.
#[derive(Serialize)]
struct CancelReport {
    change: String,
    /// The outcome. It is `cancelled` on success, `planned` for a dry run, and `absent` if no such change was in
    /// progress.
    state: &'static str,
    moves: Vec<ReportMove>,
}

impl Change {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        if let Verb::Cancel(cancel) = &self.verb {
            return cancel.execute(console, globals);
        }
        let changes = changes::list(globals)?.iter().map(row).collect();
        console.result(&ListReport { changes }, text);
        Ok(Exit::Done)
    }
}

impl Cancel {
    /// Cancels the change. The groups that have not finished it then return to their previous members. That return is
    /// itself a change, with the cause `Refill`, and the command waits for it unless `--no-wait` is given.
    fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let (cause, globals) = (&self.cause, &with_fallback_nodes(globals)?);
        let send = |intent| {
            let request = ChangeRequest::new(Order::Cancel(cause.clone()), intent);
            changes::ask(globals, &request)?
                .map_err(|refusal| changes::change_failure(&refusal, None))
        };
        let is_listed = changes::list(globals)?.iter().any(|it| it.cause == *cause);
        let moves = send(Intent::Plan)?;
        let groups = counted(moves.len(), "group");
        let (state, text) = if !is_listed {
            ("absent", format!("no change {cause} is under way"))
        } else if self.change_options.dry_run {
            (
                "planned",
                format!("{groups} would return; nothing was changed"),
            )
        } else {
            send(Intent::Begin)?;
            if !self.change_options.no_wait {
                changes::wait(console, globals, &[Cause::Refill])?;
            }
            (
                "cancelled",
                format!("{cause} is cancelled; {groups} had not finished it"),
            )
        };
        let report = CancelReport {
            change: cause.to_string(),
            state,
            moves: moves.iter().map(ReportMove::from).collect(),
        };
        console.result(&report, |_| match moves.as_slice() {
            [] => text,
            moves => format!("{}\n{text}", changes::moves_text(moves)),
        });
        Ok(Exit::Done)
    }
}

fn row(change: &admin::Change) -> Row {
    Row {
        change: change.cause.to_string(),
        groups_left: change.left_count,
        groups_stuck: change.stuck_count,
        done_bytes: change.done_bytes,
        left_bytes: change.left_bytes,
        stuck: change.stuck_text(),
    }
}

/// Formats the list of changes as a table.
fn text(report: &ListReport) -> String {
    if report.changes.is_empty() {
        return "no change is under way".to_owned();
    }
    let cells = |row: &Row| {
        let copying = match row.done_bytes + row.left_bytes {
            0 => "-".to_owned(),
            bytes => format!("{} of {}", rough_size(row.done_bytes), rough_size(bytes)),
        };
        let stuck = row.stuck.clone().unwrap_or_else(|| "-".to_owned());
        vec![
            row.change.clone(),
            row.groups_left.to_string(),
            copying,
            stuck,
        ]
    };
    let header = ["CHANGE", "GROUPS LEFT", "COPYING", "STUCK"];
    table(&header, report.changes.iter().map(cells))
}
