//! Presents the value that `margay check host` proposes for `--cores`, and finds the limits on the number of shards.

use crate::local::capacity::ShardPlan;
use margay_node::config::{Config, Cores};
use margay_node::runtime::HostCores;
use margay_node::runtime::host::inspection::{CoreProposal, InspectedHost, ShardCount};
use serde::Serialize;

/// The key `proposed_cores` of the JSON output. [`CoreProposal`] describes the fields.
#[derive(Serialize)]
pub(super) struct ProposedCores {
    /// The value for `--cores`.
    value: String,
    cores: Vec<usize>,
    spare_cores: Vec<usize>,
    local_cores: Option<Vec<usize>>,
    reasons: Vec<String>,
}

impl ProposedCores {
    /// Proposes cores without regard to the `shards.cores` in `config`. `fixed_count` is the data directory's number of
    /// shards, if a first start has fixed it. Returns `None` if the kernel does not show the topology of the cores.
    pub(super) fn new(
        host: &InspectedHost,
        config: &Config,
        fixed_count: Option<usize>,
    ) -> Option<Self> {
        let process = HostCores::detect();
        let count = fixed_count.map_or_else(|| count_limit(config, &process), ShardCount::Fixed);
        let proposal = CoreProposal::new(host, &process, count).ok()?;
        Some(Self {
            value: proposal.value(),
            cores: proposal.cores,
            spare_cores: proposal.spare_cores,
            local_cores: proposal.local_cores,
            reasons: proposal.reasons,
        })
    }

    pub(super) fn text(&self) -> String {
        let reasons = self.reasons.join("\n  ");
        format!("proposed: --cores {}\n  {reasons}", self.value)
    }
}

/// Returns the limit that the free disk space and the limit of open files put on the shards of a new directory. It is
/// the limit that `--cores auto` would apply if it could also use the isolated cores.
fn count_limit(config: &Config, process: &HostCores) -> ShardCount {
    let (mut config, mut process) = (config.clone(), process.clone());
    config.cores = Cores::Auto;
    process.allowed.extend(process.isolated.clone());
    process.quota = process.allowed.len();
    match ShardPlan::new(&config, &process, None) {
        Ok(plan) if plan.reduction_notice.is_some() => ShardCount::AtMost(plan.shards.len()),
        Ok(_) | Err(_) => ShardCount::Free,
    }
}
