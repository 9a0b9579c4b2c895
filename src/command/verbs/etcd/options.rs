//! Defines the command-line options of a door (a proxy that serves etcd's API). The subcommands `etcd` and
//! `generate systemd --etcd` take them, and so does a node's setting `etcd.options`. `dev --etcd` runs its door with
//! `--create` alone.

use crate::local::door::{self, Admission, address};
use crate::terminal::argument_value;
use clap::Args;
use margay_doors::etcd::Retention;
use margay_engine::codes::{Code, Failure};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::time::Duration;

/// The address to which etcd's clients connect by default.
pub(crate) const LISTEN_DEFAULT: SocketAddr =
    SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 2379);
const KEYSPACE_DEFAULT: &str = "etcd";
/// The value of `--tls-min-version` that admits TLS 1.2.
const TLS12: &str = "TLS1.2";
/// The value of `--auto-compaction-mode` that measures the retention in revisions instead of time.
const BY_REVISION: &str = "revision";
/// The upper limit of `--max-request-bytes`. The door sends a large write to the state machine `kv` in pieces. This
/// limit is less than half of the total that `kv` accepts that way (`UPLOAD_BYTES_MAX`).
const REQUEST_BYTES_MAX: u32 = 120 << 20;

/// Where a door listens, and what it serves.
#[derive(Args, Debug, Default)]
pub(crate) struct DoorOptions {
    /// Addresses for its clients [default: 127.0.0.1:2379]
    #[arg(long, value_name = "IP:PORT,..", value_delimiter = ',', value_parser = address)]
    pub(crate) listen: Vec<SocketAddr>,

    /// Addresses for metrics and probes alone, without TLS
    #[arg(long, value_name = "IP:PORT,..", value_delimiter = ',', value_parser = address)]
    pub(super) listen_metrics: Vec<SocketAddr>,

    /// The node that has started it
    #[arg(long, hide = true, value_name = "NUMBER")]
    pub(super) node: Option<u16>,

    /// Keyspace to serve [default: etcd]
    #[arg(long, value_name = "NAME", value_parser = argument_value::name)]
    keyspace: Option<String>,

    /// Create the keyspace if it is missing, and serve it empty
    #[arg(long)]
    pub(super) create: bool,

    /// Fail if the keyspace is missing, which is the default
    #[arg(long, hide = true, conflicts_with = "create")]
    no_create: bool,

    /// URLs of all doors, this one first [default: as addressed]
    #[arg(long, value_name = "URL,..", value_delimiter = ',', value_parser = url)]
    pub(crate) advertise: Vec<String>,

    /// How often idle watchers may get the revision [default: 5s]
    #[arg(long, value_name = "TIME", value_parser = argument_value::time)]
    pub(super) progress_interval: Option<Duration>,

    /// Threads for calls [default: half the processors, 2 to 8]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=64))]
    pub(super) threads: Option<u8>,

    /// Operations in one branch of a transaction [default: 128]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(super) max_txn_ops: Option<u32>,

    /// Size of one write, up to 120MiB [default: 1536KiB]
    #[arg(long, value_name = "SIZE", value_parser = parse_request_bytes)]
    pub(super) max_request_bytes: Option<u32>,

    /// Raise the limit of the keyspace at the start [default: leave it]
    #[arg(long, value_name = "SIZE", value_parser = margay_client::input::size)]
    pub(crate) quota_backend_bytes: Option<u64>,

    /// Compact older history: 30m, or a number of hours
    #[arg(long, value_name = "TIME")]
    auto_compaction_retention: Option<String>,

    /// With revision, that is a number of revisions [default: periodic]
    #[arg(long, value_name = "MODE", value_parser = ["periodic", BY_REVISION])]
    #[arg(hide_possible_values = true)]
    auto_compaction_mode: Option<String>,

    /// Seconds for which an idle token is valid [default: 300]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) auth_token_ttl: Option<u32>,

    /// Tell status, members and alarms without a login, as old etcd does
    #[arg(long)]
    pub(super) open_status: bool,

    /// With users, status, members and alarms need a login, which is the default
    #[arg(long, hide = true, conflicts_with = "open_status")]
    require_login: bool,

    /// Without a quorum, give snapshots that may lack writes
    #[arg(long)]
    pub(super) allow_stale_snapshot: bool,

    /// TLS1.2 lets older clients in [default: TLS1.3]
    #[arg(long, value_name = "VERSION", requires = "cert_file", value_parser = [TLS12, "TLS1.3"])]
    #[arg(hide_possible_values = true)]
    tls_min_version: Option<String>,

    #[command(flatten)]
    pub(crate) admission: Admission,

    /// The common name in a client's certificate is a user
    #[arg(long, value_name = "true", requires = "trusted_ca_file", value_parser = ["true"])]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(hide_possible_values = true)]
    pub(super) client_cert_auth: Option<String>,
}

impl DoorOptions {
    /// Returns the default options plus `--create`.
    pub(crate) fn creating() -> Self {
        Self {
            create: true,
            ..Self::default()
        }
    }

    pub(crate) fn keyspace(&self) -> &str {
        self.keyspace.as_deref().unwrap_or(KEYSPACE_DEFAULT)
    }

    /// Returns the first URL of `--advertise` without its scheme. This is the address at which clients reach this door.
    /// Returns `None` without `--advertise`.
    pub(crate) fn advertised(&self) -> Option<String> {
        let (_, host) = self.advertise.first()?.split_once("://")?;
        Some(host.to_owned())
    }

    pub(super) fn allows_tls12(&self) -> bool {
        self.tls_min_version.as_deref() == Some(TLS12)
    }

