//! `margay keyspace create`: creates a keyspace, which is a named set of Raft groups that run the same state machine.
//! Repeating the command does not create a second keyspace.
//!
//! Some features depend on the cluster's *rules*, which is the name for the cluster version that is in force.

use super::options;
use super::options_update::note_capacity_shortage;
use super::report::ReportKeyspace;
use crate::cluster::{CapacityNeeds, Usage};
use crate::cluster::{MachineOffers, endpoint_failure, read_map};
use crate::cluster::{flaws_failure, flaws_of};
use crate::terminal::{Console, Globals, Outcome, argument_value, counted, refused};
use clap::Args;
use margay_client::operator::{keyspace_create, keyspace_create_spread, slot_map};
use margay_engine::codes::{Exit, Failure, program};
use margay_engine::limits::{GROUPS_PER_KEYSPACE_MAX, REPLICAS_DEFAULT};
use margay_json::Catalog;
use margay_types::Rules;
use margay_wire::admin::Map;
use margay_wire::admin::{KeyspaceCreate, KeyspaceCreated, KeyspaceRefusal, SpreadCreated};
use serde::Serialize;
use std::ffi::OsString;

/// The approximate memory use of a replica that has no data.
const EMPTY_GROUP_BYTES: u64 = 12 << 10;
/// The smallest number of groups for which `require_capacity` makes its check. Fewer empty groups need too little
/// memory to matter: less than the gap between two of a node's memory pressure thresholds.
const GROUPS_CHECKED_MIN: u32 = 32;

/// Create a keyspace; safe to repeat
#[derive(Args, Debug)]
#[command(after_help = program::short_commands("\
--options can be repeated, or name one file of TOML or JSON. `margay machine show MACHINE` lists the
options. A machine that is not described takes only a file that its own codec has encoded.

Examples:
  margay keyspace create users --machine map
  margay keyspace create orders --machine map --groups 8 --spread --options state_bytes_max=64MiB"))]
pub(super) struct Create {
    /// Name of the keyspace
    #[arg(value_parser = argument_value::name)]
    name: String,

    /// Its machine, such as `map` for keys and values
    #[arg(long, value_parser = argument_value::name)]
    machine: String,

    /// Version of the machine to begin with [default: the one in force]
    #[arg(long, value_name = "N", default_value_t = 1, hide_default_value = true)]
    machine_version: u32,

    /// Number of groups, each with its own log and leader
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    groups: u32,

    /// Spread the keys over all groups, not only the first
    #[arg(long)]
    spread: bool,

    /// Number of copies of each group [default: 3, as nodes join]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    replicas: Option<u16>,

    /// Option of the machine, such as state_bytes_max=64MiB
    #[arg(long, value_name = "NAME=VALUE|FILE")]
    options: Vec<OsString>,
}

/// The JSON output.
#[derive(Serialize)]
struct CreateReport {
    /// Whether the keyspace existed already, so that nothing was created.
    existed: bool,
    /// Whether the keyspace's keys are spread over its groups.
    spread: bool,
    keyspace: ReportKeyspace,
}

