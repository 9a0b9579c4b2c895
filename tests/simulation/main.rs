//! A hundred seeds of the whole product, each of them short; `margay-simulation` runs more, and longer ones.

mod births;
mod cores;
mod demands;
mod keeping;
mod room;
mod seeds;
mod successions;
mod trials;
mod upgrade;

use margay_simulation::users::history::ReadCounters;
use seeds::demand_kept;

const FAULTY_MS: u64 = 2_000;

/// Promises hold under faults, and everything ends well once they are over.
#[test]
fn a_hundred_seeds_keep_every_promise() {
    let mut reports = demand_kept(&[], FAULTY_MS, 1..=100);
    // Only one short run in twenty suspends a session, and two long ones in five.
    reports.extend(demand_kept(&[], 4 * FAULTY_MS, 101..=112));
    let commands: u64 = reports.iter().map(|report| report.commands).sum();
    assert!(
        commands > 5_000,
        "only {commands} commands were done: the seeds prove little"
    );
    let counts: [fn(&ReadCounters) -> u64; 6] = [
        |it| it.follower_reads,
        |it| it.linearizable_follower_reads,
        |it| it.follower_events,
        |it| it.moves,
        |it| it.suspensions,
        |it| it.tokens,
    ];
    let seeds = counts.map(|count| {
        reports
            .iter()
            .filter(|it| count(&it.read_counters) > 0)
            .count()
    });
    assert!(
        seeds.iter().all(|count| *count >= 3),
        "too few seeds read at followers, move, are suspended or pass tokens: {seeds:?}"
    );
}

/// One number repeats a run, event by event.
#[test]
fn equal_seeds_are_equal_runs() {
    for seed in [3, 11] {
        let reports = demand_kept(&[], FAULTY_MS, [seed, seed]);
        assert_eq!(reports[0].fingerprint, reports[1].fingerprint);
        assert_eq!(reports[0].entries, reports[1].entries);
    }
}
