//! `margay gateway`: runs a proxy that exposes state machines as JSON over HTTP and WebSockets, until a signal stops
//! it. A state machine can be served if it provides a JSON schema of its types.

use super::door_start::connect_when_ready;
use crate::cluster::{client_failure, follow_roles};
use crate::local::door::{self, Admission};
use crate::local::parent_node::ParentNodeOption;
use crate::local::{heartbeat, logging};
use crate::terminal::{Console, Globals, Outcome, argument_value, version};
use clap::Args;
use margay_client::protocol::IdempotencyKey;
use margay_doors::gateway::{self, Settings};
use margay_engine::codes::{Code, Exit, Failure, program};
use margay_json::Catalog;
use margay_node::runtime::host::systemd;
use margay_tls::{HostPolicy, Store};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

pub(super) const LISTEN_DEFAULT: SocketAddr =
    SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7580);

/// Serve machines as JSON over HTTP and WebSockets, until told to stop
#[derive(Args, Debug)]
#[command(after_help = program::short_commands("\
A gateway stores nothing: run as many as you like. It acts as the principal of --tls-cert.
Clients with a certificate of the cluster get only their own roles. /openapi.json describes the API.

Examples:
  margay gateway -e n1,n2,n3
  curl 127.0.0.1:7580/v1/kv/commands/Put -d '{\"key\": \"greeting\", \"value\": \"hello\"}'"))]
pub(crate) struct Gateway {
    /// Address for its clients
    #[arg(long, value_name = "IP:PORT", default_value_t = LISTEN_DEFAULT, value_parser = address)]
    listen: SocketAddr,

    #[command(flatten)]
    options: GatewayOptions,

    #[command(flatten)]
    admission: Admission,

    #[command(flatten)]
    node: ParentNodeOption,
}

/// The options that a gateway has and the etcd proxy lacks. `generate systemd --gateway` accepts them too.
#[derive(Args, Debug, Default)]
pub(super) struct GatewayOptions {
    /// Let pages of this origin call from a browser; can be repeated
    #[arg(long, value_name = "ORIGIN", value_parser = origin)]
    allow_origin: Vec<String>,

    /// Answer only for localhost or an IP address, on any port
    #[arg(long, conflicts_with = "allow_other_hosts")]
    refuse_other_hosts: bool,

    /// End a WebSocket that is silent for this long [default: 10s]
    #[arg(long, value_name = "TIME", value_parser = argument_value::time)]
    silence_max: Option<Duration>,

    /// Refuse POSTs that would hold a lock or an item, which is the default
    #[arg(long, hide = true)]
    refuse_holding_posts: bool,

    /// Refuse to store a key outside its group, which is the default
    #[arg(long, hide = true)]
    refuse_wrong_groups: bool,

    /// Remember an Idempotency-Key this long, 1s to 10m [default: 10m]
    #[arg(long, value_name = "TIME", value_parser = idempotency_time)]
    idempotency_time: Option<Duration>,
}

impl GatewayOptions {
    /// Creates a gateway that is connected to the cluster but does not serve yet. `admission` holds the options for
    /// client access and memory limits. `tls` holds the certificates for client connections.
    pub(super) fn connect(
        &self,
        admission: &Admission,
        tls: Option<Arc<Store>>,
        globals: &Globals,
        catalog: &Catalog,
    ) -> Result<gateway::Gateway, Failure> {
        let (cluster, endpoints) = globals.addresses_for_client();
        let mut settings = Settings::new(&endpoints.join(","), catalog.clone());
        settings.cluster = cluster.map(str::to_owned);
        settings.timeout = globals.timeout();
        settings.silence_max = self.silence_max.unwrap_or(settings.silence_max);
        settings.origins.clone_from(&self.allow_origin);
        settings.roles = admission
            .checks_roles(tls.as_ref())
            .then(|| follow_roles(globals))
            .transpose()?;
        settings.tls = tls;
        settings.has_open_probes = admission.open_probes;
        settings.hosts = match self.refuse_other_hosts {
            true => HostPolicy::Local,
            false => admission.host_policy(),
        };
        settings.budget = admission.set_up_limits();
        settings.idempotency_time = self.idempotency_time.unwrap_or(settings.idempotency_time);
        gateway::Gateway::connect(settings).map_err(|error| client_failure(&endpoints, error))
    }

