//! Leaders follow each other, and what an earlier one did meets what a later one does.

use margay_simulation::run::RunOptions;
use margay_simulation::setup::make_world;
use margay_simulation::trace::{Trace, Verbosity};

const SECOND_NS: u64 = 1_000_000_000;

/// An entry of a later term gives way to one of an earlier term. A follower that starts again behind such an entry goes
/// on with the others, and nothing that was answered is lost.
#[test]
fn a_follower_goes_on_behind_an_entry_whose_term_is_lower_than_the_one_before_it() {
    let has_two_falls = |seed: &u64| {
        let options = RunOptions {
            node_count: Some(5),
            has_faults: false,
            ..RunOptions::of_seed(*seed, 1_000)
        };
        let mut world = make_world(&options, Trace::new(Verbosity::Quiet));
        while world.fall_count < 2 && world.now_ns < 60 * SECOND_NS {
            world.begin_succession();
            world.step(u64::MAX).unwrap();
        }
        let fall_count = world.fall_count;
        assert_eq!(world.settle(), Ok(()), "seed {seed}");
        fall_count == 2
    };
    // In most worlds such moments come within a minute.
    assert_eq!((1..=24).filter(has_two_falls).take(4).count(), 4);
}

/// In this seed, a paused leader wakes and hears a client that cannot reach the new leader for longer than its timeout.
#[test]
fn a_session_that_only_a_deposed_leader_hears_may_expire() {
    crate::seeds::demand_kept(&[], 20_000, [37_034_178]);
}
