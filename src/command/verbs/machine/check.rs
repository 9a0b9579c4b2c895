//! `margay machine check`: checks before a rollout whether the application's own state machines in this binary can read
//! the existing data.
//!
//! A change to a machine's types could make the new binary misread stored bytes. The *shape* of the types describes how
//! they are serialised. The check compares the shapes in this binary with older shapes, from a cluster's nodes or from
//! a file. An incompatible difference is called a *break*.
//!
//! The check also fails on a *flaw*, which is a type that the encoding cannot represent correctly.

use crate::cluster::{NodeTypes, endpoint_failure, flaws_failure, incompatible_replicas};
use crate::terminal::{Console, Globals, Outcome, refused};
use clap::Args;
use margay_client::input::{REPORT_BYTES_MAX, read_file};
use margay_client::operator::{ask_cluster, locate};
use margay_engine::codes::{Code, Exit, Failure, program};
use margay_machine::Registry;
use margay_wire::admin::MapRequest;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Check the types of your own machines, and compare them with those that a cluster runs
#[derive(Args, Debug)]
#[command(after_help = program::short_commands("\
Run it with the new binary, before a node gets that. New operations, and new variants at the end of
an enum, are admitted after `margay upgrade finalize`. Any other change is refused: exit code 5."))]
pub(super) struct Check {
    /// Compare with the types in this file, and ask no cluster
    #[arg(long, value_name = "FILE")]
    against: Option<PathBuf>,

    /// Write the types of this binary to a file, and ask no cluster
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,
}

/// The types of one machine, in the format of `--save` and `--against`.
#[derive(Serialize, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
struct SavedTypes {
    machine: String,
    version: u32,
    /// The encoded shape of the types, in hexadecimal.
    shape: String,
    /// The machine's encoded default options, in hexadecimal.
    options: String,
}

/// The JSON output of `margay machine check`.
#[derive(Serialize)]
struct Report {
    machines: Vec<MachineResult>,
}

/// The result for one state machine.
#[derive(Serialize)]
struct MachineResult {
    name: &'static str,
    /// Whether older types of this machine were available for the comparison.
    is_compared: bool,
    /// Descriptions of the compatible additions to the types, such as new operations.
    additions: BTreeSet<String>,
}

impl Check {
    pub(super) const fn asks_cluster(&self) -> bool {
        self.against.is_none() && self.save.is_none()
    }

    pub(super) fn execute(
        &self,
        console: &Console,
        globals: &Globals,
        registry: &Registry,
    ) -> Outcome {
        let mut breaks = BTreeSet::new();
        let older = match &self.against {
            Some(path) => read(path)?,
            None if self.asks_cluster() => fetch_cluster_types(globals, registry, &mut breaks)?,
            None => BTreeSet::new(),
        };
        let missing = older
            .iter()
            .filter(|it| registry.version(&it.machine).is_err());
        breaks.extend(missing.map(|it| format!("{}: this binary does not have it", it.machine)));
        let own = || registry.names().filter(|it| registry.types(it).is_some());
        let machines = own()
            .map(|name| compare_types(registry, name, &older, &mut breaks))
            .collect();
        if !breaks.is_empty() {
            let failure = breaks
                .into_iter()
                .fold(Failure::new(Code::TypesChanged), |all, it| {
                    all.with("change", it)
                });
            return Err(failure.remedy(
                "undo that; add a new operation instead, or convert the state in a new version",
            ));
        }
        for (name, types) in own().filter_map(|it| Some((it, registry.types(it)?))) {
            let flaws: Vec<String> = types.flaws().iter().map(ToString::to_string).collect();
            if !flaws.is_empty() {
                return Err(flaws_failure(name, &flaws));
            }
        }
        if let Some(path) = &self.save {
            let saved: Vec<SavedTypes> = own()
                .filter_map(|name| {
                    Some(SavedTypes::new(
                        name,
                        registry.version(name).ok()?,
                        registry.types(name)?.shape(),
                        &registry.default_options(name),
                    ))
                })
                .collect();
            let text = serde_json::to_string_pretty(&saved).expect("its keys are text") + "\n";
            std::fs::write(path, text)
                .map_err(|it| refused::about("file", path.display()).because(it))?;
        }
        console.result(&Report { machines }, text);
        Ok(Exit::Done)
    }
}

impl SavedTypes {
    fn new(machine: &str, version: u32, shape: &[u8], options: &[u8]) -> Self {
        Self {
            machine: machine.to_owned(),
            version,
            shape: const_hex::encode(shape),
            options: const_hex::encode(options),
        }
    }
}

