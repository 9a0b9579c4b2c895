//! Defines the options of a replica: its timeouts, which are measured in ticks, and its flow control limits.

use margay_types::Ticks;

/// The flow control window: the limits on a leader's unanswered append requests to one follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// The maximum number of unanswered requests.
    pub messages_max: usize,
    /// The total size of the records in unanswered requests at which the leader stops sending. The last request may
    /// exceed this limit, so that even a very large entry is sent eventually.
    pub bytes_max: u64,
}

/// The settings of a replica. All replicas of a group should use the same settings, but safety does not depend on that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// The minimum election timeout. For the same time after hearing from its leader, a follower refuses to vote for
    /// other candidates, except in a leadership transfer. This is called leader *stickiness*.
    pub election_ticks_min: Ticks,
    /// The upper bound of the election timeout. Timeouts are drawn from `[election_ticks_min, election_ticks_max)`. The
    /// very first election uses other ranges if the group has a preferred leader.
    pub election_ticks_max: Ticks,
    /// The minimum difference between the election timeouts of two voters of a group, if the range of timeouts is wide
    /// enough. 0 allows equal timeouts. The default is two ticks, because two nodes tick at different moments, so
    /// timeouts that differ by one tick may expire almost together.
    pub election_slot_ticks: Ticks,
    /// The interval at which a leader sends heartbeats when it has no entries to send.
    pub heartbeat_ticks: Ticks,
    /// The longest stickiness period that a follower reports to its leader. The follower reports the smaller of this
    /// value and `election_ticks_min`, and the leader bases its lease on the report.
    ///
    /// While a leader may still rely on the reported period, the caller must not set `election_ticks_min` below it, not
    /// even after a restart.
    pub sticky_ticks_max: Ticks,
    /// The limits on unanswered append requests to one follower.
    pub window: Window,
    /// The maximum total size of the records in one append request. A single entry may exceed it.
    pub append_bytes_max: u64,
    /// The number of newest entries whose sizes the replica keeps in memory. Older entries are sent one request at a
    /// time.
    pub tail_entries_max: usize,
    /// The interval at which a replica saves its record of the other members' acknowledgements, if the record has
    /// changed. The record is used to detect disk rollbacks.
    pub memory_write_ticks: Ticks,
}

impl Options {
    /// Returns how many ticks a response may take. This can be longer than the heartbeat interval, because a heartbeat
    /// does not wait for the response to the previous one.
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
            },
            append_bytes_max: 512 << 10,
            tail_entries_max: 65_536,
            memory_write_ticks: Ticks::new(100),
        }
    }
}
