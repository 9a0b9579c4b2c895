//! Builds and checks the command line of a node's child process, which is either an etcd proxy (*door*) or a JSON
//! gateway.
//!
//! The command line combines the operator's options from `etcd.options` or `gateway.options` with options that are
//! derived from the node, such as its address and its certificates.

use crate::local::door::{Admission, PROCESS_BYTES};
use crate::local::identity::Membership;
use crate::local::parent_node::ParentNode;
use crate::terminal::{Globals, file_failure};
use crate::verbs::gateway::Gateway;
use clap::{Args, Parser};
use margay_doors::Budget;
use margay_engine::codes::{Code, Failure};
use margay_node::config::{HttpTls, ProxyConfig, SecurityConfig, SecurityMode};
use margay_tls::{Credentials, Files, Usage};
use std::fmt::Display;

/// The options that the node supplies, and that the operator therefore must not give.
const RESERVED: [&str; 8] = [
    "--listen",
    "--endpoints",
    "-e",
    "--cluster",
    "--node",
    "--create",
    "--no-create",
    "--parent-node",
];

/// A child's command line, parsed as the child will parse it. `V` holds the options of the subcommand.
#[derive(Parser)]
struct ParsedArguments<V: Args> {
    #[command(flatten)]
    globals: Globals,
    #[command(flatten)]
    verb: V,
}

/// The command line of a child process, without the arguments that are known only once the node is a member of a
/// cluster.
#[derive(Clone)]
pub(super) struct ChildCommand {
    /// The arguments, beginning with the subcommand.
    arguments: Vec<String>,
    security: Option<SecurityConfig>,
    /// The memory that the child process may use in total.
    pub(super) memory_bytes: u64,
    /// The keyspace and the URL of a door, or `None` for a gateway.
    pub(super) etcd: Option<(String, String)>,
}

impl ChildCommand {
    /// Builds the command line. `setting` is `etcd.listen` or `gateway.listen`, and selects the kind of child. `door`
    /// holds the child's settings, even if the child is a gateway.
    ///
    /// `share_bytes` is the memory that the node offers to the child. The default of `--memory-budget` is derived from
    /// it.
    ///
    /// # Errors
    /// Fails if the child process would refuse its options. The files that the options name are not read yet.
    pub(super) fn new(
        (setting, door): (&str, &ProxyConfig),
        security: Option<&SecurityConfig>,
        share_bytes: u64,
    ) -> Result<Self, Failure> {
        let verb = setting.trim_end_matches(".listen");
        let mut command = Self {
            arguments: [&[verb.to_owned()], &door.options[..]].concat(),
            security: security.cloned(),
            memory_bytes: 0,
            etcd: None,
        };
        if let Some(flag) = RESERVED.iter().find(|it| command.has(it)) {
            return Err(command.refused(format!("`{flag}` comes from the other settings")));
        }
        command.add(
            "--listen",
            Vec::from_iter(door.listen.iter().map(ToString::to_string)).join(","),
        );
        match security {
            Some(security) => command.add_tls(security),
            None => command.add("--tls", "off"),
        }
        command.check_options(door)?;
        let (_, admission) = command.admission()?;
        let mut addresses = door.listen.iter();
        addresses
            .try_for_each(|it| admission.check_listen_address(*it).map(drop))
            .and_then(|()| admission.require_known_callers(security.is_some()))
            .map_err(|it| it.remedy(format!("these options go into `{verb}.options`")))?;
        let default_budget = share_bytes
            .saturating_sub(PROCESS_BYTES)
            .clamp(Budget::BYTES_MIN, Budget::DEFAULT_BYTES);
        command.add("--memory-budget", default_budget);
        command.memory_bytes = admission
            .memory_budget
            .unwrap_or(default_budget)
            .saturating_add(PROCESS_BYTES);
        Ok(command)
    }

    pub(super) fn verb(&self) -> &str {
        &self.arguments[0]
    }

    /// Reads the certificates, and returns a copy of this command line with `--caller-roles` added if necessary. The
    /// files may change while the node runs, so this is done before each start of the process.
    ///
    /// `--caller-roles` limits each caller to its own roles, instead of giving it all rights of the child. It is
    /// necessary in either of these cases:
    ///
    /// * The child accepts callers with certificates from the cluster's own certificate authorities.
    /// * The child is a gateway, and authenticates to the cluster with a node's certificate.
    ///
    /// # Errors
    /// Returns `CertificateUnfit` if a file cannot be used. Also fails if `--caller-roles` is needed, but
    /// `--trusted-ca-file` is not set.
    pub(super) fn with_certificates(&self) -> Result<Self, Failure> {
        let mut command = self.clone();
        let (globals, admission) = self.admission()?;
        let has_node_cert = uses_node_certificate(&globals)?;
        let is_gateway = self.etcd.is_none();
        if trusts_cluster_ca(&admission, self.security.as_ref())? || (is_gateway && has_node_cert) {
            if !self.has("--trusted-ca-file") {
                let reason = "callers would get all rights of the node: remove --insecure, \
                              or add --trusted-ca-file or a client's --tls-cert";
                return Err(self.refused(reason));
            }
            command.add_switch("--caller-roles");
        }
        Ok(command)
    }

    /// Returns the complete command line, including the arguments that connect the child to its node.
    ///
    /// # Errors
    /// Fails like [`Self::with_certificates`].
    pub(super) fn arguments(
        &self,
        node: &Membership,
        parent: &ParentNode,
    ) -> Result<Vec<String>, Failure> {
        let mut arguments = self.with_certificates()?.arguments;
        arguments.extend([
            format!("--endpoints={}", parent.address()),
            format!("--cluster={}", node.cluster_name),
            parent.argument(),
        ]);
        if self.etcd.is_some() {
            arguments.push(format!("--node={}", node.node));
        }
        Ok(arguments)
    }

