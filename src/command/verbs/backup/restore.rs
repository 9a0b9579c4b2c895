//! `margay restore`: makes keyspaces from a backup.
//!
//! ```text
//!   all keyspaces   read and check the files ──> ask the cluster for obstacles        nothing is changed so far
//!   each keyspace   create ──> fill each group ──> all have a quorum ──> open each group
//! ```

use super::above::{self, Above};
use super::filling::{Filling, Reached};
use super::manifest::Keys;
use super::nodes::{Nodes, is_deleted};
use super::pace::{self, Pace};
use super::plan::{self, Found, Source};
use margay_machine::Registry;

use crate::cluster::{MachineOffers, Named, Needs, Usage, node_names, operator_failure};

use crate::terminal::{Console, Globals, Outcome, argument_value, counted, refused, rough_size};
use crate::verbs::keyspace::{alter_restored, check_options};
use clap::Args;
use margay_client::operator::{Deadline, ask_cluster};
use margay_engine::codes::{Code, Exit, Failure, program};
use margay_engine::limits::REPLICAS_DEFAULT;
use margay_json::Catalog;
use margay_types::{GroupId, Rules};
use margay_wire::Refusal;
use margay_wire::admin::Map;
use margay_wire::admin::backup::{KeyspaceRestore, KeyspaceRestored};
use margay_wire::admin::{
    Intent, Keyspace, KeyspaceCreate, KeyspaceCreated, KeyspaceRefusal, Spread,
};
use serde::Serialize;
use std::ffi::OsString;
use std::path::PathBuf;

/// Make keyspaces from a backup; repeat it to go on after an interruption
#[derive(Args, Debug)]
#[command(after_help = program::short_commands("\
A restore replaces nothing: the names must be free. A keyspace serves once all of it is there.

Examples:
  margay restore --from /backups/monday
  margay restore --from /backups/monday --keyspace orders --as orders-monday"))]
pub(crate) struct Restore {
    /// Directory of the backup; repeat it for several stopped nodes
    #[arg(long, value_name = "DIR", required = true)]
    from: Vec<PathBuf>,
    /// Restore only this keyspace; can be repeated [default: all]
    #[arg(long, value_name = "NAME")]
    keyspace: Vec<String>,
    /// Give that keyspace another name
    #[arg(long = "as", value_name = "NAME", value_parser = argument_value::name, requires = "keyspace")]
    new_name: Option<String>,
    /// Copies of each group [default: 3 or more, or one per node]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    replicas: Option<u16>,
    /// Other options for that keyspace, as for `keyspace alter`
    #[arg(long, value_name = "NAME=VALUE|FILE", requires = "keyspace")]
    options: Vec<OsString>,

    /// Most bytes per second to send to the cluster, such as 20MiB
    #[arg(long, value_name = "SIZE", value_parser = pace::rate)]
    rate: Option<u64>,
    /// New versions and fences are above N, too; `now` uses the clock
    #[arg(long, value_name = "N", value_parser = Above::parse)]
    above: Option<Above>,
    /// Groups that a stopped node did not have begin empty
    #[arg(long)]
    empty_if_missing: bool,
    /// `spread` or `first-group`, if a stopped node did not know
    #[arg(long, value_enum, value_name = "WHERE", hide_possible_values = true)]
    keys: Option<Keys>,
}

/// One keyspace to restore.
struct Job {
    found: Found,
    sources: Vec<Option<Source>>,
    request: KeyspaceRestore,
    /// The value of `--replicas`.
    replicas: Option<u16>,
    /// The era that an earlier command must have asked for at least, so that this one goes on with it.
    era_of_repeat: u32,
}

/// What was restored, for programs.
#[derive(Serialize)]
struct Report {
    keyspaces: Vec<Restored>,
}

#[derive(Serialize)]
struct Restored {
    name: String,
    machine: String,
    /// Whether an earlier command had restored it, so that this one has left it alone.
    existed: bool,
    groups: Vec<u32>,
    /// Those of `groups` that the backup lacks. They have begun empty.
    empty_groups: Vec<u32>,
    replicas: usize,
    bytes: u64,
    /// The sessions in the backup, which have ended.
    sessions: usize,
}

