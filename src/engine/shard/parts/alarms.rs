//! A timer wheel that tells which Raft groups need attention in each tick (10 ms) of a shard.
//!
//! A shard can have many groups, and few of them are due in any one tick. The wheel is a queue with one slot for each
//! coming tick, and each slot lists the groups that are due then. So the cost of a tick depends only on the number of
//! groups that are due.
//!
//! Each group has one alarm, and remembers the tick for which it is set. A group's deadline can change in two ways:
//!
//! * If it becomes earlier, the group sets a new alarm. The old entry stays in the wheel, and the group ignores it.
//! * If it becomes later, the alarm stays, fires early, and is set again then. This is the usual case, because every
//!   heartbeat postpones an election timeout. Receiving a heartbeat therefore causes no work here.

use margay_types::GroupId;
use std::collections::VecDeque;

/// How many ticks ahead an alarm can be set. An alarm for a later tick fires early, and is then set again.
/// Test: `a_distant_alarm_fires_early`.
const WHEEL_TICKS_MAX: u64 = 1_024;

/// The alarms of all groups of a shard.
#[derive(Debug)]
pub(crate) struct Alarms {
    tick: u64,
    /// The heartbeat interval. The leaders of the shard send their heartbeats together, in ticks that are multiples of
    /// it.
    heartbeat_ticks: u64,
    /// The groups whose alarms fire in each of the coming ticks, beginning with the next tick.
    slots: VecDeque<Vec<GroupId>>,
}

impl Alarms {
    /// Creates an empty wheel at tick 0.
    pub(crate) fn new(heartbeat_ticks: u64) -> Self {
        assert!(heartbeat_ticks > 0, "heartbeats have an interval");
        Self {
            tick: 0,
            heartbeat_ticks,
            slots: VecDeque::new(),
        }
    }

    /// Changes the heartbeat interval.
    pub(crate) fn set_heartbeat_ticks(&mut self, heartbeat_ticks: u64) {
        assert!(heartbeat_ticks > 0, "heartbeats have an interval");
        self.heartbeat_ticks = heartbeat_ticks;
    }

    /// Returns the number of ticks since the shard started.
    pub(crate) fn tick(&self) -> u64 {
        self.tick
    }

    /// Returns whether the current tick is one in which the leaders of the shard send their heartbeats.
    pub(crate) fn is_heartbeat_tick(&self) -> bool {
        self.tick.is_multiple_of(self.heartbeat_ticks)
    }

    /// Returns the next tick in which the leaders send their heartbeats.
    pub(crate) fn next_heartbeat_tick(&self) -> u64 {
        (self.tick / self.heartbeat_ticks + 1) * self.heartbeat_ticks
    }

    /// Sets an alarm for the group at tick `at`, or earlier if `at` is more than `WHEEL_TICKS_MAX` ahead. Returns the
    /// tick that was set.
    pub(crate) fn set(&mut self, group: GroupId, at: u64) -> u64 {
        assert!(at > self.tick, "tick {at} has passed at {}", self.tick);
        let at = at.min(self.tick + WHEEL_TICKS_MAX);
        let offset = usize::try_from(at - self.tick - 1).expect("the wheel is small");
        if offset >= self.slots.len() {
            self.slots.resize_with(offset + 1, Vec::new);
        }
        let slot = self.slots.get_mut(offset).expect("the wheel was enlarged");
        slot.push(group);
        at
    }

    /// Advances to the next tick, and returns the groups in its slot. Some of them may have moved their alarm since.
    pub(crate) fn advance(&mut self) -> Vec<GroupId> {
        self.tick += 1;
        self.slots.pop_front().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alarm_fires_in_its_tick() {
        let mut alarms = Alarms::new(6);
        let (one, two) = (GroupId::new(1), GroupId::new(2));
        assert_eq!(alarms.set(one, 3), 3);
        assert_eq!(alarms.set(two, 1), 1);
        assert_eq!(alarms.advance(), [two]);
        assert_eq!(alarms.set(two, 3), 3);
        assert_eq!(alarms.advance(), []);
        assert_eq!(alarms.advance(), [one, two]);
        assert_eq!(alarms.advance(), []);
    }

    #[test]
    fn a_distant_alarm_fires_early() {
        let mut alarms = Alarms::new(6);
        let group = GroupId::new(1);
        assert_eq!(alarms.set(group, u64::MAX), WHEEL_TICKS_MAX);
        for _ in 1..WHEEL_TICKS_MAX {
            assert_eq!(alarms.advance(), []);
        }
        assert_eq!(alarms.advance(), [group]);
    }

    #[test]
    fn heartbeats_come_at_multiples_of_their_interval() {
        let mut alarms = Alarms::new(6);
        assert_eq!(alarms.next_heartbeat_tick(), 6);
        (0..6).for_each(|_| drop(alarms.advance()));
        assert!(alarms.is_heartbeat_tick());
        assert_eq!(alarms.next_heartbeat_tick(), 12);
    }
}
