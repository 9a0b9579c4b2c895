//! `margay generate config`: prints a `margay.toml` for the nodes of a new cluster.
//!
//! The file is the packaged default configuration, plus the settings that let the nodes form the cluster by themselves.
//! Optionally, it also makes each node run an etcd proxy (*door*) or a JSON proxy (*gateway*).

mod draft;
#[cfg(feature = "etcd")]
mod etcd_file;
#[cfg(feature = "etcd")]
mod etcd_variables;
#[cfg(feature = "etcd")]
mod from_etcd;
#[cfg(feature = "etcd")]
mod pasting;
#[cfg(feature = "etcd")]
mod translation;

use crate::terminal::{Console, Globals, Outcome, date};
use crate::verbs::bootstrap::Bootstrap;
use clap::Args;
use draft::Draft;
use margay_client::input::Endpoint;
use margay_engine::codes::{Code, Exit, Failure, program};
use serde::Serialize;
use std::fmt::Write;

const PACKAGED_CONFIG: &str = include_str!("../../../../package/margay.toml");
/// The line of [`PACKAGED_CONFIG`] that sets the node's port.
const PACKAGED_LISTEN: &str = "\nlisten = \"[::]:7400\"";
/// How long after the file's generation blank nodes may use it to form a new cluster. This sets `cluster.found_until`
/// ("to found" as in "founding").
const FOUNDING_SECONDS: u64 = 60 * 60;

/// Print settings from which the nodes form a new cluster within an hour
#[derive(Args, Debug)]
#[command(after_help = program::short_commands("\
Exit code: 0, or 10 if the store or a certificate of etcd does not fit.

Examples:
  margay generate config --cluster prod --nodes n1,n2,n3 --etcd > margay.toml
  margay generate config --from-etcd /etc/default/etcd --etcd-data snapshot.db > margay.toml"))]
pub(super) struct ConfigFile {
    /// The nodes, by the addresses at which all others reach them
    #[arg(long, value_name = "HOST:PORT,..", value_delimiter = ',')]
    nodes: Vec<Endpoint>,

    /// Each node runs a door for the clients of etcd, at port 2379
    #[arg(long)]
    etcd: bool,

    /// The door waits for a restore, instead of creating an empty store
    #[arg(long, requires = "etcd")]
    no_create: bool,

    /// Each node runs a gateway, at port 7580
    #[arg(long)]
    gateway: bool,

    /// No TLS: whoever reaches a node can do everything
    #[arg(long)]
    insecure: bool,

    #[cfg(feature = "etcd")]
    #[command(flatten)]
    from: from_etcd::FromEtcd,
}

/// The JSON output of `margay generate config`.
#[derive(Serialize)]
struct Report {
    text: String,
    notes: Vec<String>,
    /// The problems that block a migration from etcd.
    misfits: Vec<String>,
}

impl ConfigFile {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let mut draft = Draft::default();
        let proxies = [
            (self.etcd, ["etcd.listen", "[::]:2379", "etcd.options"]),
            (
                self.gateway,
                ["gateway.listen", "[::]:7580", "gateway.options"],
            ),
        ];
        for (_, [listen, address, options]) in proxies.into_iter().filter(|it| it.0) {
            draft.settings.push((listen, address.into()));
            draft
                .settings
                .extend(self.insecure.then(|| (options, "--insecure".into())));
        }
        draft
            .settings
            .extend(self.no_create.then(|| ("etcd.create", false.into())));
        draft
            .settings
            .extend(self.insecure.then(|| ("security.mode", "off".into())));
        #[cfg(feature = "etcd")]
        self.from.add_to(&mut draft, console)?;
        draft.name = globals.cluster.clone().or(draft.name);
        if !self.nodes.is_empty() {
            draft.nodes = self.nodes.iter().map(ToString::to_string).collect();
        }
        draft.review_nodes();
        let report = Report {
            text: self.text(&draft)?,
            notes: draft.notes(),
            misfits: draft.blockers,
        };
        console.result(&report, |it| it.text.trim_end().to_owned());
        report.notes.iter().for_each(|it| console.note(it));
        report
            .misfits
            .iter()
            .for_each(|it| console.warn(&format!("does not fit: {it}")));
        Ok(match report.misfits.is_empty() {
            true => Exit::Done,
            false => Exit::ConditionFalse,
        })
    }

    /// Validates the draft, and returns the text of the configuration file.
    fn text(&self, draft: &Draft) -> Result<String, Failure> {
        let Some(name) = draft.name.as_deref().filter(|_| !draft.nodes.is_empty()) else {
            let reason = "it needs --cluster NAME and --nodes HOST,..";
            return Err(Failure::new(Code::Misused).with("reason", reason));
        };
        Bootstrap::new(name, &draft.nodes)?.check_addresses()?;
        draft.require_no_port_clash()?;
        let until = date(margay_tls::unix_seconds() + FOUNDING_SECONDS);
        let founding = [
            ("cluster.name", name.into()),
            ("cluster.nodes", draft.nodes.join(",").into()),
            ("cluster.found_until", until.into()),
        ];
        let is_for_tls = |line: &&str| {
            ["security.", "http.tls", "# Metrics"]
                .iter()
                .any(|it| line.starts_with(it))
        };
        let lines = PACKAGED_CONFIG
            .lines()
            .filter(|it| !(self.insecure && is_for_tls(it)));
        let mut text = Vec::from_iter(lines).join("\n").trim_end().to_owned();
        if let Some(port) = draft.common_port() {
            text = text.replace(PACKAGED_LISTEN, &format!("\nlisten = \"[::]:{port}\""));
        }
        text += "\n\n# Until this time, blank nodes found the cluster. Never extend it while disks are missing.\n";
        for (key, value) in founding.iter().chain(&draft.settings) {
            writeln!(text, "{key} = {value}").expect("a string takes any text");
        }
        for note in draft.notes() {
            write!(text, "\n# {}", note.replace(char::is_control, " "))
                .expect("a string takes any text");
        }
        Ok(text)
    }
}
