//! Chooses the numbers of groups, clients and generator threads for the value `auto`.
//!
//! The defaults suit nodes with one shard (a thread with its own log). On a large server, they would load only four
//! shards, from one thread. `auto` derives the numbers from the cluster's shards and the generator's cores instead.

use margay_wire::admin::Map;

pub(crate) const GROUPS_MAX: u32 = 2_048;
pub(crate) const CLIENTS_MAX: u32 = 65_536;
pub(crate) const THREADS_MAX: u32 = 256;

/// The default of `--clients`. `auto` uses this many for each shard of the largest node.
const CLIENTS_PER_SHARD: u32 = 64;

/// The value of an option that takes a number or `auto`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Count {
    Auto,
    Fixed(u32),
}

/// The numbers of shards in a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClusterSize {
    /// The shards of the largest node.
    shards_max: u32,
    /// The shards of all nodes together.
    shards_total: u32,
}

impl Count {
    /// Parses `auto`, or a number from 1 to `MAX`.
    pub(crate) fn parse<const MAX: u32>(text: &str) -> Result<Self, String> {
        match text.parse() {
            Ok(count) if (1..=MAX).contains(&count) => Ok(Self::Fixed(count)),
            Err(_) if text.eq_ignore_ascii_case("auto") => Ok(Self::Auto),
            Ok(_) | Err(_) => Err(format!("write auto, or a number from 1 to {MAX}")),
        }
    }

    /// Returns the number, or `None` for `auto`.
    pub(crate) const fn fixed(self) -> Option<u32> {
        match self {
            Self::Auto => None,
            Self::Fixed(count) => Some(count),
        }
    }
}

impl ClusterSize {
    /// Describes the cluster of `map`.
    pub(crate) fn of(map: &Map) -> Self {
        Self::new(map.nodes.iter().map(|node| node.shards))
    }

    /// Describes a cluster by the number of shards of each node. A node that does not report its number has 0 there,
    /// and counts as one shard.
    pub(crate) fn new(shards: impl Iterator<Item = u16> + Clone) -> Self {
        let shards = shards.map(|count| u32::from(count.max(1)));
        Self {
            shards_max: shards.clone().max().unwrap_or(1),
            shards_total: shards.sum::<u32>().max(1),
        }
    }

    /// Returns the number of groups for `auto`, with which each shard of each node leads one group.
    pub(crate) fn groups(self) -> u32 {
        self.shards_total.min(GROUPS_MAX)
    }

    /// Returns the number of clients for `auto`, which is at least `least`. Each of the `groups` gets the same number,
    /// unless that would exceed `CLIENTS_MAX`.
    pub(crate) fn clients(self, groups: u32, least: u32) -> u32 {
        // With fewer groups than shards, the other shards have no work, so they need no clients.
        let wanted = CLIENTS_PER_SHARD * self.shards_max.min(groups);
        wanted
            .max(least)
            .next_multiple_of(groups.max(1))
            .min(CLIENTS_MAX)
    }

    /// Returns the number of threads for `auto`, for a generator that has `free_cores`. One thread can saturate one
    /// shard, so more threads than shards would only make the batches smaller.
    pub(crate) fn threads(self, free_cores: usize) -> u32 {
        let free_cores = u32::try_from(free_cores).unwrap_or(u32::MAX);
        free_cores.min(self.shards_total).clamp(1, THREADS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size(shards: &[u16]) -> ClusterSize {
        ClusterSize::new(shards.iter().copied())
    }

    #[test]
    fn auto_follows_the_shards_and_the_cores() {
        let large = size(&[56; 3]);
        assert_eq!(large.groups(), 168);
        assert_eq!(large.clients(168, 1), 22 * 168);
        assert_eq!(large.clients(1, 1), 64, "one group uses one shard");
        assert_eq!([0, 32, 999].map(|it| large.threads(it)), [1, 32, 168]);
        assert_eq!(size(&[0, 4, 2]).groups(), 7);
    }

    #[test]
    fn auto_stays_within_the_limits_of_the_options() {
        let huge = size(&[2_000; 64]);
        assert_eq!(huge.groups(), GROUPS_MAX);
        assert_eq!(huge.clients(GROUPS_MAX, 1), CLIENTS_MAX);
        assert_eq!(huge.threads(usize::MAX), THREADS_MAX);
    }
}
