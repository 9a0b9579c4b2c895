//! `margay health`: reports whether the cluster is healthy. If it is not, the subcommand lists the *reasons*: the
//! problems that were found, each with its message code. It is meant for on-call operators and for scripts.
//!
//! ```text
//!   exit 0    every node answers and reports no problem, and every group has a leader
//!   exit 10   there are problems, which are printed one per line
//!   exit 4    no endpoint could be reached, so the state is unknown
//! ```
//!
//! With `--wait`, the check is repeated until the cluster is healthy or `--timeout` has passed. The result of the last
//! check is printed. A check is not cut short when the wait is nearly over, because it could then report a responsive
//! node as silent.
//!
//! Founding a new cluster can take longer than the default timeout. So if `--timeout` is not given, the wait starts
//! over whenever a check fails because the nodes are still *blank* (they belong to no cluster yet). The wait is
//! extended in this way only during the first `FOUNDING_TIMEOUT`.

use crate::cluster::services::mismatch_warnings;
use crate::cluster::{ClusterSnapshot, Overview, Reason, Warning, rows};
use crate::terminal::{Console, Globals, Outcome, columns, counted, wait_notes};
use clap::Args;
use margay_client::operator::{Deadline, PAUSE};
use margay_engine::codes::{Code, Exit, Failure, program};
use serde::Serialize;
use std::time::Duration;

/// Say whether the cluster is healthy (exit 0) or what is wrong (exit 10)
#[derive(Args, Debug)]
pub(crate) struct Health {
    /// Wait until the cluster is healthy, for about --timeout at most
    #[arg(long)]
    wait: bool,
}

/// The JSON output of `margay health`.
#[derive(Serialize)]
struct Report {
    healthy: bool,
    cluster: String,
    nodes: usize,
    groups: usize,
    reasons: Vec<ReportReason>,
    /// Conditions that the operator should know about, but that do not make the cluster unhealthy.
    warnings: Vec<Warning>,
}

/// A reason why the cluster is unhealthy, with the title of its message code.
#[derive(Serialize)]
struct ReportReason {
    title: &'static str,
    #[serde(flatten)]
    reason: Reason,
}

impl Health {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let overview = self.overview(console, globals)?;
        let is_healthy = overview.is_healthy();
        for warning in &overview.warnings {
            console.warn(&warning.to_string());
        }
        console.result(&Report::new(overview), text);
        Ok(if is_healthy {
            Exit::Done
        } else {
            Exit::ConditionFalse
        })
    }

    /// Checks the cluster once, or repeatedly with `--wait`, and returns the result of the last check.
    fn overview(&self, console: &Console, globals: &Globals) -> Result<Overview, Failure> {
        let addresses = globals.addresses_with_given_up();
        let (mut deadline, founding_deadline) =
            (globals.deadline(), Deadline::after(FOUNDING_TIMEOUT));
        let timeout_per_check = if self.wait {
            check_timeout(globals.timeout())
        } else {
            globals.timeout()
        };
        let mut last_reason_count = usize::MAX;
        loop {
            let checked = ClusterSnapshot::of(&addresses, Deadline::after(timeout_per_check));
            let checked = checked.map(|snapshot| (Overview::new(&snapshot), snapshot));
            let found_healthy = checked.as_ref().is_ok_and(|(it, _)| it.is_healthy());
            // The check is refused if the endpoints belong to two clusters. Waiting does not help then.
            let is_refused = matches!(&checked, Err(failure) if failure.code() == Code::Refused);
            let is_blank = matches!(&checked, Err(failure) if failure.code() == Code::NotFormed);
            if is_blank && globals.timeout.is_none() && founding_deadline.left().is_some() {
                deadline = globals.deadline();
            }
            if found_healthy || is_refused || !self.wait || !deadline.pause(PAUSE) {
                let (mut overview, snapshot) = checked?;
                overview
                    .warnings
                    .extend(mismatch_warnings(&snapshot, globals));
                return Ok(overview);
            }
            wait_notes::set_subject(&match &checked {
                Ok((overview, _)) => overview
                    .health
                    .first()
                    .map(|it| format!("M{} {}", it.code, it.text))
                    .unwrap_or_default(),
                Err(failure) => failure.summary(),
            });
            let reason_count = checked.map_or(0, |(overview, _)| overview.health.len());
            if reason_count != last_reason_count {
                last_reason_count = reason_count;
                console.detail(&match reason_count {
                    0 => "no node has answered yet".to_owned(),
                    _ => format!("{} so far", counted(reason_count, "reason")),
                });
            }
        }
    }
}

