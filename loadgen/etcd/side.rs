//! Manages a *side*: one cluster that is tested through etcd's API, alone or in comparison with another. A side writes
//! the initial keys, and runs the *rounds* (measurements under load). It then reads the keys back for `--check`, and
//! removes them for `--remove-keys`.

use super::calls::CallDriver;
use super::jobs::Job;
use super::keys::Keys;
use super::ledger::Ledger;
use super::link::Link;
use super::messages::{self, DeleteResponse, StatusResponse};
use super::quota_guard::QuotaGuard;
use super::round::Round;
use super::route::Route;
use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::plan::etcd::{Etcd, Op};
use crate::plan::rate::Rate;
use crate::reports::directory::ReportDirectory;
use crate::reports::report::{ETCD, Report, ServerVersion, Topology};
use crate::reports::report_text::{count, rounded};
use crate::reports::workload_shape::WorkloadShape;
use crate::stop::StopFlag;

pub(super) struct Side<'a> {
    route: Route,
    console: Console,
    stop: &'a StopFlag,
    version: String,
    /// The record of the writes and answers, against which `--check` verifies the cluster.
    ledger: Ledger,
    /// Stops the load before the store comes too close to its quota.
    quota_guard: QuotaGuard,
    /// The report of each round so far.
    pub(super) reports: Vec<Report>,
    /// The number of answers that `--check` has verified. `None` until the final check has passed.
    pub(super) checked_count: Option<u64>,
}

impl<'a> Side<'a> {
    /// Connects to the cluster, and asks for the store's size and quota. Writes no keys.
    pub(super) fn connect(
        route: Route,
        options: &Etcd,
        console: Console,
        stop: &'a StopFlag,
    ) -> Result<Self, Failure> {
        let mut status: StatusResponse = Link::connect(&route, 0)?
            .call_blocking(messages::STATUS, &())?
            .unwrap_or_else(|reason| {
                console.print_status(&format!(
                    "note     its size is unknown, so only this load is counted: {reason}"
                ));
                StatusResponse::default()
            });
        // Before version 3.6, etcd reports its quota only in its metrics.
        if status.quota_bytes == 0 {
            let reported = Link::metric(&route, "etcd_server_quota_backend_bytes");
            status.quota_bytes = reported.map_or(0, rounded);
        }
        let quota_guard = QuotaGuard::new(&status, options.quota, Keys::new(options).mean_bytes());
        console.print_status(&format!(
            "store    {} uses {}",
            route.addresses[0],
            quota_guard.usage_text()
        ));
        if status.quota_bytes == 0 && options.quota.is_none() {
            console.print_status(
                "note     it does not tell its quota: give --quota if it is not etcd's default",
            );
        }
        let version = format!("{ETCD} API {}", status.version);
        Ok(Self {
            route,
            console,
            stop,
            version,
            ledger: Ledger::new(options),
            quota_guard,
            reports: Vec::new(),
            checked_count: None,
        })
    }

    pub(super) fn endpoints(&self) -> &[String] {
        &self.route.addresses
    }

    pub(super) fn name(&self) -> &str {
        &self.route.addresses[0]
    }

    /// Gives each key a value. Does nothing for `--op lease`.
    pub(super) fn fill(&mut self, options: &Etcd) -> Result<(), Failure> {
        if options.op == Op::Lease {
            return Ok(());
        }
        self.console.print_status(&format!(
            "fill     {} keys at {}",
            options.keys,
            self.name()
        ));
        self.connect_driver(options)?
            .run_all((0..options.keys).map(Job::Put))
    }

    /// Runs one round of load, and adds its report to `reports`. `round` is a label that is stored in the report.
    ///
    /// A failure before the end of the warm-up leaves no report. After a later failure, the report is still added.
    pub(super) fn measure(
        &mut self,
        options: &Etcd,
        out: Option<&ReportDirectory>,
        round: Option<String>,
    ) -> Result<Report, Failure> {
        let console = self.console;
        let (load, failure, run_result) =
            Round::begin(self.connect_driver(options)?, console)?.measure()?;
        if let Some(failure) = &failure {
            console.print_status(&format!("failure  the first at {}: {failure}", self.name()));
        }
        let mut report = Report {
            margay: ServerVersion {
                version: self.version.clone(),
                commit: None,
            },
            cluster: Topology {
                machine: ETCD.to_owned(),
                tls: self.route.tls.is_some(),
                ..Topology::default()
            },
            server: Some(self.endpoints().join(",")),
            round,
            failure,
            ..load.report(workload_shape(options))
        };
        let run_result = load.finish_report(&mut report, run_result, out);
        self.reports.push(report.clone());
        run_result.map(|()| report)
    }

    /// Reads back and verifies every key that was written, if `--check` is given.
    pub(super) fn check(&mut self, options: &Etcd) -> Result<(), Failure> {
        if options.check {
            let written = self.ledger.written_keys();
            self.connect_driver(options)?
                .run_all(written.into_iter().map(Job::ReadBack))?;
            let answers = count(*self.checked_count.insert(self.ledger.checked_count()));
            self.console.print_status(&format!(
                "checked  {answers} answers of {}, and each key at the end",
                self.name()
            ));
        }
        Ok(())
    }

    /// Deletes the load's keys if `--remove-keys` is given. Otherwise prints a note that they remain.
    ///
    /// The store is not compacted afterwards, because compaction would also discard the history of other users' keys.
    pub(super) fn clean_up(&self, options: &Etcd) -> Result<(), Failure> {
        let name = self.name();
        if !options.remove_keys {
            self.console.print_status(&format!(
                "keys     stay below loadgen/ at {name}; --remove-keys deletes them"
            ));
            return Ok(());
        }
        let answer =
            Link::connect(&self.route, 0)?.call_blocking(messages::DELETE, &Keys::full_range())?;
        let DeleteResponse { deleted } = answer.map_err(|reason| {
            Failure::new(Exit::Refused, "cannot remove the keys")
                .with("endpoint", name)
                .with("reason", reason)
        })?;
        self.console.print_status(&format!(
            "removed  {} keys at {name}; its next compaction frees their space",
            count(deleted)
        ));
        Ok(())
    }

    /// Opens new connections to the cluster, and returns the driver that sends calls on them.
    fn connect_driver<'b>(&'b mut self, options: &'b Etcd) -> Result<CallDriver<'b>, Failure> {
        CallDriver::connect(
            options,
            &self.route,
            &mut self.ledger,
            &mut self.quota_guard,
            self.stop,
        )
    }
}

/// Describes the load for the report.
fn workload_shape(options: &Etcd) -> WorkloadShape {
    WorkloadShape {
        op: Some(options.op),
        watchers: Some(options.watchers()).filter(|it| *it > 0),
        kubernetes: Some(options.kubernetes),
        clients: options.connections.into(),
        connections: options.connections,
        in_flight: options.in_flight,
        size_bytes: if options.kubernetes { 0 } else { options.size },
        reads: options.read_fraction(),
        level: "linearizable".to_owned(),
        read_from: "endpoints".to_owned(),
        rate_per_s: options.rate.map(Rate::per_s),
        arrival: options.rate.map(|_| options.arrival().name().to_owned()),
        warmup_s: options.warmup.as_secs_f64(),
        duration_s: options.duration.as_secs_f64(),
        threads: 1,
        patience_s: options.patience.map(|it| it.as_secs_f64()),
        keys: Some(options.keys),
        key_bytes: (!options.kubernetes).then_some(options.key_size),
        skew: Some(options.skew.to_string()),
        ..WorkloadShape::default()
    }
}