impl Restore {
    pub(crate) fn execute(
        &self,
        console: &Console,
        globals: &Globals,
        catalog: &Catalog,
        machines: &Registry,
    ) -> Outcome {
        if self.keyspace.len() > 1 && (self.new_name.is_some() || !self.options.is_empty()) {
            let flag = if self.new_name.is_some() {
                "--as"
            } else {
                "--options"
            };
            return Ok(console.misused(&format!("{flag} takes exactly one --keyspace")));
        }
        let mut pace = Pace::new(console, self.rate);
        let all = plan::find(&self.from, &self.keyspace, &pace)?;
        let mut nodes = Nodes::find(globals)?;

        let jobs = all
            .into_iter()
            .map(|found| self.prepare(found, &nodes, &mut pace));
        let mut jobs = jobs.collect::<Result<Vec<Job>, Failure>>()?;
        let mut previous = None;
        for Job { request, .. } in &mut jobs {
            request.beside = previous.replace(request.asked.name.clone());
        }
        let offers = MachineOffers::ask(&nodes.map, &nodes.globals.addresses(), globals.timeout());
        let mut known = Vec::new();
        for job in &jobs {
            job.demand_machine(&offers, &nodes)?;
            check_options(catalog, machines, &job.request.asked, &self.options)?;
            known.push(job.ask(&nodes.globals, Intent::Plan)?);
        }
        let is_foreign = |job: &&Job| job.found.cluster != nodes.map.cluster.to_string();
        let mut new = jobs
            .iter()
            .zip(&known)
            .filter(|(_, it)| it.is_none())
            .map(|(job, _)| job);
        demand_room(new.clone(), &nodes.map)?;
        if let Some(job) = new.find(is_foreign).filter(|_| self.above.is_none()) {
            console.warn(&above::warning(&job.found.cluster));
        }
        pace.catch_signals();
        let mut keyspaces = Vec::new();
        for (job, known) in jobs.iter().zip(known) {
            let restored = job.run(known, &mut nodes, &mut pace)?;
            if jobs.len() > 1 && !restored.existed {
                pace.note(&format!("keyspace {} serves", restored.name));
            }
            if !restored.existed && !self.options.is_empty() {
                alter_restored(
                    console,
                    &nodes.globals,
                    catalog,
                    &restored.name,
                    &self.options,
                )?;
            }
            keyspaces.push(restored);
        }
        drop(pace);
        for restored in keyspaces.iter().filter(|it| !it.empty_groups.is_empty()) {
            console.warn(&empty_warning(restored));
        }
        if let Some(job) = jobs
            .first()
            .filter(|_| keyspaces.iter().all(|it| it.existed))
        {
            return Err(
                job.exists("it was restored from this backup already, and may have changed since")
            );
        }
        console.result(&Report { keyspaces }, text);
        Ok(Exit::Done)
    }

    fn prepare(&self, found: Found, nodes: &Nodes, pace: &mut Pace<'_>) -> Result<Job, Failure> {
        let keys = found.keys(self.keys)?;
        if !self.empty_if_missing {
            found.demand_all_groups()?;
        }
        let sources = found.check(pace)?;
        let outlines = || sources.iter().flatten().map(|it| &it.outline);
        let newest = outlines().max_by_key(|it| it.version);
        let newest = newest.ok_or_else(|| found.unfit("the backup has none of its groups"))?;
        let had = u16::try_from(found.keyspace.replicas).unwrap_or(0);
        let keeps_count = had > REPLICAS_DEFAULT && usize::from(had) <= nodes.map.nodes.len();
        let asked = KeyspaceCreate {
            name: self
                .new_name
                .clone()
                .unwrap_or_else(|| found.keyspace.name.clone()),
            machine: newest.machine.clone(),
            machine_version: newest.version,
            options: newest.options.clone(),
            groups: u32::try_from(sources.len()).unwrap_or(u32::MAX),
            replicas: self.replicas.unwrap_or(if keeps_count { had } else { 0 }),
        };
        let saved_era = outlines().map(|it| it.era).max().unwrap_or(0);
        let (era, era_of_repeat) = above::eras(self.above, saved_era, found.hours);
        let states = sources.iter().map(|it| it.as_ref().map(|it| it.hash));
        let mut request = KeyspaceRestore::new(asked, era, states.collect());
        request.spread = (keys == Keys::Spread).then_some(Spread::Even);
        Ok(Job {
            found,
            sources,
            request,
            replicas: self.replicas,
            era_of_repeat,
        })
    }
}

impl Job {
    /// Any node may get a replica, now or later.
    fn demand_machine(&self, offers: &MachineOffers<'_>, nodes: &Nodes) -> Result<(), Failure> {
        let KeyspaceCreate {
            machine,
            machine_version,
            ..
        } = &self.request.asked;
        let outlines = || self.sources.iter().flatten().map(|it| &it.outline);
        let oldest = outlines()
            .map(|it| it.version_oldest)
            .fold(*machine_version, u32::min);
        let rules = outlines().map(|it| it.rules).fold(Rules::FIRST, Rules::max);
        if let Some(in_force) = offers.rules_in_force().filter(|it| *it < rules) {
            return Err(self.rules_needed(rules).with("in force", in_force));
        }
        let lacking = offers.lacking(machine, oldest, *machine_version);
        if lacking.is_empty() {
            return Ok(());
        }
        let versions = match oldest == *machine_version {
            true => format!("version {oldest}"),
            false => format!("versions {oldest} to {machine_version}"),
        };
        Err(self
            .found
            .unfit(&format!("it needs {versions} of the machine `{machine}`"))
            .with("lacking on", node_names(&nodes.map, lacking))
            .remedy("run all nodes with a binary that has it; margay upgrade status   shows what they have"))
    }

