//! `margay debug bundle`: collects diagnostics from all nodes into one archive, the *bundle*, for a maintainer.
//!
//! The subcommand requests the nodes' status, settings and diagnostic logs. It requests neither the users' data nor TLS
//! private keys. However, the bundle includes the panic messages of state machines, which may quote users' data.
//!
//! A bundle is needed most when the cluster is unhealthy. The nodes are therefore asked in parallel, and a failed
//! request is merely listed in `missing.txt`. The exception is a denial of access, which makes the subcommand fail.

use super::status;
use crate::cluster::{endpoint_failure, in_parallel};
use crate::terminal::{Console, Globals, Outcome, counted, date, rough_size, version};
use clap::{Args, Subcommand};
use margay_client::operator::{Deadline, OperatorError, Question, ask, ask_cluster};
use margay_engine::codes::{Code, Exit, Failure, program};
use margay_types::GroupId;
use margay_wire::Refusal;
use margay_wire::admin::access::AccessListRequest;
use margay_wire::admin::audit::AuditRequest;
use margay_wire::admin::diagnosis::DiagnosisRequest;
use margay_wire::admin::{
    ChangeListRequest, KnownNodesRequest, LogsRequest, NodeInfoRequest, QuorumsRequest,
    SettingsRequest, StatusRequest, UpgradeRequest, UsageRequest,
};
use serde::Serialize;
use std::io;
use std::path::{Path, PathBuf};

/// If the status of the whole cluster is unavailable, each node is asked for the status of at most this many of its
/// replicas.
const REPLICAS_MAX: u32 = 1_024;

/// Collect diagnostics for a bug report
#[derive(Args, Debug)]
pub(crate) struct Diagnose {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    Bundle(Bundle),
}

/// Save the state, log and settings of all nodes in one file, for a maintainer
#[derive(Args, Debug)]
#[command(after_help = program::short_commands("\
It has addresses and the names of keyspaces and principals, but no keys, values or private keys.
The message of a machine that has panicked is in it, so read it before you pass it on.

Examples:
  margay debug bundle
  tar -xf margay-bundle-*.tar.zst"))]
struct Bundle {
    /// The file; it must not exist yet [default: margay-bundle-TIME.tar.zst]
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
}

/// The JSON output of `margay debug bundle`.
#[derive(Serialize)]
struct Report {
    file: String,
    bytes: u64,
    files: usize,
    /// The parts that could not be collected, each with the reason.
    missing: Vec<String>,
}

/// The parts of a bundle that have been collected so far.
#[derive(Default)]
struct BundleContents {
    /// The name and the text of each file.
    files: Vec<(String, String)>,
    /// The parts that could not be collected, each with the reason.
    missing: Vec<String>,
    /// Set if a node has denied the operator access.
    denial: Option<Failure>,
}

impl Diagnose {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let Verb::Bundle(Bundle { to }) = &self.verb;
        let name = format!(
            "margay-bundle-{}",
            date(margay_tls::unix_seconds()).replace(['-', ':'], "")
        );
        let path = to
            .clone()
            .unwrap_or_else(|| format!("{name}.tar.zst").into());
        if path.as_os_str() == "-" {
            return Ok(console.usage_error("--to needs the name of a file"));
        }
        let BundleContents {
            mut files,
            missing,
            denial,
        } = gather(globals);
        if let Some(denial) = denial {
            return Err(denial.remedy("a bundle needs the role admin on '*'"));
        }
        files.push((
            "missing.txt".to_owned(),
            missing.iter().map(|it| format!("{it}\n")).collect(),
        ));
        let bytes = write_archive(&path, &name, &files).map_err(|error| {
            Failure::new(Code::ResultLost)
                .with("file", path.display())
                .with("reason", error)
                .remedy("name a new file with --to")
        })?;
        let report = Report {
            file: path.display().to_string(),
            bytes,
            files: files.len(),
            missing,
        };
        console.result(&report, |it| {
            let missing = it.missing.iter().map(|line| format!("\n  missing: {line}"));
            format!(
                "wrote {}: {}, {}{}",
                it.file,
                counted(it.files, "file"),
                rough_size(it.bytes),
                missing.collect::<String>()
            )
        });
        Ok(Exit::Done)
    }
}

/// Collects all parts of the bundle. After the cluster's status, runs one job for each node in parallel. If the status
/// was available, a further job (`None`) collects the cluster-wide parts.
fn gather(globals: &Globals) -> BundleContents {
    let mut contents = BundleContents::default();
    contents
        .files
        .push(("version.txt".to_owned(), format!("{}\n", version())));
    // Each element is a node's folder in the bundle, and its address. The status lists all nodes. If it is unavailable,
    // fall back to the endpoints that the command was given.
    let nodes: Vec<(String, String)> = match status::for_bundle(globals) {
        Ok((text, json, snapshot)) => {
            contents.files.push(("status.txt".to_owned(), text + "\n"));
            contents.add_json("status", &json);
            contents.add_json("map", &snapshot.map);
            for (node, status) in snapshot.up() {
                contents.add_json(&format!("node-{}/replicas", node.node), status);
            }
            snapshot
                .map
                .nodes
                .iter()
                .map(|it| {
                    (
                        format!("node-{}", it.node),
                        snapshot.contact_address(it).to_owned(),
                    )
                })
                .collect()
        }
        Err(failure) => {
            contents
                .missing
                .push(format!("status: {}", failure.summary()));
            globals
                .addresses()
                .into_iter()
                .enumerate()
                .map(|(at, it)| (format!("endpoint-{}", at + 1), it))
                .collect()
        }
    };
    let has_cluster_status = contents.missing.is_empty();
    let jobs: Vec<Option<&(String, String)>> = nodes
        .iter()
        .map(Some)
        .chain(has_cluster_status.then_some(None))
        .collect();
    for part in in_parallel(&jobs, |job| {
        job.map_or_else(
            || gather_cluster(globals),
            |(name, at)| gather_node(name, at, has_cluster_status, globals),
        )
    }) {
        contents.files.extend(part.files);
        contents.missing.extend(part.missing);
        contents.denial = contents.denial.or(part.denial);
    }
    contents
}

