//! Defines the options of a replica: its timeouts, which are measured in ticks, and its flow control limits.

use margay_types::Ticks;

/// The flow control window: the limits on a leader's unanswered append requests to one follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// The maximum number of unanswered requests.
    pub messages_max: usize,
    /// The leader stops sending once the entries in unanswered requests total this many bytes. The last request may
    /// exceed the limit, so that even a very large entry is sent eventually.
    pub bytes_max: u64,
    /// The value to which `bytes_max` can rise for a follower that acknowledges entries quickly. The limit is then the
    /// number of bytes that the follower has lately acknowledged in the time allowed for one round trip.
    pub fast_bytes_max: u64,
}

/// The settings of a replica. All replicas of a group should use the same settings, but safety does not depend on that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// The minimum election timeout. It is also the *sticky period*: for this long after hearing from its leader, a
    /// follower refuses to vote for other candidates, except in a leadership transfer.
    pub election_ticks_min: Ticks,
    /// The upper bound of the election timeout. Timeouts are drawn from `[election_ticks_min, election_ticks_max)`.
    /// Other ranges apply to a group's very first election if `Replica::set_preferred_leader` was called.
    pub election_ticks_max: Ticks,
    /// The minimum difference between the election timeouts that two voters of a group draw. It is ignored if it is 0,
    /// or if the range of timeouts is too narrow. It does not cover the outgoing voters of a joint configuration.
    ///
    /// The default is 2. Nodes do not tick at the same instant, so timeouts that are one tick apart may expire almost
    /// together.
    pub election_slot_ticks: Ticks,
    /// The interval at which a leader sends heartbeats. While append requests reach all members, they replace some of
    /// the heartbeats.
    pub heartbeat_ticks: Ticks,
    /// A cap on the sticky period that a follower reports to its leader. The follower reports the smaller of this value
    /// and `election_ticks_min`. The leader computes its read lease from the reported period.
    ///
    /// Until that lease has ended, `election_ticks_min` must not be lowered below the reported period, even across a
    /// restart.
    pub sticky_ticks_max: Ticks,
    /// The limits on unanswered append requests to one follower.
    pub window: Window,
    /// The maximum total size of the entries in one append request. A single entry may exceed it.
    pub append_bytes_max: u64,
    /// How many of the newest entries have their sizes kept in memory. When the leader sends older entries, it waits
    /// for the response to each request before it sends the next.
    pub tail_entries_max: usize,
    /// The minimum interval between the periodic saves of a replica's *memory*. The memory is a record of the other
    /// members' acknowledgements, and serves to detect that a member's disk was rolled back. Some changes are saved at
    /// once.
    pub memory_write_ticks: Ticks,
    /// How long a group's only voter waits after a restart before it campaigns. If its disk is an old copy, the group
    /// may have other voters by now, and they need this time to make contact. Margay's nodes redial a peer within
    /// two seconds, and the default allows three.
    pub listen_ticks: Ticks,
}

impl Options {
    /// Returns the time to allow for a round trip: a fifth of the minimum election timeout, but at least one heartbeat
    /// interval.
    pub(crate) fn round_trip_ticks(&self) -> u32 {
        (self.election_ticks_min.number() / 5).max(self.heartbeat_ticks.number())
    }
}

impl Default for Options {
    /// Returns Margay's defaults, which assume a tick of 10 ms.
    fn default() -> Self {
        Self {
            election_ticks_min: Ticks::new(30),
            election_ticks_max: Ticks::new(60),
            election_slot_ticks: Ticks::new(2),
            heartbeat_ticks: Ticks::new(6),
            sticky_ticks_max: Ticks::new(u32::MAX),
            window: Window {
                messages_max: 256,
                bytes_max: 1 << 20,
                fast_bytes_max: 4 << 20,
            },
            append_bytes_max: 512 << 10,
            tail_entries_max: 65_536,
            memory_write_ticks: Ticks::new(100),
            listen_ticks: Ticks::new(300),
        }
    }
}
