//! Checks the state of the cluster after the load.
//!
//! During the load, each answer is checked by itself. That cannot reveal a command that no answer shows, for example a
//! duplicate that was applied after its session's last command. So each group's *total*, the number of commands that
//! the state machine `bench` has applied, must have grown by the number that the clients counted. The replicas must
//! agree as well.

use crate::checks::agreement::{await_catch_up, check_all_groups};
use crate::failure::Failure;
use crate::load::worker::RunTally;
use crate::options::Run;
use crate::reports::parts::GroupTotals;
use crate::reports::report::CheckReport;
use crate::servers::cluster::Cluster;
use crate::servers::processes::Processes;
use crate::stop::StopFlag;
use margay_client::blocking::Client;
use margay_machine::{Decode, Encode, Query};
use margay_resources::bench::{Bench, GrandTotal, Total};
use margay_types::GroupId;
use margay_wire::client::QueryLevel;
use std::collections::BTreeMap;
use std::time::Duration;

/// The timeout for the requests that read the totals. It is long because a disk may still be busy with the load's
/// writes.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// The check of one run, from before the load until after it.
pub(super) struct FinalCheck<'a> {
    options: &'a Run,
    totals_before: BTreeMap<GroupId, u64>,
    /// The totals by the number of the group, once `finish` has read them.
    totals: BTreeMap<u32, GroupTotals>,
}

impl<'a> FinalCheck<'a> {
    /// Reads the totals. Call it before the load.
    pub(super) fn begin(cluster: &Cluster, options: &'a Run) -> Result<Self, Failure> {
        Ok(Self {
            options,
            totals_before: query_totals(cluster, options)?,
            totals: BTreeMap::new(),
        })
    }

    /// Checks the cluster after the load has ended. Returns `None` if checking is turned off.
    pub(super) fn finish(
        &mut self,
        cluster: &Cluster,
        tally: &RunTally,
        stop: &StopFlag,
    ) -> Result<Option<CheckReport>, Failure> {
        if !self.options.is_checked() {
            return Ok(None);
        }
        tally.checker.verdict()?;
        // If the nodes were started for the run, some may still be recovering from an injected fault or a disk stall.
        // Wait until they have caught up.
        if cluster.directory().is_some() {
            await_catch_up(cluster, &tally.highest_indexes, stop)?;
        }
        for (group, after) in query_totals(cluster, self.options)? {
            let counted = tally
                .applied_counts
                .get(&group)
                .copied()
                .unwrap_or_default();
            let totals = GroupTotals {
                before: self.totals_before[&group],
                counted,
                after,
            };
            totals.verify(group.number(), self.options.part().count > 1)?;
            self.totals.insert(group.number(), totals);
        }
        compare_replicas(cluster, tally, stop).map(Some)
    }

    /// Returns the totals that `finish` has accepted.
    pub(super) fn into_totals(self) -> BTreeMap<u32, GroupTotals> {
        self.totals
    }
}

/// Queries the total of every group. Returns an empty map if checking is turned off, or if the state machine is not
/// `bench`.
fn query_totals(cluster: &Cluster, options: &Run) -> Result<BTreeMap<GroupId, u64>, Failure> {
    let mut totals = BTreeMap::new();
    if !options.is_checked() || !options.target.is_bench() {
        return Ok(totals);
    }
    let to_failure = |error| Failure::of_client("read the totals", &error);
    let options = margay_client::Options::default();
    let mut client =
        Client::connect(cluster.endpoints(), options, REQUEST_TIMEOUT).map_err(to_failure)?;
    let mut query_bytes = Vec::new();
    Total {}.encode(&mut query_bytes);
    for group in cluster.groups() {
        let operation = <Total as Query<Bench>>::OPERATION;
        let reply = client
            .query(
                (*group, None),
                operation,
                QueryLevel::Linearizable,
                &query_bytes,
            )
            .map_err(to_failure)?;
        let total = GrandTotal::decode(&reply.bytes).map_err(|error| {
            to_failure(margay_client::ClientError::BadAnswer(error.to_string()))
        })?;
        totals.insert(*group, total.total.get());
    }
    Ok(totals)
}

/// Fails unless the replicas of each group agree. Returns the summary of the whole check.
fn compare_replicas(
    cluster: &Cluster,
    tally: &RunTally,
    stop: &StopFlag,
) -> Result<CheckReport, Failure> {
    let agreement = check_all_groups(cluster, &tally.highest_indexes, stop).map_err(|failure| {
        // If a node's process has exited, that is the most likely reason why its replica does not answer.
        let outcome = cluster.processes().map(Processes::check_alive);
        match outcome {
            Some(Err(outcome)) => {
                let outcome = outcome.to_string();
                failure.with("because", outcome.trim_start_matches("loadgen: "))
            }
            Some(Ok(())) | None => failure,
        }
    })?;
    Ok(CheckReport {
        commands: tally.applied_counts.values().sum(),
        items: tally.acknowledged_items,
        applied_exactly_once: true,
        replicas_agree: true,
        index: agreement.index.number(),
        replicas: agreement.replicas,
        members: agreement.members,
        effect_chain: const_hex::encode(agreement.hash),
        repeated: tally.checker.repeats_compared(),
    })
}
