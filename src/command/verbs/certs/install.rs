//! `margay certs install`: puts a node's certificates into its data directory, where the node finds them without any
//! setting. It reads them from standard input, so that the key reaches a host or a container through one pipe, and
//! leaves no copy there.

use crate::local::data_directory::io_failure;
use crate::local::{certificates, settings};
use crate::terminal::{Console, Globals, Outcome, file_failure};
use clap::Args;
use margay_engine::codes::{Code, Exit, Failure, program};
use margay_tls::Bundle;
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
        let mut layers = settings::base_layers(globals);
        if let Some(data) = &self.data {
            layers.add_flag("data", data.clone(), "--data");
        }
        let data = settings::resolve(console, &layers)?.data;
        if stdin().is_terminal() {
            let reason = "it reads the certificates from standard input";
            return Err(Failure::new(Code::Misused)
                .with("reason", reason)
                .remedy(USAGE));
        }
        let bundle = Bundle::read(Path::new("standard input"), stdin().lock());
        let bundle = bundle.map_err(|error| file_failure(&error).remedy(USAGE))?;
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
