//! `margay restore`: creates keyspaces from a backup, or from a database file of etcd.
//!
//! The command first verifies the files of all keyspaces, and asks the cluster whether it can accept them. A damaged
//! file or a name conflict is thus found before the cluster is changed.
//!
//! The keyspaces are then restored one after the other, each in these steps:
//!
//! 1. Create the keyspace.
//! 2. Send its Raft groups their saved states, several groups at a time.
//! 3. Wait until a quorum of each group has the state.
//! 4. Open the groups for clients.

use super::cluster_data::{self, Part};
use super::era_floor::{self, EraFloor};
use super::import::{self, Summary};
use super::job::{RestoreJob, RestoredKeyspace};
use super::manifest::{KeyLayout, Manifest};
use super::moment;
use super::nodes::NodeConnections;
use super::pacer::{self, Pacer};
use super::plan::{self, KeyspaceBackup};
use super::source::Source;
use super::stream;
use crate::cluster::services::taken_port_warning;
use crate::cluster::{CapacityNeeds, MachineOffers, Usage, retry};
use crate::terminal::{Console, Globals, Outcome, argument_value, counted, rough_size};
use crate::verbs::keyspace::{alter_restored, check_options};
use clap::Args;
use margay_client::operator::Deadline;
use margay_engine::codes::{Code, Exit, Failure, program};
use margay_engine::limits::REPLICAS_DEFAULT;
use margay_json::Catalog;
use margay_machine::Registry;
use margay_node::runtime::resource_limits;
use margay_wire::admin::backup::KeyspaceRestore;
use margay_wire::admin::{Intent, Keyspace, KeyspaceCreate, Map, Spread};
use serde::Serialize;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// How long a restore waits for room. The nodes take a few seconds to free the room of a deleted keyspace.
const ROOM_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause between two checks for room.
const ROOM_PAUSE: Duration = Duration::from_millis(250);

/// Make keyspaces from a backup, or from a snapshot of etcd
#[derive(Args, Debug)]
#[command(after_help = program::short_commands("\
A restore replaces nothing: the names must be free. A keyspace serves once all of it is there.
After an interruption, repeat the command. Data from another cluster needs --above.

Examples:
  margay restore --from /backups/monday --above 0
  margay restore --from /backups/monday --keyspace orders --as orders-monday
  margay restore --from /backups/monday --with grants,settings
  age -d -i key.txt monday.tar.age | margay restore --from -
  margay restore --from snapshot.db --keep-revision 81422"))]
pub(crate) struct Restore {
    /// A backup, an etcd snapshot, or `-`; repeat it for several nodes
    #[arg(long, value_name = "PATH", required = true)]
    from: Vec<PathBuf>,
    /// Restore only this keyspace; can be repeated [default: all]
    #[arg(long, value_name = "NAME")]
    keyspace: Vec<String>,
    /// Also add the missing `grants` or `settings`, or both
    #[arg(
        long,
        value_enum,
        value_name = "PART,..",
        value_delimiter = ',',
        hide_possible_values = true
    )]
    with: Vec<Part>,
    /// The same, and restore no keyspace
    #[arg(
        long,
        value_enum,
        value_name = "PART,..",
        value_delimiter = ',',
        hide_possible_values = true
    )]
    #[arg(conflicts_with_all = ["with", "keyspace"])]
    only: Vec<Part>,
    /// With --only, show what would be added
    #[arg(long, requires = "only")]
    dry_run: bool,
    /// Give that keyspace another name
    #[arg(long = "as", value_name = "NAME", value_parser = argument_value::name, requires = "keyspace")]
    new_name: Option<String>,
    /// Copies of each group [default: 3 or more, as nodes join]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    replicas: Option<u16>,
    /// Other options for that keyspace, as for `keyspace alter`
    #[arg(long, value_name = "NAME=VALUE|FILE", requires = "keyspace")]
    options: Vec<OsString>,

    /// Most bytes per second to send to the cluster, such as 20MiB
    #[arg(long, value_name = "SIZE", value_parser = pacer::rate)]
    rate: Option<u64>,
    /// Greatest version or fence of an earlier restore, 0, or `now`
    #[arg(long, value_name = "N", value_parser = EraFloor::parse)]
    above: Option<EraFloor>,
    /// Keep the history of an etcd that was stopped at revision N
    #[arg(long, value_name = "N")]
    keep_revision: Option<u64>,
    /// Accept a damaged replica, or a file that may lack data of etcd
    #[arg(long)]
    accept_loss: bool,
    /// Accept groups that were not saved at one moment
    #[arg(long)]
    any_moment: bool,
    /// Groups that a stopped node did not have begin empty
    #[arg(long)]
    empty_if_missing: bool,
    /// `spread` or `first-group`, if a stopped node did not know
    #[arg(long, value_enum, value_name = "WHERE", hide_possible_values = true)]
    keys: Option<KeyLayout>,
}

