//! Leaders follow each other so that an entry of a later term gives way to one of an earlier term.

use margay_simulation::making::make_world;
use margay_simulation::run::RunOptions;
use margay_simulation::trace::{Echo, Trace};

const SECOND_NS: u64 = 1_000_000_000;

/// A follower that starts again behind such an entry goes on with the others, and nothing that was answered is lost.
#[test]
fn a_follower_goes_on_behind_an_entry_whose_term_is_lower_than_the_one_before_it() {
    let has_two_falls = |seed: &u64| {
        let options = RunOptions {
            node_count: Some(5),
            has_faults: false,
            ..RunOptions::of_seed(*seed, 1_000)
        };
        let mut world = make_world(&options, Trace::new(Echo::Quiet));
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
