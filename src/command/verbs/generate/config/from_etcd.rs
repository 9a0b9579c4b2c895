//! `margay generate config --from-etcd`: converts the configuration of an etcd member into settings for a node with a
//! *door*, which is Margay's etcd proxy. The door serves a *store*, the keyspace that will hold etcd's data.
//!
//! With these settings, the door waits until etcd's data is imported, instead of creating an empty store. `--etcd-data`
//! and `--etcd-clients` also check whether the data will fit, and whether the door will accept the certificates.

use super::draft::{Draft, Severity};
use super::etcd_file;
use super::translation::Translation;
use crate::terminal::{Console, file_failure, rough_size};
use crate::verbs::backup::preview_import;
use crate::verbs::etcd::options::DoorOptions;
use clap::{Args, Parser};
use margay_client::input::{TEXT_BYTES_MAX, read_file};
use margay_engine::codes::{Code, Failure};
use margay_node::runtime::host::memory;
use margay_tls::client_fault;
use std::path::{Path, PathBuf};

/// The host should have this many times the size of the store in memory. That leaves room for a copy of the store
/// during a checkpoint or an import. It also covers the door's buffers, which by default may take up to a quarter of
/// the memory.
const MEMORY_FACTOR: u64 = 3;

#[derive(Args, Debug)]
#[command(next_help_heading = "Options for a move from etcd")]
// The conflicts hold for all these options. Otherwise clap would waive `requires` where `--from-etcd` is ruled out.
#[group(conflicts_with_all = ["etcd", "no_create"])]
pub(super) struct FromEtcd {
    /// The ETCD_* variables or the YAML of the member on this host
    #[arg(long, value_name = "FILE")]
    from_etcd: Option<PathBuf>,

    /// A snapshot or the member's directory: check store and certificates
    #[arg(long, value_name = "PATH", requires = "from_etcd")]
    etcd_data: Option<PathBuf>,

    /// Check these certificates of its clients, too
    #[arg(
        long,
        value_name = "FILE,..",
        value_delimiter = ',',
        requires = "from_etcd"
    )]
    etcd_clients: Vec<PathBuf>,
}

#[derive(Parser)]
struct DoorArguments {
    #[command(flatten)]
    door: DoorOptions,
}

impl FromEtcd {
    /// Adds the translated settings, notes and blocking problems to `draft`. Does nothing without `--from-etcd`.
    pub(super) fn add_to(&self, draft: &mut Draft, console: &Console) -> Result<(), Failure> {
        let Some(path) = &self.from_etcd else {
            return Ok(());
        };
        let failure = |code, reason: String| {
            Failure::new(code)
                .with("file", path.display())
                .with("reason", reason)
        };
        let bytes = read_file(path, TEXT_BYTES_MAX)
            .map_err(|it| failure(Code::FileUnreadable, it.to_string()))?;
        let settings = etcd_file::read(&bytes)
            .map_err(|it| failure(Code::FileMalformed, it).remedy(etcd_file::REMEDY))?;
        let etcd = Translation::of(settings.flags).map_err(|it| failure(Code::ValueRefused, it))?;
        let words = ["etcd"]
            .into_iter()
            .chain(etcd.options.iter().map(String::as_str));
        let first_line = |error: clap::Error| {
            error
                .to_string()
                .lines()
                .next()
                .unwrap_or_default()
                .to_owned()
        };
        let DoorArguments { door } = DoorArguments::try_parse_from(words)
            .map_err(|it| failure(Code::ValueRefused, first_line(it)))?;
        door.retention()
            .map_err(|it| failure(Code::ValueRefused, it.facts_line()))?;
        let listen = Vec::from_iter(etcd.listen.iter().map(ToString::to_string));
        draft.settings.extend([
            ("etcd.listen", listen.join(",").into()),
            ("etcd.create", false.into()),
            ("etcd.options", etcd.options_text().into()),
        ]);
        for (severity, text) in &etcd.notes {
            draft.note(*severity, text);
        }
        for name in &settings.ignored_variables {
            let (severity, text) = etcd_file::ignored_variable_note(name);
            draft.note(severity, text);
        }
        for (option, file) in door.admission.files() {
            if let Some(file) = file.filter(|it| it.is_relative()) {
                let text = format!(
                    "{option} has the relative path {}, and a node has another working directory than etcd: write the \
                     whole path into etcd.options",
                    file.display()
                );
                draft.note(Severity::Outage, text);
            }
        }
        if let Some(bytes) = door.quota_backend_bytes {
            let text = format!(
                "quota-backend-bytes stays in etcd.options, so each start of a door raises the limit of the store to \
                 at least {}; to keep a lower limit from `margay keyspace alter`, remove that option",
                rough_size(bytes)
            );
            draft.note(Severity::Task, text);
        }
        if let Some(data) = &self.etcd_data {
            let imported = preview_import(console, data)?;
            draft.etcd_voters = imported.voters;
            check_store(draft, imported.bytes, door.quota_backend_bytes);
            check_server_certificate(draft, &door);
        }
        for client in &self.etcd_clients {
            check_client(draft, etcd.option("trusted-ca-file"), client)?;
        }
        (draft.name, draft.nodes) = (etcd.name, etcd.nodes);
        Ok(())
    }
}

/// Notes the store's size, `bytes`. Adds a blocker if the store takes over half of the quota, or if this host has too
/// little memory for it.
fn check_store(draft: &mut Draft, bytes: u64, quota_bytes: Option<u64>) {
    let (size, needed) = (rough_size(bytes), MEMORY_FACTOR * bytes);
    draft.note(
        Severity::Task,
        format!("the store will take {size} in Margay, with 240 bytes for each version of a key"),
    );
    if let Some(quota) = quota_bytes.filter(|it| bytes > it / 2) {
        let quota = rough_size(quota);
        draft.blockers.push(format!(
            "{size} is over half of quota-backend-bytes, {quota}: raise or drop that option"
        ));
    }
    if let Some(limit) = memory::limit_bytes().filter(|it| *it < needed) {
        let (needed, limit) = (rough_size(needed), rough_size(limit));
        draft.blockers.push(format!(
            "a node with this store needs about {needed} of memory, and this host has {limit}"
        ));
    }
}

/// Checks that the door's server certificate loads and is valid for the advertised address. Adds a blocker if not.
fn check_server_certificate(draft: &mut Draft, door: &DoorOptions) {
    match (door.admission.certificates(), door.advertised()) {
        (Err(failure), _) => draft.blockers.push(failure.facts_line()),
        (Ok(Some(store)), Some(address)) if !store.current().certificate().is_for(&address) => {
            draft.blockers.push(format!(
                "cert-file is not for {address}, which clients are told to use"
            ));
        }
        (Ok(Some(_)), _) => draft.note(
            Severity::Task,
            "the door takes cert-file; let its user read key-file",
        ),
        (Ok(None), _) => {}
    }
}

/// Checks that the door would accept the client certificate in the file `client`, and adds a blocker if not.
/// `authorities` is the path of the trusted CA file. Without it, the door asks for no certificate.
fn check_client(
    draft: &mut Draft,
    authorities: Option<&str>,
    client: &Path,
) -> Result<(), Failure> {
    let name = client.display();
    let Some(authorities) = authorities else {
        draft.note(Severity::Remark, format!("{name} is not needed"));
        return Ok(());
    };
    match client_fault(Path::new(authorities), client).map_err(|it| file_failure(&it))? {
        Some(fault) => draft
            .blockers
            .push(format!("the door would refuse {name}: it {fault}")),
        None => draft.note(Severity::Remark, format!("the door takes {name}")),
    }
    Ok(())
}
