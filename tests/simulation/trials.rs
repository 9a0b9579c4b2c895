//! Faults that not every run has.

use margay_simulation::faults::trials::{Trial, Trials};
use margay_simulation::run::{RunOptions, run_caught};
use margay_simulation::trace::{Echo, Trace};

/// Runs these seeds with more kinds of faults. A failure names the command that repeats it.
fn demand_kept(trials: &[Trial], faulty_ms: u64, seeds: impl Iterator<Item = u64>) {
    let mut failures = Vec::new();
    for seed in seeds {
        let usual = RunOptions::of_seed(seed, faulty_ms);
        let options = RunOptions {
            trials: trials.iter().copied().fold(usual.trials, Trials::with),
            ..usual
        };
        let trace = Trace::new(Echo::Quiet);
        if let Err(what) = run_caught(&options, &trace) {
            let story = trace.last_lines(30).join("\n");
            let names: Vec<_> = trials.iter().map(|trial| trial.name()).collect();
            let name = names.join(" --try ");
            failures.push(format!(
                "{story}\n{what}\nrepeat: cargo run --release -p margay-simulation -- --seeds {seed} --try {name} \
                 --faulty-ms {faulty_ms} --trace"
            ));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

/// Each replacement ends, and no promise is broken meanwhile.
#[test]
fn replicas_are_replaced_under_all_faults() {
    demand_kept(&[Trial::Replacing], 2_000, 1..=40);
}

/// Damaged replicas are repaired by others, and nothing is lost.
#[test]
fn bits_that_flip_are_repaired_under_all_faults() {
    demand_kept(&[Trial::Flips], 5_000, 1..=30);
    // Entries that were just repaired are still in memory, and another member asks for them.
    demand_kept(&[Trial::Flips], 20_000, std::iter::once(246));
    // The node is paused from before its last batch has a witness until the flip.
    let all = [Trial::Flips, Trial::Replacing, Trial::Deleting];
    demand_kept(&all, 3_000, std::iter::once(26_277));
    // The answer to a creation is lost, and the next leader cannot make the machine.
    demand_kept(&all, 3_000, std::iter::once(53_906));
}

/// Replicas that forgot get everything back, and nothing is lost.
#[test]
fn older_disks_are_put_back_under_all_faults() {
    demand_kept(&[Trial::OlderDisk], 2_000, 1..=12);
    // A mistake of a machine keeps a third replica behind.
    demand_kept(&[Trial::OlderDisk], 2_000, [1_489, 1_584].into_iter());
}
