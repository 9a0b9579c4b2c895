//! A node that may found its cluster: it formats an empty directory, and runs the bootstrap while it is blank.

use super::waiting::Waiting;
use crate::local::data_directory::{demand_formatted, failed};
use crate::local::identity;
use crate::terminal::{Console, Globals};
use crate::verbs::bootstrap::founder::{FAR_AHEAD, Founder, demand_open, is_far_ahead};
use crate::verbs::format;
use margay_engine::codes::{Code, Failure};
use margay_node::config::Config;
use margay_node::runtime::host::service_manager;
use std::path::Path;
use std::thread;
use std::time::Duration;

const PAUSE: Duration = Duration::from_millis(500);

/// The part of a node in the founding of its cluster.
pub(super) struct Founding {
    founder: Founder,
    until_seconds: Option<u64>,
}

impl Founding {
    /// `None` without `cluster.nodes`.
    pub(super) fn of(config: &Config) -> Result<Option<Self>, Failure> {
        let Some(founding) = &config.services.founding else {
            return Ok(None);
        };
        if founding.until_seconds.is_some_and(is_far_ahead) {
            let remedy = "correct that time or the clock, or blank nodes may found a cluster on its last day";
            // A member whose clock has been reset must still start.
            if !identity::read(&config.data).is_ok_and(|it| !it.cluster.is_zero()) {
                let failure =
                    Failure::new(Code::ValueRefused).with("setting", "cluster.found_until");
                return Err(failure.with("reason", FAR_AHEAD).remedy(remedy));
            }
            tracing::warn!(code = %Code::DoubtfulValue, "{FAR_AHEAD}: {remedy}");
        }
        Ok(Some(Self {
            founder: Founder::new(founding)?,
            until_seconds: founding.until_seconds,
        }))
    }

    /// Formats a directory without a node, if that is permitted. Otherwise the start waits or fails as usual.
    pub(super) fn format_if_new(&self, data: &Path) -> Result<(), Failure> {
        if !demand_formatted(data).is_err_and(|it| it.code() == Code::NotFormatted) {
            return Ok(());
        }
        // There an empty directory is what a disk leaves that was not mounted.
        let refusal = match service_manager::is_listening() || service_manager::has_journal() {
            true => Some("systemd runs this node"),
            false => demand_open(self.until_seconds).err(),
        };
        if let Some(reason) = refusal {
            let code = Code::NotFormatted;
            tracing::warn!(%code, "{} has no node, and is not formatted: {reason}", data.display());
            return Ok(());
        }
        format::format(data, format::draw().map_err(|it| failed(data, &it))?)?;
        tracing::info!(
            "formatted {}, as `cluster.found_until` permits",
            data.display()
        );
        Ok(())
    }

    /// Runs until the node belongs to a cluster, by whatever means.
    pub(super) fn found(&self, data: &Path, globals: &Globals) {
        let console = Console::new(globals);
        let mut waiting = Waiting::new(Code::FoundingWaits, "this node stays blank".to_owned());
        waiting.begin();
        loop {
            let attempt = match identity::read(data) {
                Ok(node) if !node.cluster.is_zero() => return,
                node => node.and_then(|it| self.founder.attempt(&console, it.incarnation)),
            };
            if let Err(failure) = attempt {
                waiting.tell(&failure);
            }
            thread::sleep(PAUSE);
        }
    }

    /// Whether the cluster is so young that it may get its first, empty store.
    #[cfg(feature = "etcd")]
    pub(super) fn is_recent(&self) -> bool {
        demand_open(self.until_seconds).is_ok()
    }
}
