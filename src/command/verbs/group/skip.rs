//! `margay group skip`: gets a group's state machine running again after the same callback has panicked on every node.
//!
//! A *callback* is one call into the state machine: for a command, a timer, or the start or end of a client session. It
//! is identified by a pair: the index of its log entry, and its number within that entry. To skip a callback, each
//! replica rebuilds its machine and leaves out that call.
//!
//! Without `--force`, the other replicas must first confirm that they have stopped too. A replica that did not panic
//! may have answered later commands, and the skip could undo those answers. A non-voting replica that does not respond
//! is exempt.

use super::kept::KeptReports;
use crate::cluster::{ClusterSnapshot, ask_leader, node_name, read_map, require_known_group};
use crate::terminal::{Console, Globals, Outcome, refused};
use clap::Args;
use margay_client::operator::PAUSE;
use margay_engine::codes::{Code, Exit, Failure};
use margay_types::{GroupId, Index};
use margay_wire::admin::{GroupSkip, Intent, Map, SkipState};
use serde::Serialize;

/// Pass over the command, timer or session change at which a machine panics
#[derive(Args, Debug)]
pub(super) struct Skip {
    /// Number of the group, from `margay health`
    #[arg(value_name = "GROUP")]
    group: u32,

    /// Skip only at this entry; do nothing if the machine is past it
    #[arg(long, value_name = "N")]
    index: Option<u64>,

    /// Which callback of that entry, if it has several
    #[arg(long, value_name = "N", requires = "index", default_value = "1")]
    callback: u64,

    /// Skip although a node is away; its later answers may be undone
    #[arg(long)]
    force: bool,

    /// Do it; without this, only show what would be skipped
    #[arg(short, long)]
    yes: bool,
}

/// The JSON output.
#[derive(Serialize)]
struct Report {
    group: u32,
    /// The index of the entry whose callback was skipped. Null if nothing was skipped.
    skipped: Option<u64>,
    /// The index of the entry at which the machine is stopped by a panic when this subcommand exits. After a skip, this
    /// is a later panic. Null if the machine is running.
    stopped_at: Option<u64>,
}