/// The period, from the start of the wait, during which blank nodes extend the wait. It must cover the five seconds for
/// which a blank node listens for an existing cluster before it may found a new one.
const FOUNDING_TIMEOUT: Duration = Duration::from_secs(10);

/// With `--wait`, the timeout of one check is the total timeout divided by this number.
const CHECK_TIMEOUT_DIVISOR: u32 = 4;

/// The lower limit for the timeout of one check with `--wait`. A busy node may need this long to report its state.
const CHECK_TIMEOUT_MIN: Duration = Duration::from_secs(2);

/// Returns the timeout of one check with `--wait`, given the total `timeout`. It is normally only a fraction of the
/// total, so that one slow check leaves time for more: the state of a starting cluster changes quickly.
fn check_timeout(timeout: Duration) -> Duration {
    (timeout / CHECK_TIMEOUT_DIVISOR).max(CHECK_TIMEOUT_MIN)
}

impl Report {
    fn new(overview: Overview) -> Self {
        Self {
            healthy: overview.is_healthy(),
            cluster: overview.cluster,
            nodes: overview.nodes.len(),
            groups: overview.groups.count,
            warnings: overview.warnings,
            reasons: overview
                .health
                .into_iter()
                .map(|reason| ReportReason {
                    title: reason.title(),
                    reason,
                })
                .collect(),
        }
    }
}

fn text(report: &Report) -> String {
    if report.healthy {
        let nodes = counted(report.nodes, "node");
        let groups = counted(report.groups, "group");
        return format!("HEALTHY  {nodes}, {groups}");
    }
    let reasons: Vec<Reason> = report.reasons.iter().map(|it| it.reason.clone()).collect();
    let rows = rows(&reasons);
    let mut lines = vec![format!("UNHEALTHY  {}", counted(rows.len(), "reason"))];
    lines.push(columns(rows.into_iter()));
    lines.push(program::rename_commands(
        "margay explain CODE   shows what a code means and what to do",
    ));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::samples::{ONE, TWO, down, group, snapshot, up};
    use margay_wire::admin::ReplicaRole;

    fn report(follower_is_up: bool) -> Report {
        let other = if follower_is_up {
            up(TWO, vec![group(0, ReplicaRole::Follower, 5, 5)])
        } else {
            down()
        };
        let leader = up(ONE, vec![group(0, ReplicaRole::Leader, 5, 5)]);
        Report::new(Overview::new(&snapshot(&[0], leader, other)))
    }

    #[test]
    fn a_healthy_cluster_is_reported_in_one_line() {
        assert_eq!(text(&report(true)), "HEALTHY  2 nodes, 1 group");
    }

    #[test]
    fn each_reason_is_a_line_with_its_code() {
        let text = text(&report(false));
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines[0], "UNHEALTHY  1 reason");
        assert_eq!(
            lines[1],
            "M141  the node cannot be reached  node 2 (n2:7400)  connection refused"
        );
    }

    #[test]
    fn json_has_the_code_and_title_of_each_reason() {
        let object = serde_json::to_value(report(false)).expect("it is JSON");
        assert_eq!(object["healthy"], false);
        assert_eq!(object["reasons"][0]["code"], 141);
        assert_eq!(object["reasons"][0]["title"], "the node cannot be reached");
        assert_eq!(object["reasons"][0]["node"], "n2:7400");
    }
}
