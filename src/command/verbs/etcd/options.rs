//! The options of a door, which `etcd`, `dev --etcd` and `generate systemd --etcd` share.

use crate::codes::{Code, Failure};
use crate::command::terminal::{argument_value, file_failure};
use clap::Args;
use margay_tls::{Files, Store, Usage};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Where the clients of etcd look unless they are told otherwise.
const LISTEN_DEFAULT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 2379);
const KEYSPACE_DEFAULT: &str = "etcd";

/// Where a door listens, and what it serves.
#[derive(Args, Debug, Default)]
pub(crate) struct DoorOptions {
    /// Address for the clients of etcd [default: 127.0.0.1:2379]
    #[arg(long, value_name = "IP:PORT", value_parser = address)]
    listen: Option<SocketAddr>,

    /// Keyspace to serve; created if it is missing [default: etcd]
    #[arg(long, value_name = "NAME", value_parser = argument_value::name)]
    keyspace: Option<String>,

    /// Fail if the keyspace is missing, as it is before a restore
    #[arg(long)]
    pub(super) no_create: bool,

    /// URLs of all doors, this one first [default: as addressed]
    #[arg(long, value_name = "URL,..", value_delimiter = ',', value_parser = url)]
    pub(super) advertise: Vec<String>,

    /// How often idle watchers may get the revision [default: 5s]
    #[arg(long, value_name = "TIME", value_parser = argument_value::time)]
    pub(super) progress_interval: Option<Duration>,

    /// Serve TLS with this certificate
    #[arg(long, value_name = "FILE", requires = "key_file")]
    cert_file: Option<PathBuf>,

    /// Its key
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    key_file: Option<PathBuf>,

    /// Let in only clients with a certificate of these authorities
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    trusted_ca_file: Option<PathBuf>,

    /// As in etcd, --trusted-ca-file already implies it
    #[arg(long, value_name = "true", requires = "trusted_ca_file", value_parser = ["true"])]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(hide_possible_values = true)]
    client_cert_auth: Option<String>,

    /// Listen beyond loopback, though clients need no certificate
    #[arg(long)]
    insecure: bool,
}

impl DoorOptions {
    /// The defaults, at this address.
    pub(crate) fn at(listen: SocketAddr) -> Self {
        Self {
            listen: Some(listen),
            ..Self::default()
        }
    }

    pub(crate) fn keyspace(&self) -> &str {
        self.keyspace.as_deref().unwrap_or(KEYSPACE_DEFAULT)
    }

    /// The address to listen on.
    ///
    /// # Errors
    /// Other machines could reach it, and the user has not agreed to that.
    pub(crate) fn address(&self) -> Result<SocketAddr, Failure> {
        let address = self.listen.unwrap_or(LISTEN_DEFAULT);
        if self.insecure
            || self.trusted_ca_file.is_some()
            || address.ip().to_canonical().is_loopback()
        {
            return Ok(address);
        }
        Err(Failure::new(Code::DoorExposed)
            .with("address", address)
            .with(
                "reason",
                "whoever reaches a door can read and change all its keys",
            )
            .remedy("listen on 127.0.0.1, or add --cert-file, --key-file and --trusted-ca-file,")
            .remedy("or add --insecure if you trust the whole network"))
    }

    /// The certificates for its clients, if it has any.
    ///
    /// # Errors
    /// A file is not fit.
    pub(crate) fn certificates(&self) -> Result<Option<Arc<Store>>, Failure> {
        let Some((certificate, key)) = self.cert_file.clone().zip(self.key_file.clone()) else {
            return Ok(None);
        };
        let files = Files::new(self.trusted_ca_file.clone(), certificate, key);
        let store = Store::open(files, Usage::Server).map_err(|error| file_failure(&error))?;
        Ok(Some(Arc::new(store)))
    }

    /// The options that name files, each with its file if it was given.
    pub(crate) fn files(&self) -> [(&'static str, Option<PathBuf>); 3] {
        [
            ("--cert-file", self.cert_file.clone()),
            ("--key-file", self.key_file.clone()),
            ("--trusted-ca-file", self.trusted_ca_file.clone()),
        ]
    }

    /// Listens. `option` is the one with which the user can name another address.
    ///
    /// # Errors
    /// As [`Self::address`], or the kernel refuses it.
    pub(crate) fn bind(&self, option: &str) -> Result<(TcpListener, SocketAddr), Failure> {
        let address = self.address()?;
        let bound = TcpListener::bind(address).and_then(|it| Ok((it.local_addr()?, it)));
        let (address, listener) = bound.map_err(|error| {
            Failure::new(Code::DoorNotListening)
                .with("address", address)
                .with("reason", error)
                .remedy("ss -ltnp   shows who has the port, perhaps an etcd")
                .remedy(format!("stop that, or name another address with {option}"))
        })?;
        Ok((listener, address))
    }

    /// The other options that the user has given, as arguments.
    pub(crate) fn words(&self) -> Vec<String> {
        let interval = self.progress_interval.map(humantime::format_duration);
        let advertise = Some(self.advertise.join(",")).filter(|it| !it.is_empty());
        let given = [
            ("--listen", self.listen.map(|it| it.to_string())),
            ("--keyspace", self.keyspace.clone()),
            ("--advertise", advertise),
            ("--progress-interval", interval.map(|it| it.to_string())),
        ];
        let given = given.into_iter();
        let words = given.filter_map(|(flag, value)| Some(format!("{flag}={}", value?)));
        words
            .chain(self.no_create.then(|| "--no-create".to_owned()))
            .chain(self.insecure.then(|| "--insecure".to_owned()))
            .collect()
    }
}

/// Reads an address to listen on.
///
/// # Errors
/// The form of addresses.
pub(crate) fn address(text: &str) -> Result<SocketAddr, String> {
    let form = "write an IP address and a port, such as 127.0.0.1:2379 or [::1]:2379";
    text.parse().map_err(|_| form.to_owned())
}

/// Reads the URL of a door. Its scheme is not checked, because a proxy may stand before the door.
fn url(text: &str) -> Result<String, String> {
    let url = text.trim().trim_end_matches('/');
    let host = url.strip_prefix("http://").or(url.strip_prefix("https://"));
    let is_plain = |it: char| it.is_ascii_alphanumeric() || ".-_:[]".contains(it);
    let is_any = |host: &str| {
        host.parse()
            .is_ok_and(|it: SocketAddr| it.ip().is_unspecified())
    };
    match host {
        Some(host) if is_any(host) => Err("write an address that clients can reach".to_owned()),
        Some(host) if host.chars().all(is_plain) => Ok(url.to_owned()),
        Some(_) | None => {
            Err("write a URL without a path, such as http://10.0.0.1:2379".to_owned())
        }
    }
}
