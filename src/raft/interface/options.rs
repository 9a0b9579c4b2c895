//! The options of a replica: timeouts in ticks, and limits for requests under way.

use margay_types::Ticks;

/// The most that may be under way to one follower of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// Requests sent and not answered.
    pub messages_max: usize,
    /// Bytes of records in them. One request may be larger: an entry never waits for ever.
    pub bytes_max: u64,
}

/// Settings of one replica. All replicas of a group should have the same; safety does not depend on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Shortest election timeout; also the time for which a follower sticks to its leader.
    pub election_ticks_min: Ticks,
    /// Timeouts are drawn from `[election_ticks_min, election_ticks_max)`.
    pub election_ticks_max: Ticks,
    /// The least difference between the timeouts of two voters of a group, in ticks, if the range has room for it; 0
    /// allows equal timeouts. The default is two, because the ticks of two nodes happen at different moments, so a
    /// difference of one may be no difference at all.
    pub election_slot_ticks: Ticks,
    /// A leader that has nothing to send is heard from this often.
    pub heartbeat_ticks: Ticks,
    /// The longest election timeout that a leader is told to rely on. The host promises that no later options, also
    /// after a restart, have a shorter `election_ticks_min` while a leader may still rely on it.
    pub sticky_ticks_max: Ticks,
    /// Bound of what is under way to one follower.
    pub window: Window,
    /// Bytes of records in one append; one entry may be larger.
    pub append_bytes_max: u64,
    /// For how many of its newest entries the core remembers sizes; older ones are sent one request at a time.
    pub tail_entries_max: usize,
    /// What the members remember of each other is written down this often, if it changes.
    pub memory_write_ticks: Ticks,
}

impl Options {
    /// How long an answer may take, in ticks. Heartbeats may come more often, because they do not wait for each other.
    pub(crate) fn round_trip_ticks(&self) -> u32 {
        (self.election_ticks_min.number() / 5).max(self.heartbeat_ticks.number())
    }
}

impl Default for Options {
    /// The product's defaults, with a tick of 10 ms.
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
            },
            append_bytes_max: 512 << 10,
            tail_entries_max: 65_536,
            memory_write_ticks: Ticks::new(100),
        }
    }
}