impl Skip {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let deadline = globals.deadline();
        let (map, group) = (read_map(globals)?, GroupId::new(self.group));
        require_known_group(group, &map)?;
        let ask = |callback, intent| {
            let request = GroupSkip {
                group,
                callback,
                intent,
            };
            ask_leader(globals, &map, group, &request, globals.deadline())
        };
        let poll_state =
            || self.add_rebuilding_nodes(ask((Index::ZERO, 0), Intent::Plan)?, globals);
        let mut state = poll_state()?;
        while self.must_wait(&state) && deadline.pause(PAUSE) {
            state = poll_state()?;
        }
        let skipped = self.callback_to_skip(&state, &map)?;
        let outcome_unknown = |reason: &str| {
            let failure = Failure::new(Code::OutcomeUnknown).with("reason", reason);
            failure.remedy("margay health --wait   waits for it")
        };
        let mut has_begun = false;
        while let Some(callback) = skipped.filter(|callback| !is_past(&state, *callback)) {
            if !deadline.pause(PAUSE) {
                return Err(outcome_unknown("the machine is not rebuilt yet"));
            }
            state = match ask(callback, Intent::Begin).map_err(Failure::from) {
                Err(failure) if has_begun => return Err(outcome_unknown(&failure.summary())),
                answer => answer?,
            };
            has_begun = true;
        }
        let stopped_at = if let SkipState::Panicked { callback, .. } = state {
            Some(callback.0.number())
        } else {
            None
        };
        let skipped = skipped.map(|(index, _)| index.number());
        console.result(
            &Report {
                group: self.group,
                skipped,
                stopped_at,
            },
            text,
        );
        Ok(stopped_at.map_or(Exit::Done, |_| Exit::ConditionFalse))
    }

    /// Adds the nodes that are still rebuilding their machine to `unsure` in `state`, the list of nodes that have not
    /// confirmed the panic. The leader mistakes a rebuilding machine for a stopped one, although it has not reached the
    /// panicking entry yet.
    ///
    /// This extra check is made only if the skip could otherwise begin: `--yes` is given and `unsure` is empty.
    /// `--force` disables it.
    fn add_rebuilding_nodes(
        &self,
        mut state: SkipState,
        globals: &Globals,
    ) -> Result<SkipState, Failure> {
        if let SkipState::Panicked { unsure, .. } = &mut state
            && self.yes
            && !self.force
            && unsure.is_empty()
        {
            let (group, deadline) = (GroupId::new(self.group), globals.deadline());
            let snapshot = ClusterSnapshot::of_group(&globals.addresses(), group, deadline)?;
            let reports = KeptReports::of(&snapshot, group, deadline).0.into_iter();
            let rebuilding = reports.filter(|(_, it)| it.rebuilding_at.is_some() && !it.is_stopped);
            unsure.extend(rebuilding.map(|(node, _)| node));
        }
        Ok(state)
    }

    /// Returns whether it is too early to decide on the skip. That is so in two cases:
    ///
    /// * The leader's machine is running, and has not reached `--index` yet.
    /// * `--yes` is given without `--force`, and `unsure` still lists nodes that have not confirmed the panic.
    fn must_wait(&self, state: &SkipState) -> bool {
        match state {
            SkipState::Runs(applied) => Some(applied.number()) < self.index,
            SkipState::Panicked { unsure, .. } => self.yes && !self.force && !unsure.is_empty(),
            SkipState::Stopped(_) | SkipState::RulesNeeded(_) => false,
        }
    }

    /// Returns the callback to skip, or `None` if there is nothing to skip. Fails if the skip is refused, or if the
    /// operator has not confirmed it with `--yes`.
    fn callback_to_skip(
        &self,
        state: &SkipState,
        map: &Map,
    ) -> Result<Option<(Index, u64)>, Failure> {
        let refused = |reason: String| refused::group(self.group).because(reason);
        let (callback, operation, message, unsure) = match state {
            SkipState::Panicked {
                callback,
                operation,
                message,
                unsure,
            } => (*callback, operation, message, unsure),
            SkipState::Runs(applied) if self.must_wait(state) => {
                return Err(refused(format!(
                    "its machine runs, and is only at entry {applied}"
                )));
            }
            SkipState::Runs(_) => return Ok(None),
            SkipState::Stopped(why) => {
                return Err(refused(format!("no callback has panicked: {why}")));
            }
            SkipState::RulesNeeded(rules) => {
                let failure = refused(format!(
                    "the group stopped before it had the rules of version {rules}"
                ));
                return Err(failure.remedy("start a corrected binary on every node"));
            }
        };
        let (panic_index, number) = (callback.0.number(), callback.1);
        let flags = match number {
            1 => format!("--index {panic_index}"),
            _ => format!("--index {panic_index} --callback {number}"),
        };
        match self
            .index
            .map_or((panic_index, number), |index| (index, self.callback))
        {
            wanted if wanted < (panic_index, number) => Ok(None),
            wanted if wanted > (panic_index, number) => Err(refused(format!(
                "its machine has stopped earlier, at {flags}"
            ))),
            _ if self.must_wait(state) => {
                let node = node_name(map, unsure[0]);
                let why = format!("{node} has not said that it panics, too");
                Err(refused(why)
                    .remedy("start that node; --force may undo commands that it has answered"))
            }
            _ if self.yes => Ok(Some(callback)),
            _ => Err(Failure::new(Code::Unconfirmed)
                .with("entry", panic_index)
                .with("panic", message)
                .with(
                    "then",
                    match operation {
                        Some(id) => format!("this command (operation {id}) is never applied"),
                        None => "the timer is cancelled, or the machine is not told of the session"
                            .to_owned(),
                    },
                )
                .remedy(format!("margay group skip {} {flags} --yes", self.group))),
        }
    }
}

/// Returns whether the machine has advanced beyond the callback `skipped`.
fn is_past(state: &SkipState, skipped: (Index, u64)) -> bool {
    match state {
        SkipState::Runs(applied) => *applied >= skipped.0,
        SkipState::Panicked { callback, .. } => *callback > skipped,
        SkipState::Stopped(_) | SkipState::RulesNeeded(_) => false,
    }
}

fn text(report: &Report) -> String {
    let done = match report.skipped {
        Some(index) => format!("the callback at entry {index} is skipped"),
        None => "nothing was skipped".to_owned(),
    };
    match report.stopped_at {
        Some(index) => format!(
            "{done}; the machine of group {} is still stopped, by a callback at entry {index}",
            report.group
        ),
        None => format!("{done}; the machine of group {} runs", report.group),
    }
}