impl Create {
    pub(super) fn execute(
        &self,
        console: &Console,
        globals: &Globals,
        catalog: &Catalog,
    ) -> Outcome {
        if self.machine == "kv" && self.groups > 1 {
            return Err(refused::keyspace(&self.name)
                .because("the machine `kv` has one group, which counts the revisions of all keys")
                .remedy("leave out --groups, or spread the keys with --machine map"));
        }
        let options = options::read(catalog, &self.machine, &[], &self.options)?;
        let map = read_map(globals)?;
        let offers = MachineOffers::ask(&map, &globals.addresses(), globals.timeout());
        let request = KeyspaceCreate {
            name: self.name.clone(),
            machine: self.machine.clone(),
            machine_version: match self.machine_version {
                // 1 is the default of `--machine-version`. The nodes' reports then decide which version to begin with.
                1 => offers.default_version(&self.machine),
                requested => requested,
            },
            options: options.bytes.clone(),
            groups: self.groups,
            // 0 lets the cluster choose the default number of replicas, which depends on the number of nodes.
            replicas: self.replicas.unwrap_or(0),
        };
        options.check(console, request.machine_version)?;
        self.require_capacity(&map)?;
        let answer = self.send_request(&request, globals)?;
        let (keyspace, existed) = match answer {
            KeyspaceCreated::Created(keyspace) => (keyspace, false),
            KeyspaceCreated::Existed(keyspace) => (keyspace, true),
            KeyspaceCreated::Refused(refusal) => {
                return Err(self.refused(&refusal, &offers, globals));
            }
        };
        let remark = offers.version_note(&self.machine, keyspace.machine_version);
        if let Some(remark) = remark.filter(|_| !existed && self.machine_version == 1) {
            console.note(&format!("note: {remark}"));
        }
        // The existing keyspace has the requested number of replicas, or the request would have been refused. But a
        // default number stays a default, which can grow. So tell the user that the flag had no effect.
        if existed && let Some(replicas) = self.replicas {
            console.note(&program::rename_commands(&format!(
                "note: the replicas of an existing keyspace are left as they are; \
                 to set their number: margay keyspace alter {} --replicas {replicas}",
                self.name
            )));
        }
        if !existed && self.replicas.map_or(map.nodes.len(), usize::from) == 2 {
            console.note("warning: a group of two replicas stops when either fails; three survive the loss of one");
        }
        if !existed && self.replicas.is_none() && map.nodes.len() < REPLICAS_DEFAULT.into() {
            console.note(&Self::growth_note());
        }
        if !existed && self.machine != "kv" && map.nodes.iter().any(|it| it.shards > 1) {
            let map = read_map(globals).ok();
            let note = map.and_then(|map| super::cores::idle_note(&map, &keyspace.groups));
            note.iter().for_each(|it| console.note(it));
        }
        if !existed && let Ok(map) = read_map(globals) {
            note_capacity_shortage(console, &map, &keyspace, &request.options);
        }
        let report = CreateReport {
            existed,
            spread: self.spread,
            keyspace: keyspace.into(),
        };
        console.result(&report, text);
        Ok(Exit::Done)
    }

    /// Returns a note for a keyspace that starts with fewer replicas than the default, because there are too few nodes.
    /// The note says how the keyspace gets the remaining replicas.
    fn growth_note() -> String {
        format!(
            "note: the keyspace has one replica per node; it grows to {REPLICAS_DEFAULT} as nodes join"
        )
    }

    /// Checks that the nodes have enough memory and disk space for the new groups. The check is skipped for a few
    /// groups, for more than the cluster accepts, and if the keyspace exists already.
    ///
    /// This client has to check, because a node that is short of memory would still accept the request. The request
    /// goes to group 0 (the metadata group), which is exempt from the node's memory pressure thresholds.
    fn require_capacity(&self, map: &Map) -> Result<(), Failure> {
        let is_checked = (GROUPS_CHECKED_MIN..=GROUPS_PER_KEYSPACE_MAX).contains(&self.groups);
        if !is_checked || map.keyspaces.iter().any(|it| it.name == self.name) {
            return Ok(());
        }
        let (usage, mut needs) = (Usage::of_map(map), CapacityNeeds::default());
        let replicas = self.replicas.unwrap_or(REPLICAS_DEFAULT).into();
        (0..self.groups).for_each(|_| needs.add_group(&usage, map, EMPTY_GROUP_BYTES, replicas));
        needs.require_capacity(&usage, map)
    }

    /// Sends the request to the cluster, and returns its answer.
    fn send_request(
        &self,
        request: &KeyspaceCreate,
        globals: &Globals,
    ) -> Result<KeyspaceCreated, Failure> {
        let (endpoints, timeout) = (globals.addresses(), globals.timeout());
        if !self.spread {
            return keyspace_create(&endpoints, request, timeout).map_err(endpoint_failure);
        }
        match keyspace_create_spread(&endpoints, request, timeout).map_err(endpoint_failure)? {
            SpreadCreated::Answered(answer) => Ok(answer),
            SpreadCreated::RulesNeeded(rules) => Err(self.rules_needed("--spread", rules)),
        }
    }

    /// Compares the request with the existing keyspace of the same name, and describes the first setting that differs.
    /// Returns `None` if no node reports that keyspace.
    fn fetch_difference(&self, globals: &Globals) -> Option<String> {
        let layout = slot_map(&globals.addresses(), globals.timeout()).ok()?;
        let existing = layout
            .map
            .keyspaces
            .iter()
            .find(|it| it.name == self.name)?;
        let is_spread = layout.slots.iter().any(|it| it.keyspace == self.name);
        Some(if existing.machine != self.machine {
            format!("machine {}, not {}", existing.machine, self.machine)
        } else if existing.groups.len() != self.groups as usize {
            format!(
                "{}, not {}",
                counted(existing.groups.len(), "group"),
                self.groups
            )
        } else if is_spread && !self.spread {
            "its keys spread over its groups (--spread)".to_owned()
        } else if !is_spread && self.spread && self.groups > 1 {
            "all keys in its first group (no --spread)".to_owned()
        } else if let Some(replicas) = self.replicas {
            // The map shows neither the options nor the wanted number of replicas, so either may be the cause.
            format!(
                "another number of replicas than {replicas}, or other --options at its creation"
            )
        } else {
            "other --options at its creation".to_owned()
        })
    }

