//! Code that the etcd proxy and the JSON gateway share: their options for TLS and memory, binding their port, and
//! handling signals.
//!
//! In this file, *door* means either of these servers, and *callers* are their clients. A `Store` holds a set of TLS
//! certificates.

use super::runtime_failure;

use crate::terminal::{file_failure, rough_size};
use clap::Args;
use margay_client::tls;
use margay_doors::Budget;
use margay_engine::codes::{Code, Failure};
use margay_node::runtime::host::{certificates, memory, resource_limits};
use margay_node::runtime::{Signals, listen};
use margay_tls::{Files, HostPolicy, Store, Usage};

use std::cell::Cell;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The memory that a door needs for itself, in addition to the budget for serving its callers.
pub(crate) const PROCESS_BYTES: u64 = 128 << 20;

/// Who may reach a door, and how much its callers may use.
#[derive(Args, Debug, Default)]
pub(crate) struct Admission {
    /// Serve TLS with this certificate
    #[arg(long, value_name = "FILE", requires = "key_file")]
    cert_file: Option<PathBuf>,

    /// Its key
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    key_file: Option<PathBuf>,

    /// Let in only clients with a certificate of these authorities
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    trusted_ca_file: Option<PathBuf>,

    /// Check clients' roles even if their authority is not the cluster's
    #[arg(long, requires = "trusted_ca_file")]
    caller_roles: bool,

    /// Answer probes in plain text, too
    #[arg(long, requires = "cert_file")]
    pub(crate) open_probes: bool,

    /// Let in whoever reaches the port, without a certificate
    #[arg(long)]
    pub(crate) insecure: bool,

    /// Answer for any host name, even on loopback without TLS
    #[arg(long)]
    allow_other_hosts: bool,

    /// Memory for its callers [default: half of the limit, up to 2GiB]
    #[arg(long, value_name = "SIZE", value_parser = parse_budget)]
    pub(crate) memory_budget: Option<u64>,
}

