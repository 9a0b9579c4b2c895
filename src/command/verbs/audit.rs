//! `margay audit`: prints the cluster's audit log. A record says what an operator did, who it was, when, and from which
//! address.

use crate::cluster::{Cluster, endpoint_failure};
use crate::terminal::{Console, Globals, Outcome, date, table};
use clap::Args;
use margay_engine::codes::Exit;
use margay_wire::admin::audit::{AuditRecord, AuditRequest};
use serde::Serialize;

/// Show what operators have done: who, when and from where
#[derive(Args, Debug)]
#[command(
    after_help = "The cluster keeps 4096 actions, and drops the oldest of the principal that has the most."
)]
pub(crate) struct Audit {
    /// Show the last so many
    #[arg(short = 'n', long, value_name = "N", default_value_t = 50)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    count: u32,

    /// Only those of this principal
    #[arg(long, value_name = "NAME")]
    principal: Option<String>,
}

/// The JSON output of `margay audit`. The oldest action comes first.
#[derive(Serialize)]
struct Report {
    actions: Vec<Row>,
    /// Whether the cluster has older matching actions that `--count` left out.
    has_more: bool,
}

/// One operator action. `number` is its sequence number in the audit log, and `node` is the node that received the
/// request.
#[derive(Serialize)]
struct Row {
    number: u64,
    time: String,
    time_ms: u64,
    /// The name in the operator's certificate. It is null without TLS, and in a placeholder for unrecorded actions.
    principal: Option<String>,
    /// The address from which the operator connected. It is empty in a placeholder for unrecorded actions.
    from: String,
    node: u16,
    action: String,
    outcome: String,
}

impl Audit {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let (mut request, mut actions) = (AuditRequest::default(), Vec::new());
        let count = self.count as usize;
        while actions.len() <= count {
            let page = Cluster::of(globals).try_ask(&request);
            let page = page.map_err(endpoint_failure)?;
            let Some((oldest, _)) = page.last() else {
                break;
            };
            request.below = Some(*oldest);
            let is_selected = |it: &Row| self.principal.is_none() || it.principal == self.principal;
            actions.extend(page.into_iter().map(Row::new).filter(is_selected));
        }
        let has_more = actions.len() > count;
        actions.truncate(count);
        actions.reverse();
        console.result(&Report { actions, has_more }, text);
        if has_more {
            console.note("there are older ones: raise --count");
        }
        Ok(Exit::Done)
    }
}

impl Row {
    fn new((number, record): (u64, AuditRecord)) -> Self {
        Self {
            number,
            time: date(record.time_ms / 1_000),
            time_ms: record.time_ms,
            principal: record.principal,
            from: record.address,
            node: record.node.number(),
            action: record.action,
            outcome: record.outcome,
        }
    }
}

fn text(report: &Report) -> String {
    if report.actions.is_empty() {
        return "no actions".to_owned();
    }
    let rows = report.actions.iter().map(|it| {
        // A record without an address is a placeholder for actions that were not recorded individually, so it has no
        // operator.
        let placeholder = if it.from.is_empty() { "-" } else { "(no TLS)" };
        let who = it.principal.as_deref().unwrap_or(placeholder);
        let (number, node) = (it.number.to_string(), it.node.to_string());
        let cells = [
            &*number,
            &it.time,
            who,
            &it.from,
            &node,
            &it.action,
            &it.outcome,
        ];
        cells.map(str::to_owned).to_vec()
    });
    table(
        &[
            "NUMBER",
            "TIME",
            "PRINCIPAL",
            "FROM",
            "NODE",
            "ACTION",
            "OUTCOME",
        ],
        rows,
    )
}