    /// Returns the options that the user has given, as command-line arguments.
    pub(super) fn arguments(&self) -> Vec<String> {
        let time =
            |flag: &str, time: Option<Duration>| Some(format!("{flag}={}ms", time?.as_millis()));
        let given = [
            time("--silence-max", self.silence_max),
            time("--idempotency-time", self.idempotency_time),
            self.refuse_other_hosts
                .then(|| "--refuse-other-hosts".to_owned()),
            self.refuse_holding_posts
                .then(|| "--refuse-holding-posts".to_owned()),
            self.refuse_wrong_groups
                .then(|| "--refuse-wrong-groups".to_owned()),
        ];
        let origins = self
            .allow_origin
            .iter()
            .map(|it| format!("--allow-origin={it}"));
        origins.chain(given.into_iter().flatten()).collect()
    }
}

impl Gateway {
    /// Returns the options for client access and memory limits.
    pub(super) fn into_admission(self) -> Admission {
        self.admission
    }

    pub(super) fn execute(
        &self,
        console: &Console,
        globals: &Globals,
        catalog: &Catalog,
    ) -> Outcome {
        let should_stop = door::block_stop_signals()?;
        let address = self.admission.check_listen_address(self.listen)?;
        self.admission
            .require_known_callers(margay_client::tls::default_store().is_some())?;
        let (listener, address) = door::bind(address, "--listen", "another gateway")?;
        let _log_guard = logging::start(globals)?;
        let tls = self
            .admission
            .watched_certificates(vec![address.to_string()])?;
        let parent = self.node.parent_node.as_ref();
        let connect = |globals: &Globals| {
            self.options
                .connect(&self.admission, tls.clone(), globals, catalog)
        };
        let Some((gateway, _)) =
            connect_when_ready(console, globals, parent, &should_stop, connect)?
        else {
            return Ok(Exit::Done);
        };
        tracing::info!(%address, version = %version(), "serving machines as JSON");
        systemd::notify_ready(&format!("serving at {address}"));
        gateway
            .serve(
                listener,
                heartbeat::with_heartbeat(globals.parent, || None, tls, should_stop),
            )
            .map_err(serve_failure)?;
        tracing::info!("stopped");
        Ok(Exit::Done)
    }
}

/// Converts the error with which a gateway has stopped serving into a `Failure`.
pub(super) fn serve_failure(error: std::io::Error) -> Failure {
    Failure::new(Code::KernelRefused)
        .with("call", "serve the clients of the gateway")
        .with("reason", error)
}

/// Parses the value of `--listen`.
fn address(text: &str) -> Result<SocketAddr, String> {
    let hint = "write an IP address and a port, such as 127.0.0.1:7580 or [::1]:7580";
    text.parse().map_err(|_| hint.to_owned())
}

/// Parses the value of `--idempotency-time`.
fn idempotency_time(text: &str) -> Result<Duration, String> {
    let time = argument_value::time(text)?;
    match (IdempotencyKey::LIFETIME_MIN..=IdempotencyKey::LIFETIME_MAX).contains(&time) {
        true => Ok(time),
        false => Err("write a time from 1s to 10m".to_owned()),
    }
}

/// Parses an origin into the form that browsers send: without a path, and without the default port.
fn origin(text: &str) -> Result<String, String> {
    let origin = text.trim_end_matches('/');
    let is_host_char = |it: char| it.is_ascii_alphanumeric() || ".-_:[]".contains(it);
    match origin.split_once("://") {
        Some((scheme, host)) if !host.is_empty() && host.chars().all(is_host_char) => {
            let default_port = if scheme == "https" { ":443" } else { ":80" };
            Ok(origin
                .strip_suffix(default_port)
                .unwrap_or(origin)
                .to_owned())
        }
        _ => {
            Err("write a scheme and a host without a path, such as https://example.com".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_kept_as_a_browser_sends_it() {
        assert_eq!(
            origin("https://a.example:443/").unwrap(),
            "https://a.example"
        );
        assert_eq!(
            origin("http://localhost:3000").unwrap(),
            "http://localhost:3000"
        );
        for bad in [
            "*",
            "null",
            "a.example",
            "https://*.example",
            "https://a.example/app",
        ] {
            assert!(origin(bad).is_err(), "{bad}");
        }
    }
}