    /// Returns how much history automatic compaction retains. Returns `None` if automatic compaction is off, which is
    /// the case if `--auto-compaction-retention` is absent or 0, as in etcd.
    ///
    /// # Errors
    /// Fails if the retention is not valid for `--auto-compaction-mode`.
    pub(crate) fn retention(&self) -> Result<Option<Retention>, Failure> {
        let text = self.auto_compaction_retention.as_deref().unwrap_or("0");
        let retention = match (text.parse::<u32>(), self.auto_compaction_mode.as_deref()) {
            (Ok(0), _) => Ok(None),
            (Ok(count), Some(BY_REVISION)) => Ok(Some(Retention::Revisions(count.into()))),
            (Ok(hours), _) => Ok(Some(Retention::Time(Duration::from_hours(hours.into())))),
            (Err(_), Some(BY_REVISION)) => Err("it must be a number of revisions".to_owned()),
            (Err(_), _) => argument_value::time_or_zero(text)
                .map(|it| (!it.is_zero()).then_some(Retention::Time(it))),
        };
        retention.map_err(|reason| {
            let failure = Failure::new(Code::Misused).with("option", "--auto-compaction-retention");
            failure.with("reason", reason)
        })
    }

    /// Binds the addresses, and returns the listeners for clients and the listeners for metrics, in that order. There
    /// is at least one listener for clients.
    ///
    /// # Errors
    /// Fails if other hosts could reach a client address, and the user has given neither `--trusted-ca-file` nor
    /// `--insecure`. Also fails if the kernel refuses an address.
    pub(super) fn bind(&self) -> Result<[Vec<(TcpListener, SocketAddr)>; 2], Failure> {
        let option = self.node.map_or("--listen", |_| "etcd.listen");
        let default = self.listen.is_empty().then_some(LISTEN_DEFAULT);
        let for_clients = self.listen.iter().copied().chain(default);
        let for_clients = for_clients.map(|it| {
            door::bind(
                self.admission.check_listen_address(it)?,
                option,
                "an etcd with other data",
            )
        });
        let for_metrics = self
            .listen_metrics
            .iter()
            .map(|it| door::bind(*it, "--listen-metrics", "an etcd"));
        Ok([
            for_clients.collect::<Result<_, _>>()?,
            for_metrics.collect::<Result<_, _>>()?,
        ])
    }

    /// Converts the options that the user gave back into command-line arguments.
    ///
    /// The result omits the hidden `--node`. It also omits the options that the JSON gateway has too: `--listen` and
    /// those in `admission`.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let interval = self.progress_interval.map(humantime::format_duration);
        let advertise = Some(self.advertise.join(",")).filter(|it| !it.is_empty());
        let metrics = self.listen_metrics.iter().map(ToString::to_string);
        let given = [
            ("--keyspace", self.keyspace.clone()),
            ("--advertise", advertise),
            (
                "--listen-metrics",
                metrics.reduce(|all, it| format!("{all},{it}")),
            ),
            (
                "--auto-compaction-retention",
                self.auto_compaction_retention.clone(),
            ),
            ("--auto-compaction-mode", self.auto_compaction_mode.clone()),
            ("--threads", self.threads.map(|it| it.to_string())),
            ("--max-txn-ops", self.max_txn_ops.map(|it| it.to_string())),
            (
                "--max-request-bytes",
                self.max_request_bytes.map(|it| it.to_string()),
            ),
            (
                "--quota-backend-bytes",
                self.quota_backend_bytes.map(|it| it.to_string()),
            ),
            (
                "--auth-token-ttl",
                self.auth_token_ttl.map(|it| it.to_string()),
            ),
            ("--tls-min-version", self.tls_min_version.clone()),
            ("--client-cert-auth", self.client_cert_auth.clone()),
            ("--progress-interval", interval.map(|it| it.to_string())),
        ];
        let given = given.into_iter();
        let words = given.filter_map(|(flag, value)| Some(format!("{flag}={}", value?)));
        let flags = [
            self.create.then_some("--create"),
            self.no_create.then_some("--no-create"),
            self.open_status.then_some("--open-status"),
            self.require_login.then_some("--require-login"),
            self.allow_stale_snapshot
                .then_some("--allow-stale-snapshot"),
        ];
        words
            .chain(flags.into_iter().flatten().map(str::to_owned))
            .collect()
    }
}

/// Parses the value of `--max-request-bytes`.
fn parse_request_bytes(text: &str) -> Result<u32, String> {
    let bytes = u32::try_from(margay_client::input::size(text)?).ok();
    bytes
        .filter(|it| (1..=REQUEST_BYTES_MAX).contains(it))
        .ok_or_else(|| "it must be from 1 to 120MiB".to_owned())
}

/// Parses one URL of `--advertise`. Both `http` and `https` are accepted whatever the door's TLS options are, because
/// another proxy may be in front of the door.
fn url(text: &str) -> Result<String, String> {
    let url = text.trim().trim_end_matches('/');
    let host = url.strip_prefix("http://").or(url.strip_prefix("https://"));
    let is_host_char = |it: char| it.is_ascii_alphanumeric() || ".-_:[]".contains(it);
    let is_wildcard = |host: &str| {
        host.parse()
            .is_ok_and(|it: SocketAddr| it.ip().is_unspecified())
    };
    match host {
        Some(host) if is_wildcard(host) => {
            Err("write an address that clients can reach".to_owned())
        }
        Some(host) if host.chars().all(is_host_char) => Ok(url.to_owned()),
        Some(_) | None => {
            Err("write a URL without a path, such as http://10.0.0.1:2379".to_owned())
        }
    }
}
