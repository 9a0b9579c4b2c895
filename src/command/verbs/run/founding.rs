//! Lets a node take part in *founding* its cluster, which means forming the cluster from the node's settings, without
//! `margay bootstrap`.
//!
//! If founding is permitted, the node formats a new data directory itself, except under systemd. It tries to form the
//! cluster for as long as it is *blank* (belongs to no cluster).
//!
//! If a member of the cluster contacts a blank node, the cluster already exists, and the node must not found it again.
//! The node records such a contact on disk.

use super::cluster_name;
use super::wait_logger::WaitLogger;
use crate::cluster::in_parallel;
use crate::local::data_directory::{CONTACTED_FILE, io_failure, require_formatted};
use crate::local::identity;
use crate::local::marker::Marker;
use crate::terminal::{Console, Globals};
use crate::verbs::bootstrap::founder::{
    FAR_AHEAD_REASON, Founder, is_far_ahead, require_founding_open,
};
use crate::verbs::format;
use margay_client::operator::{Deadline, resolve, set_local_route};
use margay_engine::codes::{Code, Failure};
use margay_node::config::{Config, FoundingConfig};
use margay_node::runtime::host::systemd;
use margay_node::runtime::{is_address_in_use, service_state};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::thread;
use std::time::Duration;

const ATTEMPT_PAUSE: Duration = Duration::from_millis(500);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// The address that Debian and Ubuntu assign to the host's own name in `/etc/hosts`.
const OWN_NAME_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 1, 1);

/// The settings and the state with which this node takes part in founding its cluster.
pub(super) struct Founding {
    founder: Founder,
    config: FoundingConfig,
    listen: SocketAddr,
    /// A file that is written once a member has contacted this blank node. The contact must survive a restart, because
    /// the members may be down when the node next starts.
    contact: Marker,
}

impl Founding {
    /// Checks the settings for founding. Returns `None` if `cluster.nodes` is not set.
    pub(super) fn of(config: &Config) -> Result<Option<Self>, Failure> {
        let Some(founding) = &config.services.founding else {
            return Ok(None);
        };
        if founding.until_seconds.is_some_and(is_far_ahead) {
            let remedy = "correct that time or the clock, or blank nodes may found a cluster on its last day";
            // On a node that is already a member, only warn. Such a node must be able to start even after its clock has
            // been set back.
            if !is_member(&config.data) {
                let failure =
                    Failure::new(Code::ValueRefused).with("setting", "cluster.found_until");
                return Err(failure.with("reason", FAR_AHEAD_REASON).remedy(remedy));
            }
            tracing::warn!(code = %Code::DoubtfulValue, "{FAR_AHEAD_REASON}: {remedy}");
        }
        Ok(Some(Self {
            founder: Founder::new(founding)?,
            config: founding.clone(),
            listen: config.listen,
            contact: Marker::new(&config.data, CONTACTED_FILE),
        }))
    }

    /// Formats the data directory if it is not formatted yet.
    ///
    /// Under systemd, or if `cluster.found_until` does not permit founding, only logs a warning. The startup then waits
    /// or fails, as it does for any unformatted directory.
    pub(super) fn format_if_new(&self, data: &Path) -> Result<(), Failure> {
        if !require_formatted(data).is_err_and(|it| it.code() == Code::NotFormatted) {
            return Ok(());
        }
        // Never format under systemd, where an empty directory may be the mount point of a disk that was not mounted.
        let refusal = match systemd::is_service() {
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
            identity::random_incarnation().map_err(|it| io_failure(data, &it))?,
        )?;
        tracing::info!(
            "formatted {}, as `cluster.found_until` permits",
            data.display()
        );
        Ok(())
    }

    /// Loads the record of an earlier contact by a member. Must be called before other nodes can query this node.
    pub(super) fn load_contact(&self) {
        if !self.contact.is_absent() {
            let cluster = self.contact.read().unwrap_or_default();
            service_state::update(|it| it.contacted_by = Some(cluster));
        }
    }

    /// Tries to found the cluster, and returns once the node belongs to a cluster. The node may also become a member
    /// through `margay bootstrap`, `node join` or `node replace`.
    pub(super) fn run(&self, data: &Path, globals: &Globals) {
        let was_blank = !is_member(data);
        self.found_cluster(data, &Console::new(globals));
        self.contact.remove();
        // Warn if the cluster's name differs from `cluster.name`. If the node was already a member at startup, the
        // startup has done so.
        if let Some((code, text)) =
            cluster_name::warning(data, &self.config.name).filter(|_| was_blank)
        {
            tracing::warn!(%code, "{text}");
        }
    }

    /// Repeats the founding attempt until the node belongs to a cluster.
    fn found_cluster(&self, data: &Path, console: &Console) {
        let mut wait_logger =
            WaitLogger::new(Code::FoundingWaits, "this node stays blank".to_owned());
        wait_logger.begin();
        let mut attempt: Result<(), Failure> = Ok(());
        while !is_member(data) {
            // Log the failure of the previous attempt only here, after the check of the membership. The failure is
            // irrelevant if another node has made this node a member meanwhile.
            if let Err(failure) = &attempt {
                wait_logger.log(failure);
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
            thread::sleep(ATTEMPT_PAUSE);
        }
    }

    /// Lets this node reach itself under its name in `cluster.nodes`.
    ///
    /// `/etc/hosts` may map the host's name to a loopback address on which the node does not listen. If exactly one
    /// listed name resolves like that, this process's connections to that name are redirected to the `listen` address.
    ///
    /// A name is not redirected just because it is unreachable: an unlisted node could then take the place of a listed
    /// node that is down.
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
                    && !is_address_in_use(*it)
            };
            name.parse::<SocketAddr>().is_err()
                && resolve(name, Deadline::after(LOOKUP_TIMEOUT))
                    .is_ok_and(|it| it.iter().all(means_this_host))
        };
        let is_own = in_parallel(&self.config.nodes, |name| is_own(&name));
        let own_names: Vec<&String> = self
            .config
            .nodes
            .iter()
            .zip(is_own)
            .filter(|it| it.1)
            .map(|it| it.0)
            .collect();
        if let [name] = own_names[..] {
            set_local_route(name, self.listen);
        }
    }
}

/// Returns whether the node in the directory `data` belongs to a cluster. Returns `false` if the node's identity file
/// cannot be read.
fn is_member(data: &Path) -> bool {
    identity::read(data).is_ok_and(|it| !it.cluster.is_zero())
}