    /// Asks group 0. Returns the keyspace, unless this is only a plan and there is none yet.
    fn ask(&self, globals: &Globals, intent: Intent) -> Result<Option<Keyspace>, Failure> {
        let mut request = self.request.clone();
        request.intent = intent;
        if intent == Intent::Plan {
            // A repeat that names no number goes on with any.
            request.asked.replicas = self.replicas.unwrap_or(0);
            request.era = self.era_of_repeat;
        }
        match ask_cluster(
            &globals.addresses(),
            &request,
            Deadline::after(globals.timeout()),
        ) {
            Ok(KeyspaceRestored::Answered(
                KeyspaceCreated::Created(it) | KeyspaceCreated::Existed(it),
            )) => Ok(Some(it)),
            Ok(KeyspaceRestored::Answered(KeyspaceCreated::Refused(refusal))) => {
                Err(self.refused(&refusal))
            }
            Ok(KeyspaceRestored::RulesNeeded(rules)) => Err(self.rules_needed(rules)),
            Ok(KeyspaceRestored::EarlierEra) => {
                Err(self.differs("with lower versions and fences than --above asks for"))
            }
            Ok(KeyspaceRestored::OtherKeys) => Err(self.differs("with other --keys")),
            Ok(KeyspaceRestored::OtherReplicas(count)) => {
                Err(self.differs(&format!("with --replicas {count}")))
            }
            Ok(KeyspaceRestored::NoEraLeft) => Err(self.found.unfit(
                "no versions and fences are left above those of the backup and of this cluster",
            )),
            Ok(KeyspaceRestored::Possible | _) => Ok(None),
            Err(error) if error.refusal() == Some(&Refusal::BadRequest) => {
                Err(self.rules_needed(Rules::RESTORING))
            }
            Err(error) => Err(operator_failure(error, Named::WithEndpoints)),
        }
    }

    /// `known` is the keyspace, if an earlier command has created it for these states.
    fn run(
        &self,
        known: Option<Keyspace>,
        nodes: &mut Nodes,
        pace: &mut Pace<'_>,
    ) -> Result<Restored, Failure> {
        let is_new = known.is_none();
        let keyspace = match known {
            Some(known) => Some(known),
            None => self.ask(&nodes.globals, Intent::Begin)?,
        };
        let keyspace = keyspace.ok_or_else(|| self.rules_needed(Rules::RESTORING))?;
        nodes.refresh();
        let sources = keyspace.groups.iter().zip(&self.sources);
        let groups: Vec<(GroupId, &Source)> = sources
            .filter_map(|(id, it)| Some((*id, it.as_ref()?)))
            .collect();
        let is_open = |&(group, source): &(GroupId, &Source)| {
            Filling {
                nodes,
                pace,
                group,
                source,
            }
            .reached()
                == Reached::Open
        };
        let existed = !is_new && groups.iter().all(is_open);
        if !existed {
            self.note_caveats(pace);
        }
        for goal in [Reached::Filled, Reached::Ready, Reached::Open] {
            for (done, &(group, source)) in groups.iter().enumerate() {
                pace.enter(done, groups.len());
                Filling {
                    nodes,
                    pace,
                    group,
                    source,
                }
                .reach(goal)
                .map_err(|it| self.unfinished(&it, &nodes.globals, &keyspace))?;
            }
        }
        let sources = keyspace.groups.iter().zip(&self.sources);
        let empty = sources.filter(|(_, source)| source.is_none());
        let empty_groups = empty.map(|(group, _)| group.number()).collect();
        Ok(Restored {
            empty_groups,
            replicas: keyspace
                .groups
                .first()
                .map_or(0, |it| nodes.members(*it).len()),
            name: keyspace.name,
            machine: keyspace.machine,
            existed,
            groups: keyspace.groups.iter().map(|it| it.number()).collect(),
            bytes: groups.iter().map(|(_, it)| it.saved.plain_bytes()).sum(),
            sessions: groups.iter().map(|(_, it)| it.outline.sessions).sum(),
        })
    }

    fn note_caveats(&self, pace: &Pace<'_>) {
        let name = &self.found.keyspace.name;
        for caveat in self
            .sources
            .iter()
            .flatten()
            .flat_map(|it| it.saved.caveats())
        {
            pace.note(&format!("note: in the backup of {name}, {caveat}"));
        }
    }

