//! Runs many seeds, on all cores. A run depends on its seed alone, so their order does not matter.

use margay_simulation::faults::trials::{Trial, Trials};
use margay_simulation::run::{Report, RunOptions, run_caught};
use margay_simulation::trace::{Trace, Verbosity};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{iter, thread};

/// Runs these seeds with the usual faults and those of `trials`, and fails if one of them breaks a promise. Without
/// `trials`, each seed draws its own. The reports come in any order.
pub(crate) fn demand_kept(
    trials: &[Trial],
    faulty_ms: u64,
    seeds: impl IntoIterator<Item = u64>,
) -> Vec<Report> {
    let seeds: Vec<u64> = seeds.into_iter().collect();
    let next = AtomicUsize::new(0);
    let work = || -> Vec<_> {
        iter::from_fn(|| seeds.get(next.fetch_add(1, Ordering::Relaxed)))
            .map(|seed| run_seed(trials, faulty_ms, *seed))
            .collect()
    };
    let (mut reports, mut failures) = (Vec::new(), Vec::new());
    thread::scope(|scope| {
        let core_count = thread::available_parallelism().map_or(1, usize::from);
        let workers: Vec<_> = (0..core_count).map(|_| scope.spawn(work)).collect();
        for worker in workers {
            for outcome in worker.join().expect("the panics of a run are caught") {
                match outcome {
                    Ok(report) => reports.push(report),
                    Err(failure) => failures.push(failure),
                }
            }
        }
    });
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    assert_eq!(reports.len(), seeds.len());
    reports
}

/// A failure shows what happened last, and names the command that repeats it.
fn run_seed(trials: &[Trial], faulty_ms: u64, seed: u64) -> Result<Report, String> {
    let usual = RunOptions::of_seed(seed, faulty_ms);
    let options = RunOptions {
        trials: match trials {
            [] => Trials::drawn(seed),
            named => named.iter().copied().fold(usual.trials, Trials::with),
        },
        ..usual
    };
    let trace = Trace::new(Verbosity::Quiet);
    run_caught(&options, &trace).map_err(|what| {
        let story = trace.last_lines(60).join("\n");
        let tried: String = trials.iter().map(|it| format!(" --try {}", it.name())).collect();
        format!(
            "{story}\n{what}\nrepeat: cargo run --release -p margay-simulation -- --seeds {seed}{tried} \
             --faulty-ms {faulty_ms} --trace"
        )
    })
}