/// The JSON output of a restore.
#[derive(Default, Serialize)]
struct Report {
    keyspaces: Vec<RestoredKeyspace>,
    /// A summary of the imported etcd file.
    #[serde(skip_serializing_if = "Option::is_none")]
    etcd: Option<Summary>,
    /// The lines of text that report what was done about the cluster's access grants and settings.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    cluster_data: Vec<String>,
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
            return Ok(console.usage_error(&format!("{flag} takes exactly one --keyspace")));
        }
        // `requires = "only"` is not enough: clap ignores it if an option that conflicts with `--only` is present.
        if self.dry_run && self.only.is_empty() {
            return Ok(console.usage_error("--dry-run is for --only"));
        }
        // The workers' files and connections may exceed the usual soft limit on open files.
        let _raised = resource_limits::raise_limits();
        let mut pacer = Pacer::new(console, self.rate);
        let inputs: Result<Vec<_>, _> = self
            .from
            .iter()
            .map(|it| stream::resolve_input(it, &mut pacer))
            .collect();
        let (inputs, parts) = (inputs?, [&self.with[..], &self.only].concat());
        let from: Vec<PathBuf> = inputs.iter().map(|it| it.path.clone()).collect();
        let saved_data = (!parts.is_empty())
            .then(|| Manifest::read(&from[0]).and_then(cluster_data::from_manifest))
            .transpose()?;
        let mut report = match self.only.is_empty() {
            true => {
                self.restore_keyspaces(&from, pacer, (console, globals), (catalog, machines))?
            }
            false => Report::default(),
        };
        if let Some(saved_data) = &saved_data {
            let restored = cluster_data::restore(
                globals,
                saved_data,
                &parts,
                if self.dry_run {
                    Intent::Plan
                } else {
                    Intent::Begin
                },
            );
            report.cluster_data = restored.map_err(|it| {
                it.remedy(
                    "to go on with the grants and settings alone, repeat the command with --only",
                )
            })?;
        }
        console.result(&report, report_text);
        Ok(Exit::Done)
    }

    /// Checks all keyspaces, and then restores them. A keyspace that an earlier run has completely restored is not
    /// restored again. Fails if that applies to all keyspaces.
    fn restore_keyspaces(
        &self,
        from: &[PathBuf],
        mut pacer: Pacer<'_>,
        (console, globals): (&Console, &Globals),
        (catalog, machines): (&Catalog, &Registry),
    ) -> Result<Report, Failure> {
        let (mut nodes, mut jobs, etcd) = self.plan(from, console, globals, &mut pacer)?;
        let mut previous = None;
        for RestoreJob { request, .. } in &mut jobs {
            request.beside = previous.replace(request.request.name.clone());
        }
        let offered_machines =
            MachineOffers::ask(&nodes.map, &nodes.globals.addresses(), globals.timeout());
        let mut existing = Vec::new();
        for job in &jobs {
            job.require_compatible(&offered_machines, &nodes)?;
            check_options(catalog, machines, &job.request.request, &self.options)?;
            existing.push(job.send_request(&nodes.globals, Intent::Plan)?);
        }
        let new_jobs = jobs
            .iter()
            .zip(&existing)
            .filter(|(_, it)| it.is_none())
            .map(|(job, _)| job);
        let new_jobs: Vec<&RestoreJob> = new_jobs.collect();
        await_capacity(&new_jobs, &nodes.map, &pacer)?;
        if !self.any_moment && !new_jobs.is_empty() {
            moment::require_one_moment(jobs.iter().flat_map(|it| it.sources.iter().flatten()))?;
        }
        self.require_era_floor(&new_jobs, &nodes.map)?;
        pacer.catch_signals();
        if let Some(EraFloor::Now(hour)) = self.above.filter(|_| !new_jobs.is_empty()) {
            hour.await_end(console, &mut pacer)?;
        }
        let names: Vec<&str> = jobs.iter().map(|it| &*it.request.request.name).collect();
        if let Some(warning) = taken_port_warning(&nodes.map, &names, globals.deadline()) {
            console.warn(&warning);
        }
        let keyspaces =
            self.run_jobs(&jobs, existing, &mut nodes, &mut pacer, (console, catalog))?;
        drop(pacer);
        for restored in keyspaces.iter().filter(|it| !it.empty_groups.is_empty()) {
            console.warn(&empty_groups_warning(restored));
        }
        if let Some(job) = jobs
            .first()
            .filter(|_| keyspaces.iter().all(|it| it.existed))
        {
            return Err(job.exists_failure(
                "it was restored from this backup already, and may have changed since",
            ));
        }
        Ok(Report {
            keyspaces,
            etcd,
            cluster_data: Vec::new(),
        })
    }

    /// Restores the keyspaces one after the other. For each job, `existing` has the keyspace that an earlier run has
    /// created, if there is one.
    fn run_jobs(
        &self,
        jobs: &[RestoreJob],
        existing: Vec<Option<Keyspace>>,
        nodes: &mut NodeConnections,
        pacer: &mut Pacer<'_>,
        (console, catalog): (&Console, &Catalog),
    ) -> Result<Vec<RestoredKeyspace>, Failure> {
        let mut keyspaces = Vec::new();
        for (job, existing) in jobs.iter().zip(existing) {
            let mut restored = job.run(existing, nodes, pacer)?;
            job.request_passive(console, &nodes.globals, &mut restored);
            job.request_growth(console, &nodes.globals, &restored);
            if jobs.len() > 1 && !restored.existed {
                pacer.note(&format!("keyspace {} serves", restored.name));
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
        Ok(keyspaces)
    }

    /// Fails if a keyspace comes from another cluster or from etcd, and the operator has not said how far its versions
    /// and fencing tokens have got. `--keep-revision` says that too, by naming etcd's last revision.
    fn require_era_floor(&self, new_jobs: &[&RestoreJob], map: &Map) -> Result<(), Failure> {
        let own_cluster = Some(map.cluster.to_string());
        let mut origins = new_jobs.iter().map(|it| &it.backup.cluster);
        match origins.find(|it| **it != own_cluster) {
            _ if self.above.is_some() || self.keep_revision.is_some() => Ok(()),
            None => Ok(()),
            Some(Some(cluster)) => Err(era_floor::missing_floor_failure(&format!(
                "another cluster, {cluster}"
            ))),
            Some(None) => Err(era_floor::missing_floor_failure("etcd").remedy(
                "or, for an etcd that has just been stopped at revision N: --keep-revision N",
            )),
        }
    }

    /// Reads and verifies the data to restore, and locates the cluster's nodes. Returns a job for each keyspace, and a
    /// summary if the source is an etcd file.
    fn plan(
        &self,
        from: &[PathBuf],
        console: &Console,
        globals: &Globals,
        pacer: &mut Pacer<'_>,
    ) -> Result<(NodeConnections, Vec<RestoreJob>, Option<Summary>), Failure> {
        let unfit = |reason: &str| Failure::new(Code::BackupUnfit).with("reason", reason);
        if let Some(file) = from.iter().find_map(|it| import::file_of(it)) {
            if from.len() > 1 || self.keyspace.len() > 1 {
                return Err(unfit(
                    "a file of etcd is restored alone, and becomes one keyspace",
                ));
            }
            if let Some(revision) = self.keep_revision {
                era_floor::require_unseen(revision, self.above)?;
            }
            let nodes = NodeConnections::discover(globals)?;
            let (source, summary) =
                import::read(console, &file, self.keep_revision, self.accept_loss)?;
            let name = self.keyspace.first().map_or("etcd", String::as_str);
            let backup = KeyspaceBackup::imported(name, summary.voters());
            let job = self.build_job(backup, vec![Some(source)], &nodes)?;
            return Ok((nodes, vec![job], Some(summary)));
        }
        let backups = plan::collect_keyspaces(from, &self.keyspace, pacer)?;
        if self.keep_revision.is_some() {
            return Err(unfit(
                "--keep-revision is for a file of etcd: clients may have seen later revisions than a backup has",
            ));
        }
        let (nodes, mut jobs) = (NodeConnections::discover(globals)?, Vec::new());
        for backup in backups {
            backup.key_layout(self.keys)?;
            if !self.empty_if_missing {
                backup.require_all_groups()?;
            }
            let sources = backup.verify_states(pacer)?;
            if !self.accept_loss {
                backup.require_whole_states()?;
            }
            jobs.push(self.build_job(backup, sources, &nodes)?);
        }
        Ok((nodes, jobs, None))
    }

    /// Builds the job that restores one keyspace. `sources` has the state of each group, or `None` for a group that
    /// starts empty.
    ///
    /// Without `--replicas`, the saved number of replicas is kept if it is above the default and the cluster has enough
    /// nodes. Otherwise the request says 0, which selects the default.
    ///
    /// The job also gets an *era*, the high part of the version numbers that the restored keyspace will issue.
    fn build_job(
        &self,
        backup: KeyspaceBackup,
        sources: Vec<Option<Source>>,
        nodes: &NodeConnections,
    ) -> Result<RestoreJob, Failure> {
        let keys = backup.key_layout(self.keys)?;
        let outlines = || sources.iter().flatten().map(|it| &it.outline);
        let newest = outlines().max_by_key(|it| it.version);
        let newest =
            newest.ok_or_else(|| backup.unfit_failure("the backup has none of its groups"))?;
        let saved_replicas = u16::try_from(backup.keyspace.replicas).unwrap_or(0);
        let keeps_replicas = saved_replicas > REPLICAS_DEFAULT
            && usize::from(saved_replicas) <= nodes.map.nodes.len();
        let create = KeyspaceCreate {
            name: self
                .new_name
                .clone()
                .unwrap_or_else(|| backup.keyspace.name.clone()),
            machine: newest.machine.clone(),
            machine_version: newest.version,
            options: newest.options.clone(),
            groups: u32::try_from(sources.len()).unwrap_or(u32::MAX),
            replicas: self
                .replicas
                .unwrap_or(if keeps_replicas { saved_replicas } else { 0 }),
        };
        let saved_era = outlines().map(|it| it.era).max().unwrap_or(0);
        let (era, mut min_era_of_earlier_run) = era_floor::era_and_minimum(self.above, saved_era)?;
        if self.keep_revision.is_some() && self.above.is_none() {
            min_era_of_earlier_run = KeyspaceRestore::KEEPS_NUMBERS;
        }
        let state_hashes = sources.iter().map(|it| it.as_ref().map(|it| it.hash));
        let mut request = KeyspaceRestore::new(create, era, state_hashes.collect());
        request.spread = (keys == KeyLayout::Spread).then_some(Spread::Even);
        Ok(RestoreJob {
            backup,
            sources,
            request,
            replicas: self.replicas,
            min_era_of_earlier_run,
        })
    }
}

/// Fails if the keyspaces do not seem to fit into the cluster within `ROOM_TIMEOUT`.
fn await_capacity(jobs: &[&RestoreJob], map: &Map, pacer: &Pacer<'_>) -> Result<(), Failure> {
    let check = || require_capacity(jobs, map);
    check().or_else(|_| {
        pacer.note("the nodes lack room; waiting in case they are freeing a deleted keyspace");
        retry(
            Deadline::after(ROOM_TIMEOUT),
            ROOM_PAUSE,
            check,
            Result::is_err,
        )
    })
}

/// Fails if the keyspaces do not seem to fit into the cluster. This is an estimate: it assigns each group in turn to
/// the nodes with the most remaining capacity, but the cluster may place the groups differently.
fn require_capacity(jobs: &[&RestoreJob], map: &Map) -> Result<(), Failure> {
    let (usage, mut needs) = (Usage::of_map(map), CapacityNeeds::default());
    for job in jobs {
        let replicas = Some(job.request.request.replicas)
            .filter(|it| *it > 0)
            .unwrap_or(REPLICAS_DEFAULT);
        for source in job.sources.iter().flatten() {
            needs.add_group(&usage, map, source.plain_bytes(), replicas.into());
        }
    }
    needs.require_capacity(&usage, map)
}

/// Returns the warning about the groups that started empty because no backup contains them.
fn empty_groups_warning(restored: &RestoredKeyspace) -> String {
    let groups: Vec<String> = restored.empty_groups.iter().map(u32::to_string).collect();
    format!(
        "warning: keyspace {} lacks the data of {}, which began empty: {}",
        restored.name,
        counted(groups.len(), "group"),
        groups.join(" ")
    )
}

fn report_text(report: &Report) -> String {
    let line = |it: &RestoredKeyspace| match it.existed {
        true => format!(
            "keyspace {} was restored from this backup before, and is left as it is",
            it.name
        ),
        false => format!(
            "keyspace {} restored: machine {}, {} with {}, {}; {} ended",
            it.name,
            it.machine,
            counted(it.groups.len(), "group"),
            match it.passive {
                0 => counted(it.replicas, "replica"),
                passive => format!("{} and {passive} passive", counted(it.replicas, "replica")),
            },
            rough_size(it.bytes),
            counted(it.sessions, "session"),
        ),
    };
    report
        .keyspaces
        .iter()
        .map(line)
        .chain(report.etcd.iter().map(Summary::outcome))
        .chain(report.cluster_data.iter().cloned())
        .collect::<Vec<_>>()
        .join("\n")
}
