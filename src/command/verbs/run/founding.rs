//! A node that may found its cluster: it formats an empty directory, and runs the bootstrap while it is blank.

use super::cluster_name;
use super::wait_logger::WaitLogger;
use crate::cluster::in_parallel;
use crate::local::data_directory::{CONTACTED_FILE, failed, require_formatted};
use crate::local::identity;
use crate::local::marker::Marker;
use crate::terminal::{Console, Globals};
use crate::verbs::bootstrap::founder::{FAR_AHEAD, Founder, is_far_ahead, require_founding_open};
use crate::verbs::format;
use margay_client::operator::{Deadline, resolve, set_local_route};
use margay_engine::codes::{Code, Failure};
use margay_node::config::{Config, FoundingConfig};
use margay_node::runtime::host::systemd;
use margay_node::runtime::{is_taken, service_state};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::thread;
use std::time::Duration;

const PAUSE: Duration = Duration::from_millis(500);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// Debian and Ubuntu give the host's own name this address in `/etc/hosts`.
const OWN_NAME_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 1, 1);

/// The part of a node in the founding of its cluster.
pub(super) struct Founding {
    founder: Founder,
    config: FoundingConfig,
    listen: SocketAddr,
    /// Exists once a member has contacted this blank node. The members may be down when the node next starts.
    contact: Marker,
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
            if !is_member(&config.data) {
                let failure =
                    Failure::new(Code::ValueRefused).with("setting", "cluster.found_until");
                return Err(failure.with("reason", FAR_AHEAD).remedy(remedy));
            }
            tracing::warn!(code = %Code::DoubtfulValue, "{FAR_AHEAD}: {remedy}");
        }
        Ok(Some(Self {
            founder: Founder::new(founding)?,
            config: founding.clone(),
            listen: config.listen,
            contact: Marker::new(&config.data, CONTACTED_FILE),
        }))
    }

    /// Formats a directory without a node, if that is permitted. Otherwise the start waits or fails as usual.
    pub(super) fn format_if_new(&self, data: &Path) -> Result<(), Failure> {
        if !require_formatted(data).is_err_and(|it| it.code() == Code::NotFormatted) {
            return Ok(());
        }
        // There an empty directory is what a disk leaves that was not mounted.
        let refusal = match systemd::runs_this_process() {
            true => Some("systemd runs this node"),
            false => require_founding_open(self.config.until_seconds).err(),
        };
        if let Some(reason) = refusal {
            let code = Code::NotFormatted;
            tracing::warn!(%code, "{} has no node, and is not formatted: {reason}", data.display());
            return Ok(());
        }
        format::format(
            data,
            format::random_incarnation().map_err(|it| failed(data, &it))?,
        )?;
        tracing::info!(
            "formatted {}, as `cluster.found_until` permits",
            data.display()
        );
        Ok(())
    }

    /// Loads the record of an earlier contact by a member. Call it before other nodes can ask this one.
    pub(super) fn load_contact(&self) {
        if !self.contact.is_absent() {
            let cluster = self.contact.read().unwrap_or_default();
            service_state::update(|it| it.contacted_by = Some(cluster));
        }
    }

    /// Runs until the node belongs to a cluster, by whatever means.
    pub(super) fn run(&self, data: &Path, globals: &Globals) {
        let was_blank = !is_member(data);
        self.found(data, &Console::new(globals));
        self.contact.remove();
        // The start of a member has logged this already.
        if let Some((code, text)) =
            cluster_name::warning(data, &self.config.name).filter(|_| was_blank)
        {
            tracing::warn!(%code, "{text}");
        }
    }

    /// Tries to found the cluster until the node belongs to one.
    fn found(&self, data: &Path, console: &Console) {
        let mut waiting = WaitLogger::new(Code::FoundingWaits, "this node stays blank".to_owned());
        waiting.begin();
        let mut attempt: Result<(), Failure> = Ok(());
        while !is_member(data) {
            // A failure is logged only now, because another node may have formed this one during the attempt.
            if let Err(failure) = &attempt {
                waiting.log(failure);
            }
            self.route_own_name();
            attempt =
                identity::read(data).and_then(|it| self.founder.attempt(console, it.incarnation));
            if let Some(cluster) = service_state::current()
                .contacted_by
                .filter(|_| self.contact.is_absent())
            {
                self.contact.write(&cluster);
            }
            thread::sleep(PAUSE);
        }
    }

    /// If the list has this host's own name, and this host resolves it to a loopback address on which the node does not
    /// listen, routes that name to the node's `listen` address.
    ///
    /// No other silent name is assumed to mean this node: a node that is not listed could then take the place of one
    /// that is down.
    fn route_own_name(&self) {
        if self.listen.ip().is_unspecified() {
            return;
        }
        let system = rustix::system::uname();
        let first_label = |name: &str| name.split(['.', ':']).next().map(str::to_ascii_lowercase);
        let is_own = |name: &&String| {
            let is_host_name =
                first_label(name) == first_label(&system.nodename().to_string_lossy());
            let means_this_host = |it: &SocketAddr| {
                (it.ip() == OWN_NAME_ADDRESS || (is_host_name && it.ip().is_loopback()))
                    && it.port() == self.listen.port()
                    && !is_taken(*it)
            };
            name.parse::<SocketAddr>().is_err()
                && resolve(name, Deadline::after(LOOKUP_TIMEOUT))
                    .is_ok_and(|it| it.iter().all(means_this_host))
        };
        let is_own = in_parallel(&self.config.nodes, |name| is_own(&name));
        let own: Vec<&String> = self
            .config
            .nodes
            .iter()
            .zip(is_own)
            .filter(|it| it.1)
            .map(|it| it.0)
            .collect();
        if let [name] = own[..] {
            set_local_route(name, self.listen);
        }
    }
}

/// Returns whether the node in this directory belongs to a cluster. An unreadable manifest counts as blank.
fn is_member(data: &Path) -> bool {
    identity::read(data).is_ok_and(|it| !it.cluster.is_zero())
}
