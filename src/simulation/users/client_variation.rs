//! Draws the properties in which simulated clients differ: the drift of their clocks, and the strategies of their
//! sessions and queries. A `Strategy` selects where a client reads, how stale a read may be, and how a session is
//! renewed.

use margay_client::{ReadAt, Renewal, Strategy};
use margay_types::Index;
use margay_types::{NodeId, Random};
use std::time::Duration;

const MILLION: u64 = 1_000_000;
/// The paces that a client's clock may have. The slowest is just above five sixths, which is the least that sessions
/// allow for. The fastest is that of a clock which is slewed by a twelfth.
const PACES: [u64; 3] = [834_000, MILLION, 1_083_333];
/// The staleness bounds that a query may have. They range from less than a round trip to more than an election takes.
const STALENESS_MS: [u64; 5] = [0, 3, 20, 100, 700];

/// A client's clock, which may run faster or slower than the simulation's virtual time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DriftingClock {
    /// How many nanoseconds the clock advances per million nanoseconds of virtual time.
    pace: u64,
}

impl DriftingClock {
    pub(crate) fn draw(random: &mut Random) -> Self {
        let pace = *random.pick(&PACES);
        Self { pace }
    }

    /// Returns the time that this clock shows at the virtual time `now_ns`.
    pub(crate) const fn at(self, now_ns: u64) -> u64 {
        now_ns * self.pace / MILLION
    }

    /// Returns the first virtual time at which this clock shows at least `shown_ns`. Returns `u64::MAX`, which stands
    /// for never, if the computation overflows.
    pub(crate) fn virtual_ns_at(self, shown_ns: u64) -> u64 {
        let scaled = shown_ns.checked_mul(MILLION);
        scaled.map_or(u64::MAX, |it| it.div_ceil(self.pace))
    }
}

/// Draws a strategy for a session or a query. If the strategy names a node to read at, that node may have no replica of
/// the group, or may not have joined the cluster yet.
pub(crate) fn draw_strategy(random: &mut Random, node_count: usize) -> Strategy {
    let node = 1 + random.below(node_count as u64);
    let at_node = ReadAt::Node(NodeId::new(node.try_into().expect("nodes are few")));
    let mut strategy = Strategy::default();
    strategy.read_at = match random.below(8) {
        0 | 1 => ReadAt::Follower,
        2 => ReadAt::Nearest,
        3 => at_node,
        _ => ReadAt::Leader,
    };
    strategy.renewal = match random.below(8) {
        0 => Some(Renewal::Eager),
        1 | 2 => Some(Renewal::Steady),
        _ => None,
    };
    let staleness = Duration::from_millis(*random.pick(&STALENESS_MS));
    strategy.staleness_max = random.chance(1, 3).then_some(staleness);
    let index = Index::new(random.below(2_000));
    strategy.after = random.chance(1, 8).then_some(index);
    strategy
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If `virtual_ns_at` returned too early a time, a client would be woken repeatedly before its timer is due.
    #[test]
    fn virtual_ns_at_is_the_first_time_that_shows_a_value() {
        for pace in PACES {
            let clock = DriftingClock { pace };
            for shown_ns in (1..100).chain([600_000_000_007]) {
                assert!(clock.at(clock.virtual_ns_at(shown_ns)) >= shown_ns);
                assert!(clock.at(clock.virtual_ns_at(shown_ns) - 1) < shown_ns);
            }
            assert_eq!(clock.virtual_ns_at(u64::MAX), u64::MAX);
        }
    }
}
