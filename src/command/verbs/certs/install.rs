//! `margay certs install`: puts a node's certificates into its data directory, where the node finds them without any
//! setting. It reads them from standard input, so that the key reaches a host or a container through one pipe, and
//! leaves no copy there.

use crate::local::data_directory::io_failure;
use crate::local::{certificates, identity, settings};
use crate::terminal::{Console, Globals, Outcome, file_failure};
use clap::Args;
use margay_engine::codes::{Code, Exit, Failure, program};
use margay_node::config::CERTIFICATE_FILES;
use margay_tls::{Bundle, Credentials, Files, Usage};
use serde::Serialize;
use std::io::{IsTerminal, stdin};
use std::path::Path;

const USAGE: &str = "cat NODE.crt NODE.key ca.crt | margay certs install --data DIR";

#[derive(Args, Debug)]
#[command(after_help = program::short_commands(&format!("Example, in this order:\n  {USAGE}")))]
pub(super) struct Install {
    /// Data directory of the node; it need not be formatted yet
    #[arg(long, value_name = "DIR")]
    data: Option<String>,
}

/// The JSON output of `margay certs install`.
#[derive(Serialize)]
struct Report {
    directory: String,
    hosts: Vec<String>,
    expires: String,
}

impl Install {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let data = settings::data_directory(console, globals, self.data.as_deref())?;
        if stdin().is_terminal() {
            let reason = "it reads the certificates from standard input";
            return Err(Failure::new(Code::Misused)
                .with("reason", reason)
                .remedy(USAGE));
        }
        let bundle = Bundle::read(Path::new("standard input"), stdin().lock());
        let bundle = bundle.map_err(|error| file_failure(&error).remedy(USAGE))?;
        require_same_cluster(&data, &bundle)?;
        certificates::install(&data, &bundle).map_err(|error| io_failure(&data, &error))?;
        let report = Report {
            directory: data.display().to_string(),
            hosts: bundle.certificate().hosts().to_vec(),
            expires: bundle.certificate().expiry(),
        };
        console.result(&report, |it| {
            let hosts = it.hosts.join(", ");
            format!(
                "{} has the certificate for {hosts}, valid until {}",
                it.directory, it.expires
            )
        });
        Ok(Exit::Done)
    }
}

/// Fails if `data` belongs to a member, and `bundle` is for another cluster. After a restart, the node would let in
/// that cluster's clients, and shut out its own.
fn require_same_cluster(data: &Path, bundle: &Bundle) -> Result<(), Failure> {
    let Ok(Some(member)) = identity::membership(data) else {
        return Ok(());
    };
    let named = bundle.certificate().cluster().unwrap_or_default();
    // A cluster may run on certificates with another name, and must be able to renew them.
    let [authorities, certificate, key] = CERTIFICATE_FILES.map(|name| data.join(name));
    let installed = Credentials::read(
        &Files::new(Some(authorities), certificate, key),
        Usage::Client,
    );
    let is_renewal = installed.is_ok_and(|it| it.certificate().cluster() == Some(named));
    if named == member.cluster_name || is_renewal {
        return Ok(());
    }
    let own = member.cluster_name;
    Err(Failure::new(Code::CertificateUnfit)
        .with(
            "reason",
            format!("it is for cluster {named}, and this node belongs to {own}"),
        )
        .with("changed", "nothing")
        .remedy(format!(
            "use the folder that `margay certs init --cluster {own}` has made"
        )))
}