/// Decodes hexadecimal digits. Returns an empty vector if the digits are invalid. A damaged shape is still detected,
/// because an empty shape fails the comparison.
fn decode_hex(digits: &str) -> Vec<u8> {
    const_hex::decode(digits).unwrap_or_default()
}

/// Compares the machine `name` of this binary with its entries in `older`, and adds the incompatibilities to `breaks`.
fn compare_types(
    registry: &Registry,
    name: &'static str,
    older: &BTreeSet<SavedTypes>,
    breaks: &mut BTreeSet<String>,
) -> MachineResult {
    let types = registry.types(name).expect("it was inspected");
    let (oldest, newest) = registry.versions(name).expect("it is registered");
    let mut result = MachineResult {
        name,
        is_compared: false,
        additions: BTreeSet::new(),
    };
    for SavedTypes { version, .. } in older
        .iter()
        .filter(|it| it.machine == name && !(oldest..=newest).contains(&it.version))
    {
        breaks.insert(format!(
            "{name}: this binary has the versions {oldest} to {newest}, and not {version}; \
             see `VERSION_OLDEST` and `VERSION`"
        ));
    }
    for saved in older.iter().filter(|it| it.machine == name) {
        let compared = types.compare(saved.version, &decode_hex(&saved.shape));
        if registry.refuses_options(name, saved.version, &decode_hex(&saved.options)) {
            breaks.insert(format!(
                "{name}: the options of version {} cannot be read: implement `options_of`",
                saved.version
            ));
        }
        breaks.extend(compared.breaks.iter().map(|it| format!("{name}: {it}")));
        result.is_compared = true;
        result.additions.extend(compared.additions);
    }
    result
}

fn read(path: &Path) -> Result<BTreeSet<SavedTypes>, Failure> {
    let refusal = |reason: String| refused::about("file", path.display()).because(reason);
    let bytes = read_file(path, REPORT_BYTES_MAX).map_err(|it| {
        Failure::new(Code::FileUnreadable)
            .with("file", path.display())
            .with("reason", it)
    })?;
    serde_json::from_slice(&bytes)
        .map_err(|it| refusal(format!("`machine check --save` has not written it: {it}")))
}

/// Fetches the types of the state machines that the cluster's keyspaces use, from the cluster's nodes.
///
/// A node may already run the types of this binary. Comparing with that node finds no difference, even if the types do
/// not match the stored data. So if such a node reports that it cannot run a replica, this function adds the report to
/// `breaks`.
fn fetch_cluster_types(
    globals: &Globals,
    registry: &Registry,
    breaks: &mut BTreeSet<String>,
) -> Result<BTreeSet<SavedTypes>, Failure> {
    let (endpoints, deadline) = (globals.addresses(), globals.deadline());
    let map = ask_cluster(&endpoints, &MapRequest, deadline).map_err(endpoint_failure)?;
    let addresses = locate(&endpoints, &map.nodes, deadline);
    let node_types = NodeTypes::ask(
        addresses
            .iter()
            .map(|(node, address)| (*node, address.as_str())),
        deadline.share(2),
    );
    for (node, machine, text) in incompatible_replicas(&endpoints, &map, deadline.share(2)) {
        let own = registry.types(&machine).map(|it| it.shape());
        if node_types
            .of_machine(&machine)
            .any(|it| it.0 == node && Some(&*it.1.shape) == own)
        {
            breaks.insert(format!("{machine}: {text}"));
        }
    }
    let used = map
        .keyspaces
        .iter()
        .flat_map(|it| node_types.of_machine(&it.machine))
        .filter(|it| !it.1.shape.is_empty());
    Ok(used
        .map(|(_, it)| SavedTypes::new(&it.name, it.version, &it.shape, &it.options))
        .collect())
}

fn text(report: &Report) -> String {
    let line = |result: &MachineResult| {
        let additions = Vec::from_iter(result.additions.iter().cloned()).join("; ");
        match (result.is_compared, additions.is_empty()) {
            (false, _) => format!(
                "{}: no flaws; NOT COMPARED, there are no older types",
                result.name
            ),
            (true, true) => format!("{}: compatible", result.name),
            (true, false) => format!("{}: compatible, with additions: {additions}", result.name),
        }
    };
    match &report.machines[..] {
        [] => "this binary has only the machines that come with Margay".to_owned(),
        machines => Vec::from_iter(machines.iter().map(line)).join("\n"),
    }
}
