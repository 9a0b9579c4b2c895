//! The subcommand `loadgen scale`: measures how the throughput of this host grows with the number of shards.
//!
//! A *shard* is a thread of a node, with its own log. A node keeps its number of shards for good, so each *step* of the
//! measurement starts new nodes. Each shard is pinned to a physical core, and the generator runs on the other cores. By
//! default, the load grows with the shards. The module `scaling` evaluates the steps.

use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::host::cores::HostCores;
use crate::options::{Output, Run, Scale};
use crate::plan::cores::parse_list;
use crate::reports::directory::ReportDirectory;
use crate::reports::report::Report;
use crate::reports::report_text;
use crate::run::prepare;
use crate::servers::build;
use crate::servers::data_directory;
use crate::stop::StopFlag;
use crate::studies::page;
use crate::studies::scaling::{STEPS_MIN, SUMMARY_FILE, Scaling};

/// The steps of a measurement, and the cores of their shards.
struct StepPlan {
    host: HostCores,
    nodes: usize,
    /// The cores for the shards, in the order in which the steps take them.
    pool: Vec<usize>,
    /// The number of shards of each node, for each step, in ascending order.
    steps: Vec<u16>,
}

pub(crate) fn execute(options: &Scale) -> Result<(), Failure> {
    let console = Console::new(options.run.output);
    let stop = StopFlag::on_signals()?;
    let mut run = options.run.clone();
    let nodes = *run.spawn.get_or_insert(1);
    let plan = StepPlan::new(
        HostCores::detect()?,
        nodes.into(),
        &options.shards,
        run.nodes.cores_setting(),
    )?;
    let data = run
        .nodes
        .parent
        .insert(options.data.clone().unwrap_or_else(std::env::temp_dir));
    let shards_max = plan.steps.last().copied().unwrap_or(1);
    data_directory::require_usable(data, usize::from(shards_max) * plan.nodes)?;
    let out = ReportDirectory::for_series(run.out.as_deref())?;
    let mut scaling = Scaling::new();
    let mut unoptimised = None;
    let completion = plan.steps.iter().try_for_each(|shards| {
        let is_first = *shards == plan.steps[0];
        let directory = ReportDirectory::create_at(out.path().join(format!("shards-{shards}")))?;
        let step_console = if is_first {
            console
        } else {
            console.without_status()
        };
        let measured = plan.measure(*shards, &run, &directory, (step_console, &stop));
        let (report, has_own_cores) = measured.map_err(|failure| failure.with("shards", shards))?;
        if is_first {
            console.print_status(&report_text::durability_line(&report, None));
            console.print_status(&format!("\n{}", Scaling::heading()));
        }
        console.print_status(&scaling.add_step(*shards, has_own_cores, &report));
        unoptimised = build::warning(&report.unoptimised);
        Ok::<_, Failure>(())
    });
    match (&completion, unoptimised) {
        (Err(failure), _) => scaling.give_up(failure.title()),
        (Ok(()), Some(warning)) if plan.steps.len() >= STEPS_MIN => scaling.give_up(&warning),
        (Ok(()), _) => scaling.conclude(&plan.shortage_text()),
    }
    let json = serde_json::to_string(&scaling).expect("its keys are text");
    console.print_status(&format!("scaling  {}", scaling.text()));
    out.write(SUMMARY_FILE, &json)?;
    if completion.is_ok() {
        let path = out.path().join("report.md");
        page::write(
            &path,
            "# How this host scales".to_owned(),
            &[out.path().to_owned()],
        )?;
        console.print_status(&format!("report   {}", path.display()));
    }
    if console.output() == Output::Json {
        console.print_result(&json)?;
    }
    completion
}

impl StepPlan {
    /// Plans the steps for a number of `nodes`. `wanted` is the value of `--shards`, and `cores_setting` is the value
    /// that the user has given to `shards.cores`. Fails if a step needs more cores than there are.
    fn new(
        host: HostCores,
        nodes: usize,
        wanted: &[u16],
        cores_setting: Option<&str>,
    ) -> Result<Self, Failure> {
        let not_a_list = || {
            Failure::new(
                Exit::Usage,
                "`scale` pins its shards: give shards.cores a list, or leave it out",
            )
        };
        let listed = cores_setting.map(|text| parse_list(text).ok_or_else(not_a_list));
        let is_listed = listed.is_some();
        let mut pool = listed
            .transpose()?
            .unwrap_or_else(|| host.for_shards(nodes));
        let shards_max = u16::try_from(pool.len() / nodes).unwrap_or(u16::MAX).max(1);
        let mut steps = wanted.to_vec();
        if steps.is_empty() {
            steps.extend(
                (0..u16::BITS)
                    .map(|power| 1 << power)
                    .take_while(|it| *it < shards_max),
            );
            steps.push(shards_max);
        }
        steps.sort_unstable();
        steps.dedup();
        if !is_listed {
            // A step that needs more cores takes the generator's physical cores, and then the sibling threads.
            let others = host
                .free(&[])
                .into_iter()
                .rev()
                .chain(host.allowed().iter().copied());
            for core in others {
                if !pool.contains(&core) {
                    pool.push(core);
                }
            }
        }
        let needed = usize::from(steps[steps.len() - 1]) * nodes;
        if needed > pool.len() {
            return Err(Failure::new(
                Exit::Usage,
                "there are too few cores to pin that many shards",
            )
            .with("needed", needed)
            .with("cores", pool.len()));
        }
        Ok(Self {
            host,
            nodes,
            pool,
            steps,
        })
    }