/// Collects the cluster-wide parts: the settings, the membership changes and the audit log.
fn gather_cluster(globals: &Globals) -> BundleContents {
    fn add_answer<Q: Question>(
        contents: &mut BundleContents,
        globals: &Globals,
        name: &str,
        question: &Q,
    ) {
        contents.add(
            name,
            ask_cluster(
                &globals.addresses(),
                question,
                Deadline::after(globals.timeout() / 2),
            ),
        );
    }
    let mut contents = BundleContents::default();
    add_answer(
        &mut contents,
        globals,
        "settings",
        &SettingsRequest::default(),
    );
    add_answer(
        &mut contents,
        globals,
        "changes",
        &ChangeListRequest::default(),
    );
    add_answer(&mut contents, globals, "audit", &AuditRequest::default());
    contents
}

/// Collects the parts about one node, in the bundle's folder `name`. `has_status` says whether the cluster's status was
/// available. If it was not, the node is also asked about its replicas.
fn gather_node(name: &str, address: &str, has_status: bool, globals: &Globals) -> BundleContents {
    let (mut contents, deadline) = (BundleContents::default(), globals.deadline());
    let file = |file: &str| format!("{name}/{file}");
    // A node has several shards (worker threads), and one of them may hang. Begin with the requests that the first
    // shard answers alone. The requests that wait for all shards come last.
    let info = ask(address, &NodeInfoRequest, deadline.share(2));
    let has_failed = info.is_err();
    contents.add(
        &if has_failed {
            format!("all of {name}")
        } else {
            file("node")
        },
        info,
    );
    if has_failed {
        return contents;
    }
    match ask(address, &DiagnosisRequest::default(), deadline.share(2)) {
        Ok(texts) => {
            let sanitize = |text: &str| text.replace(|it: char| !it.is_ascii_alphanumeric(), "-");
            contents.files.extend(
                texts
                    .into_iter()
                    .map(|(title, text)| (file(&sanitize(&title)) + ".txt", text)),
            );
        }
        Err(error) => contents.add_missing(&file("log"), error),
    }
    contents.add(
        &file("nodes"),
        ask(address, &KnownNodesRequest, deadline.share(2)),
    );
    contents.add(
        &file("grants"),
        ask(address, &AccessListRequest::default(), deadline.share(2)),
    );
    let half_timeout = || Deadline::after(globals.timeout() / 2);
    contents.add(
        &file("segments"),
        ask(address, &LogsRequest, half_timeout()),
    );
    contents.add(
        &file("links"),
        ask(address, &QuorumsRequest, half_timeout()),
    );
    contents.add(&file("usage"), ask(address, &UsageRequest, half_timeout()));
    contents.add(
        &file("versions"),
        ask(address, &UpgradeRequest::default(), half_timeout()),
    );
    if !has_status {
        let request = StatusRequest {
            from_group: GroupId::SYSTEM,
            groups_max: REPLICAS_MAX,
        };
        contents.add(&file("replicas"), ask(address, &request, half_timeout()));
    }
    contents
}

impl BundleContents {
    fn add<T: Serialize>(&mut self, name: &str, answer: Result<T, OperatorError>) {
        match answer {
            Ok(answer) => self.add_json(name, &answer),
            Err(error) => self.add_missing(name, error),
        }
    }

    fn add_json(&mut self, name: &str, answer: &impl Serialize) {
        match serde_json::to_string_pretty(answer) {
            Ok(text) => self.files.push((format!("{name}.json"), text + "\n")),
            Err(error) => self.missing.push(format!("{name}: {error}")),
        }
    }

    /// Records why the part `name` could not be collected. A denial of access is stored in `denial` instead.
    fn add_missing(&mut self, name: &str, error: OperatorError) {
        if error.refusal() == Some(&Refusal::DENIED) {
            self.denial = Some(endpoint_failure(error));
        } else {
            self.missing.push(format!("{name}: {error}"));
        }
    }
}

/// Writes `files` to a `.tar.zst` archive at `path`, inside a top-level `folder`, and returns the archive's size. Only
/// the owner may read the archive, and it appears at `path` only when it is complete.
fn write_archive(path: &Path, folder: &str, files: &[(String, String)]) -> io::Result<u64> {
    let absolute = std::path::absolute(path)?;
    let file = tempfile::NamedTempFile::new_in(absolute.parent().unwrap_or(&absolute))?;
    let mut archive = tar::Builder::new(zstd::Encoder::new(file, 0)?);
    for (name, text) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(margay_tls::unix_seconds());
        archive.append_data(&mut header, format!("{folder}/{name}"), text.as_bytes())?;
    }
    let file = archive
        .into_inner()?
        .finish()?
        .persist_noclobber(path)
        .map_err(|it| it.error)?;
    Ok(file.metadata()?.len())
}