    /// Adds the node's TLS settings as defaults. The `--tls*` options secure the child's connections to the cluster.
    /// The `--*-file` options secure the connections from its callers.
    fn add_tls(&mut self, security: &SecurityConfig) {
        let [certificate, key, authorities] = security.paths().map(|(_, it)| it.display());
        self.add(
            "--tls",
            if security.mode == SecurityMode::Mixed {
                "prefer"
            } else {
                "require"
            },
        );
        self.add("--tls-ca", &authorities);
        if !self.has("--tls-cert") {
            self.add("--tls-cert", &certificate);
            self.add("--tls-key", &key);
        }
        if !self.has("--cert-file") && !self.has("--insecure") {
            self.add("--cert-file", &certificate);
            self.add("--key-file", &key);
            self.add("--trusted-ca-file", &authorities);
        }
        if self.has("--cert-file") && security.http == HttpTls::OpenProbes {
            self.add_switch("--open-probes");
        }
    }

    /// Parses the command line. Returns two sets of options: the global options say how the child authenticates to the
    /// cluster, and `Admission` says which callers the child admits.
    fn admission(&self) -> Result<(Globals, Admission), Failure> {
        #[cfg(feature = "etcd")]
        if self.etcd.is_some() {
            let ParsedArguments { globals, verb } =
                self.parse::<crate::verbs::etcd::options::DoorOptions>()?;
            return Ok((globals, verb.admission));
        }
        let ParsedArguments { globals, verb } = self.parse::<Gateway>()?;
        Ok((globals, verb.into_admission()))
    }

    /// Checks the options that are specific to a door or to a gateway. For a door, also stores its keyspace and its URL
    /// in `self.etcd`. A URL with an empty host stands for the host of the node.
    fn check_options(&mut self, door: &ProxyConfig) -> Result<(), Failure> {
        if self.verb() == "gateway" {
            if door.listen.len() > 1 {
                let failure = Failure::new(Code::ValueRefused).with("setting", "gateway.listen");
                return Err(failure.with("reason", "a gateway listens on one address"));
            }
            return Ok(());
        }
        #[cfg(feature = "etcd")]
        {
            let options = self
                .parse::<crate::verbs::etcd::options::DoorOptions>()?
                .verb;
            options.retention()?;
            let scheme = if self.has("--cert-file") {
                "https"
            } else {
                "http"
            };
            let mut non_loopback = door.listen.iter().filter(|it| !it.ip().is_loopback());
            let url = match (options.advertise.first(), non_loopback.next()) {
                (Some(url), _) => url.clone(),
                (None, Some(non_loopback)) => format!("{scheme}://:{}", non_loopback.port()),
                (None, None) => format!("{scheme}://{}", door.listen[0]),
            };
            self.etcd = Some((options.keyspace().to_owned(), url));
            Ok(())
        }
        #[cfg(not(feature = "etcd"))]
        Err(self.refused(format!("this binary has no door for {:?}", door.listen)))
    }

    fn parse<V: Args>(&self) -> Result<ParsedArguments<V>, Failure> {
        ParsedArguments::<V>::try_parse_from(&self.arguments).map_err(|error| {
            if !error.use_stderr() {
                return self.refused("--help and --version start no process");
            }
            let text = error.to_string();
            let reason = text.split("\n\n").next().unwrap_or_default();
            self.refused(reason.trim_start_matches("error: "))
        })
    }

    fn has(&self, flag: &str) -> bool {
        (self.arguments.iter()).any(|it| it.split('=').next() == Some(flag))
    }

    /// Adds an option, unless the command line already has it. So the operator's own value takes precedence.
    fn add(&mut self, flag: &str, value: impl Display) {
        if !self.has(flag) {
            self.arguments.push(format!("{flag}={value}"));
        }
    }

    fn add_switch(&mut self, flag: &str) {
        if !self.has(flag) {
            self.arguments.push(flag.to_owned());
        }
    }

    fn refused(&self, reason: impl Display) -> Failure {
        let verb = self.verb();
        Failure::new(Code::ValueRefused)
            .with("setting", format!("{verb}.options"))
            .with("reason", reason)
            .remedy(format!("margay {verb} --help   lists the options"))
    }
}

/// Returns whether the child authenticates to the cluster with the certificate of a node. Such a certificate has all
/// rights.
fn uses_node_certificate(globals: &Globals) -> Result<bool, Failure> {
    let tls_options = globals.tls.explicit();
    let Some(certificate) = tls_options.certificate else {
        return Ok(false);
    };
    let files = Files::new(
        tls_options.authorities,
        certificate,
        tls_options.key.unwrap_or_default(),
    );
    let credentials = Credentials::read(&files, Usage::Client).map_err(|it| file_failure(&it))?;
    Ok(credentials.certificate().cluster().is_some())
}

/// Returns whether the child accepts callers whose certificates were signed by one of the cluster's authorities.
fn trusts_cluster_ca(
    admission: &Admission,
    security: Option<&SecurityConfig>,
) -> Result<bool, Failure> {
    let Some((callers, security)) = admission.certificates()?.zip(security) else {
        return Ok(false);
    };
    let node = Credentials::read(&security.files(), Usage::Node).map_err(|it| file_failure(&it))?;
    let callers = callers.current();
    Ok(node
        .authorities()
        .iter()
        .any(|it| callers.authorities().contains(it)))
}