impl Admission {
    /// Checks that it is safe to listen on `address`, and returns it.
    ///
    /// # Errors
    /// Returns `DoorExposed` if other hosts could connect without a client certificate, unless `--insecure` is given.
    pub(crate) fn check_listen_address(&self, address: SocketAddr) -> Result<SocketAddr, Failure> {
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

    /// Checks that the door does not lend its certificate for the cluster to callers that have none. Even on loopback,
    /// every user of the host would otherwise get round the cluster's TLS. `has_certificate` says whether the door has
    /// one for the cluster.
    ///
    /// # Errors
    /// Returns `DoorExposed`, unless `--insecure` is given.
    pub(crate) fn require_known_callers(&self, has_certificate: bool) -> Result<(), Failure> {
        if self.insecure || self.trusted_ca_file.is_some() || !has_certificate {
            return Ok(());
        }
        Err(Failure::new(Code::DoorExposed)
            .with(
                "reason",
                "callers without a certificate would get the rights that the door has in the cluster",
            )
            .remedy("add --cert-file, --key-file and --trusted-ca-file,")
            .remedy("or add --insecure if you trust all users of this host"))
    }

    /// Returns the names in the `Host` header for which the door serves requests.
    pub(crate) const fn host_policy(&self) -> HostPolicy {
        match self.allow_other_hosts {
            true => HostPolicy::Any,
            false => HostPolicy::Auto,
        }
    }

    /// Raises the limit of open files as far as permitted, and returns the memory budget for callers.
    pub(crate) fn set_up_limits(&self) -> Budget {
        let (descriptors, limit_bytes) = (
            resource_limits::raise_limits().descriptors,
            memory::limit_bytes().unwrap_or(u64::MAX),
        );
        let budget = self
            .memory_budget
            .map_or(Budget::within(limit_bytes), Budget::new);
        tracing::info!(budget = %rough_size(budget.bytes() as u64), descriptors, "limits for callers");
        if budget.bytes() as u64 > limit_bytes.saturating_sub(PROCESS_BYTES) {
            tracing::warn!(
                "the process may use only {}: callers can make the kernel end it",
                rough_size(limit_bytes)
            );
        }
        budget
    }

    /// Loads the certificates with which the door serves TLS to its callers. Returns `None` if none are configured.
    ///
    /// # Errors
    /// Fails if a file is unreadable or invalid.
    pub(crate) fn certificates(&self) -> Result<Option<Arc<Store>>, Failure> {
        let Some((certificate, key)) = self.cert_file.clone().zip(self.key_file.clone()) else {
            return Ok(None);
        };
        let files = Files::new(self.trusted_ca_file.clone(), certificate, key);
        let store = Store::open(files, Usage::Server).map_err(|error| file_failure(&error))?;
        Ok(Some(Arc::new(store)))
    }

    /// Loads the door's certificates like `certificates`, and starts a thread that reloads them when their files
    /// change. That thread also reloads the certificate with which the door connects to the cluster.
    ///
    /// `addresses` lists `host:port` pairs. If the current certificate is valid for one of these hosts, a new
    /// certificate is rejected unless it is valid for that host too.
    ///
    /// # Errors
    /// Fails if a file is unreadable or invalid, or if the thread cannot be started.
    pub(crate) fn watched_certificates(
        &self,
        addresses: Vec<String>,
    ) -> Result<Option<Arc<Store>>, Failure> {
        let store = self.certificates()?;
        if let Some(store) = &store {
            store.keep_hosts_of(addresses);
            if let Some(cluster) = tls::default_store().filter(|_| !self.checks_roles(Some(store)))
            {
                store.keep_apart_from(cluster);
            }
        }
        let stores: Vec<Arc<Store>> = store.iter().cloned().chain(tls::default_store()).collect();
        if !stores.is_empty() {
            certificates::watch_and_warn(&stores).map_err(runtime_failure)?;
        }
        Ok(store)
    }

    /// Returns whether the door limits each caller to the roles of the name in its certificate. `callers` is the result
    /// of `certificates`.
    ///
    /// Roles are always checked if the door trusts an authority of the cluster. Otherwise a certificate that the nodes
    /// refuse would get all rights of the door.
    pub(crate) fn checks_roles(&self, callers: Option<&Arc<Store>>) -> bool {
        let shares_authority = |(callers, cluster): (&Arc<Store>, Arc<Store>)| {
            callers.current().shares_authority_with(&cluster.current())
        };
        self.caller_roles
            || callers
                .zip(tls::default_store())
                .is_some_and(shares_authority)
    }

    /// Converts the options back into command-line arguments. The options that name files are omitted; see `files`.
    pub(crate) fn arguments(&self) -> impl Iterator<Item = String> {
        let flags = [
            ("--caller-roles", self.caller_roles),
            ("--open-probes", self.open_probes),
            ("--insecure", self.insecure),
            ("--allow-other-hosts", self.allow_other_hosts),
        ];
        let flags = flags
            .into_iter()
            .filter(|(_, is_given)| *is_given)
            .map(|(flag, _)| flag.to_owned());
        self.memory_budget
            .map(|it| format!("--memory-budget={it}"))
            .into_iter()
            .chain(flags)
    }

    /// Returns the options that name files, each with its path if the user has given one.
    pub(crate) fn files(&self) -> [(&'static str, Option<PathBuf>); 3] {
        [
            ("--cert-file", self.cert_file.clone()),
            ("--key-file", self.key_file.clone()),
            ("--trusted-ca-file", self.trusted_ca_file.clone()),
        ]
    }
}

/// Binds a listening socket, and returns it with its local address.
///
/// The other two parameters are for the error message: `option` is the option that selects another address, and
/// `likely_holder` is the program that most likely uses the port.
///
/// # Errors
/// Returns `DoorNotListening` if the kernel refuses the address.
pub(crate) fn bind(
    address: SocketAddr,
    option: &str,
    likely_holder: &str,
) -> Result<(TcpListener, SocketAddr), Failure> {
    let bound = listen(address).and_then(|it| Ok((it.local_addr()?, it)));
    let (address, listener) = bound.map_err(|error| {
        Failure::new(Code::DoorNotListening)
            .with("address", address)
            .with("reason", error)
            .remedy(format!(
                "ss -ltnp   shows who has the port, perhaps {likely_holder}"
            ))
            .remedy(format!("stop that, or name another address with {option}"))
    })?;
    Ok((listener, address))
}

/// Blocks the signals that ask the process to stop, and returns a function that reports whether one has arrived. Call
/// this before any thread is started, because threads inherit the signal mask.
///
/// # Errors
/// Fails if the kernel refuses to block the signals.
pub(crate) fn block_stop_signals() -> Result<impl Fn() -> bool, Failure> {
    let signals = Signals::block_for_node().map_err(runtime_failure)?;
    // Reading a signal consumes it, so remember it for later calls.
    let is_signalled = Cell::new(false);
    Ok(move || {
        is_signalled
            .set(is_signalled.get() || signals.wait_timeout(Duration::ZERO).unwrap_or(true));
        is_signalled.get()
    })
}

/// Parses an address to listen on.
///
/// # Errors
/// Returns a description of the expected format if `text` is not an IP address with a port.
pub(crate) fn address(text: &str) -> Result<SocketAddr, String> {
    let format_hint = "write an IP address and a port, such as 127.0.0.1:2379 or [::1]:2379";
    text.parse().map_err(|_| format_hint.to_owned())
}

fn parse_budget(text: &str) -> Result<u64, String> {
    match margay_client::input::size(text)? {
        bytes @ Budget::BYTES_MIN.. => Ok(bytes),
        _ => Err(format!(
            "it must be at least {}MiB",
            Budget::BYTES_MIN >> 20
        )),
    }
}
