//! A hundred seeds of the whole product, each of them short; `margay-simulation` runs more, and longer ones.

mod births;
mod deletions;
mod room;
mod successions;
mod trials;

use margay_simulation::run::{Report, RunOptions, run_caught};
use margay_simulation::trace::{Echo, Trace};

const FAULTY_MS: u64 = 2_000;

/// Runs a seed; a failure names the command that repeats it, and shows what happened last.
fn run_seed(seed: u64) -> Result<Report, String> {
    let trace = Trace::new(Echo::Quiet);
    run_caught(&RunOptions::of_seed(seed, FAULTY_MS), &trace).map_err(|what| {
        format!(
            "{}\n{what}\nrepeat: cargo run --release -p margay-simulation -- --seeds {seed} \
             --faulty-ms {FAULTY_MS} --trace",
            trace.last_lines(60).join("\n")
        )
    })
}

/// Promises hold under faults, and everything ends well once they are over.
#[test]
fn a_hundred_seeds_keep_every_promise() {
    let (mut failures, mut commands) = (Vec::new(), 0);
    for seed in 1..=100 {
        match run_seed(seed) {
            Ok(report) => commands += report.commands,
            Err(failure) => failures.push(failure),
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    assert!(
        commands > 5_000,
        "only {commands} commands were done: the seeds prove little"
    );
}

/// One number repeats a run, event by event.
#[test]
fn equal_seeds_are_equal_runs() {
    for seed in [3, 11] {
        let [one, other] = [run_seed(seed), run_seed(seed)].map(|report| report.unwrap());
        assert_eq!(one.fingerprint, other.fingerprint);
        assert_eq!(one.entries, other.entries);
    }
}