    /// Returns the cores of each node's shards, for the step with this many `shards` on each node.
    fn cores(&self, shards: u16) -> Vec<Vec<usize>> {
        let nodes = self.pool.chunks(shards.into()).take(self.nodes);
        nodes.map(<[usize]>::to_vec).collect()
    }

    /// Returns whether the shards on `taken` and a generator with `threads` each have a physical core of their own.
    /// `pinned` has the cores of the generator's threads, if they are pinned.
    fn has_own_cores(&self, taken: &[usize], threads: u16, pinned: &[usize]) -> bool {
        let has_room = !pinned.is_empty() || self.host.free(taken).len() >= threads.into();
        has_room && self.host.are_separate(&[taken, pinned].concat())
    }

    /// Performs one step, and saves its report in `out`. Returns the report and the result of `has_own_cores`.
    fn measure(
        &self,
        shards: u16,
        run: &Run,
        out: &ReportDirectory,
        (console, stop): (Console, &StopFlag),
    ) -> Result<(Report, bool), Failure> {
        let mut run = run.clone();
        run.nodes.cores = self.cores(shards);
        let taken = run.nodes.shard_cores();
        // A node keeps its helper threads off its own shards only. Several nodes must inherit a narrower affinity.
        let hidden = if self.nodes > 1 { &taken[..] } else { &[] };
        let mut testbed = self
            .host
            .run_beside(hidden, || prepare(&run, console, stop))?;
        let sized = testbed.sized(&run)?;
        let (report, completion) = self
            .host
            .run_beside(&taken, || testbed.measure(&sized, Some(out), console, stop))?;
        completion?;
        let has_own_cores = self.has_own_cores(&taken, sized.threads(), &report.client_cores);
        Ok((report, has_own_cores))
    }

    /// Explains why fewer than `STEPS_MIN` steps had cores of their own.
    fn shortage_text(&self) -> String {
        let shards = 1 << (STEPS_MIN - 1);
        let (needed, cores) = (
            HostCores::count_needed(self.nodes, shards),
            self.host.free(&[]).len() + self.host.isolated().len(),
        );
        match cores < needed {
            true => format!(
                "this host has too few cores. {shards} shards and their load need {needed} physical cores, not {cores}"
            ),
            false => format!(
                "it takes {STEPS_MIN} steps in which each shard and each thread has its own physical core"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::cores::tests::host;

    fn plan(
        cores: usize,
        nodes: usize,
        wanted: &[u16],
        setting: Option<&str>,
    ) -> Result<StepPlan, Failure> {
        StepPlan::new(host(cores, 2 * cores), nodes, wanted, setting)
    }

    #[test]
    fn the_shards_double_up_to_what_the_host_has() {
        let steps = |cores, nodes| plan(cores, nodes, &[], None).unwrap().steps;
        assert_eq!(steps(64, 1), [1, 2, 4, 8, 16, 32, 38]);
        assert_eq!(steps(HostCores::count_needed(1, 4), 1), [1, 2, 4]);
        assert_eq!(steps(HostCores::count_needed(3, 4), 3), [1, 2, 4]);
        assert_eq!(steps(1, 1), [1]);
        assert!(
            plan(2, 1, &[], None)
                .unwrap()
                .shortage_text()
                .contains("need 7 physical cores, not 2")
        );
    }

    #[test]
    fn each_node_gets_its_own_cores() {
        let plan = plan(16, 3, &[], Some("4-15")).unwrap();
        assert_eq!(plan.steps, [1, 2, 4]);
        assert_eq!(plan.cores(2), [[4, 5], [6, 7], [8, 9]]);
    }

    #[test]
    fn a_step_beyond_the_physical_cores_is_marked_or_refused() {
        let forced = plan(4, 1, &[5, 3, 4, 3], None).unwrap();
        let is_fair = |shards: &u16| forced.has_own_cores(&forced.cores(*shards)[0], 1, &[]);
        assert_eq!(
            Vec::from_iter(forced.steps.iter().map(is_fair)),
            [true, false, false]
        );
        assert!(!forced.has_own_cores(&[0, 4], 1, &[]), "they are siblings");
        assert!(!forced.has_own_cores(&[3], 1, &[7]), "so are these");
        assert!(plan(4, 1, &[9], None).is_err());
        assert!(plan(4, 1, &[], Some("anywhere:2")).is_err());
    }
}