    /// If the keyspace is gone, its name may be that of somebody else's. Then nothing is to be deleted.
    fn unfinished(&self, cause: &Failure, globals: &Globals, keyspace: &Keyspace) -> Failure {
        let name = &self.request.asked.name;
        if is_deleted(globals, keyspace) {
            return refused::keyspace(name)
                .because("it was deleted while it was being restored")
                .remedy("if it is still wanted, restore it again, under a name that is free");
        }
        let failure = Failure::new(Code::RestoreUnfinished).with("keyspace", name);
        let failure = cause
            .facts()
            .fold(failure, |all, (key, value)| all.with(key, value));
        failure
            .remedy("repeat the command: it goes on where it was;")
            .remedy(format!("or give up: margay keyspace delete {name} --yes"))
    }

    fn exists(&self, reason: &str) -> Failure {
        refused::keyspace(&self.request.asked.name)
            .because(reason)
            .with("changed", "nothing")
            .remedy(format!(
                "restore it beside that one: --keyspace {} --as NAME",
                self.found.keyspace.name
            ))
            .remedy("or delete that one first, or name the other keyspaces with --keyspace")
    }

    /// An earlier command has created it for the same backup, and in another way.
    fn differs(&self, how: &str) -> Failure {
        let name = &self.request.asked.name;
        refused::keyspace(name)
            .because(format!("an earlier restore has created it {how}"))
            .with("changed", "nothing")
            .remedy(format!(
                "delete it first, with all that it has got since: margay keyspace delete {name}"
            ))
            .remedy("or go on with it as it is: repeat the earlier command")
    }

    fn rules_needed(&self, rules: Rules) -> Failure {
        self.found
            .unfit(&format!(
                "to restore it needs rules {rules}, but older ones are in force"
            ))
            .remedy(
                "margay upgrade finalize   puts them in force once all nodes run the new version",
            )
    }

    fn refused(&self, refusal: &KeyspaceRefusal) -> Failure {
        let KeyspaceCreate {
            name,
            machine,
            machine_version,
            groups,
            ..
        } = &self.request.asked;
        let failure = refused::keyspace(name);
        match refusal {
            KeyspaceRefusal::Exists => self.exists("a keyspace with this name exists"),
            KeyspaceRefusal::BadName => failure
                .because("this is no name for a keyspace")
                .remedy("give it one with --as"),
            KeyspaceRefusal::UnknownMachine => self
                .found
                .unfit(&format!(
                    "version {machine_version} of the machine `{machine}` is not in force"
                ))
                .remedy("run all nodes with a binary that has it, then: margay upgrade finalize"),
            KeyspaceRefusal::BadOptions => self.found.unfit(&format!(
                "the machine `{machine}` of the nodes does not accept its options"
            )),
            KeyspaceRefusal::BadGroupCount { max } => failure.because(format!(
                "it has {groups} groups, and the cluster has room for {max}"
            )),
            KeyspaceRefusal::BadReplicaCount { max } => failure
                .because(format!(
                    "with the nodes that answer, a group can have at most {max} members"
                ))
                .remedy("start the nodes that are down, or choose another number with --replicas"),
        }
    }
}

/// Refuses keyspaces that cannot fit, wherever their groups go.
fn demand_room<'a>(jobs: impl Iterator<Item = &'a Job>, map: &Map) -> Result<(), Failure> {
    let (usage, mut needs) = (Usage::of_map(map), Needs::default());
    for job in jobs {
        let replicas = Some(job.request.asked.replicas)
            .filter(|it| *it > 0)
            .unwrap_or(REPLICAS_DEFAULT);
        for source in job.sources.iter().flatten() {
            needs.add_group(&usage, map, source.saved.plain_bytes(), replicas.into());
        }
    }
    needs.demand_room(&usage, map)
}

fn empty_warning(restored: &Restored) -> String {
    let groups: Vec<String> = restored.empty_groups.iter().map(u32::to_string).collect();
    format!(
        "warning: keyspace {} lacks the data of {}, which began empty: {}",
        restored.name,
        counted(groups.len(), "group"),
        groups.join(" ")
    )
}

fn text(report: &Report) -> String {
    let line = |it: &Restored| match it.existed {
        true => format!(
            "keyspace {} was restored from this backup before, and is left as it is",
            it.name
        ),
        false => format!(
            "keyspace {} restored: machine {}, {} with {}, {}; {} ended",
            it.name,
            it.machine,
            counted(it.groups.len(), "group"),
            counted(it.replicas, "replica"),
            rough_size(it.bytes),
            counted(it.sessions, "session"),
        ),
    };
    report
        .keyspaces
        .iter()
        .map(line)
        .collect::<Vec<_>>()
        .join("\n")
}
