//! An operator creates keyspaces and deletes them while everything else goes wrong, too.

use margay_simulation::faults::trials::Trial;
use margay_simulation::run::{RunOptions, run_caught};
use margay_simulation::trace::{Echo, Trace};

const FAULTY_MS: u64 = 2_000;

/// Each deletion reaches every node, and no promise is broken meanwhile.
#[test]
fn keyspaces_are_deleted_under_all_faults() {
    let mut failures = Vec::new();
    for seed in 1..=40 {
        let usual = RunOptions::of_seed(seed, FAULTY_MS);
        let options = RunOptions {
            trials: usual.trials.with(Trial::Deleting),
            ..usual
        };
        let trace = Trace::new(Echo::Quiet);
        if let Err(what) = run_caught(&options, &trace) {
            let story = trace.last_lines(30).join("\n");
            failures.push(format!(
                "{story}\n{what}\nrepeat: cargo run --release -p margay-simulation -- --seeds {seed} \
                 --try deleting --faulty-ms {FAULTY_MS} --trace"
            ));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}