    /// Returns the failure for a feature that needs newer rules than those in force. `feature` names the feature.
    fn rules_needed(&self, feature: &str, rules: Rules) -> Failure {
        refused::keyspace(&self.name)
            .because(format!(
                "{feature} needs rules {rules}, but older ones are in force"
            ))
            .remedy(
                "margay upgrade finalize   puts them in force once all nodes run the new version",
            )
    }

    fn unknown_machine(&self, offers: &MachineOffers<'_>) -> Failure {
        let failure = refused::keyspace(&self.name);
        let machine = match self.machine_version {
            0 | 1 => format!("the machine `{}`", self.machine),
            version => format!("version {version} of the machine `{}`", self.machine),
        };
        let names = offers.names();
        if !names.is_empty() && !names.contains(self.machine.as_str()) {
            return failure
                .because(format!("no server knows {machine}"))
                .with("machines", Vec::from_iter(names).join(", "))
                .remedy("name one of these, or run servers with a binary that registers it");
        }
        let reason =
            format!("no server knows {machine}, or its newest version is not in force yet");
        failure.because(reason).remedy(
            "run servers with a binary that registers it; after an upgrade: margay upgrade finalize",
        )
    }

    /// Converts the cluster's refusal into the failure for the user. For some refusals, this asks the nodes for
    /// details.
    fn refused(
        &self,
        refusal: &KeyspaceRefusal,
        offers: &MachineOffers<'_>,
        globals: &Globals,
    ) -> Failure {
        let failure = refused::keyspace(&self.name);
        match refusal {
            KeyspaceRefusal::Exists => failure
                .because("a keyspace with this name exists, but with other settings")
                .with(
                    "it has",
                    self.fetch_difference(globals)
                        .as_deref()
                        .unwrap_or("unknown ones"),
                )
                .remedy(format!(
                    "margay keyspace show {}   shows it; change it with `keyspace alter`, or take another name",
                    self.name
                )),
            KeyspaceRefusal::BadName => failure.because("a name has 1 to 64 of a-z A-Z 0-9 . _ -"),
            KeyspaceRefusal::UnknownMachine => {
                match &flaws_of(&globals.addresses(), &self.machine)[..] {
                    [] => self.unknown_machine(offers),
                    flaws => flaws_failure(&self.machine, flaws).with("changed", "nothing"),
                }
            }
            // The nodes cannot encode the default options of an older version, if a newer one has changed their type.
            KeyspaceRefusal::BadOptions if offers.newest(&self.machine) > Some(1) => failure
                .because("the machine's version in force does not accept these options")
                .remedy("if its options differ between versions, give --options with that version's binary")
                .remedy("margay upgrade status   shows the version in force"),
            KeyspaceRefusal::BadOptions => {
                failure.because("the machine does not accept these options")
            }
            KeyspaceRefusal::BadGroupCount {
                max: GROUPS_PER_KEYSPACE_MAX,
            } => failure
                .because(format!(
                    "a keyspace has 1 to {GROUPS_PER_KEYSPACE_MAX} groups"
                ))
                .remedy("create another keyspace if you need more"),
            KeyspaceRefusal::BadGroupCount { max } => failure.because(format!(
                "the cluster has room for {}",
                counted(*max as usize, "more group")
            )),
            KeyspaceRefusal::BadReplicaCount { max: 0 } => failure
                .because("too few nodes answer, so some of its groups would have no quorum")
                .remedy("margay status   shows the nodes that are down; start or replace them"),
            KeyspaceRefusal::BadReplicaCount { max } => failure
                .because(format!(
                    "a group can have at most {} here",
                    counted(usize::from(*max), "member")
                ))
                .remedy(
                    "each needs a node of its own, and most of those must answer: margay status",
                ),
        }
    }
}

fn text(report: &CreateReport) -> String {
    let verb = if report.existed { "exists" } else { "created" };
    let keyspace = &report.keyspace;
    let groups = counted(keyspace.groups.len(), "group");
    let mut text = format!(
        "keyspace {} {verb}: machine {} version {}, {groups}",
        keyspace.name, keyspace.machine, keyspace.machine_version
    );
    if keyspace.groups.len() > 1 {
        text += match report.spread {
            true => "; keys are spread over them",
            false => "; all keys are in the first (see --spread)",
        };
    }
    text
}
