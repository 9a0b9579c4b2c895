//! Which groups need which tick: a timer wheel, so that the cost of a tick depends on the groups that are due, and not
//! on all groups.
//!
//! ```text
//!   now          in 1     in 2     in 3     in 4
//!                ├ 7      ├        ├ 1 9    ├ 4        groups, by the tick in which their alarm rings
//!                └───── rings, then the wheel turns
//! ```
//!
//! A group has one alarm and remembers its tick. If the alarm is moved to an earlier tick, the old place stays in the
//! wheel; when it rings there, the group ignores it. Most alarms ring too early, because every heartbeat postpones an
//! election. They are set again only then, so a heartbeat costs nothing here.

use margay_types::GroupId;
use std::collections::VecDeque;

/// The furthest tick of an alarm. Alarms beyond it ring early and are set again.
/// Test: `an_alarm_that_is_far_away_rings_early`.
const WHEEL_TICKS_MAX: u64 = 1_024;

/// The alarms of all groups of a shard.
#[derive(Debug)]
pub(crate) struct Alarms {
    tick: u64,
    /// Leaders send their heartbeats together, in ticks that are multiples of this.
    heartbeat_ticks: u64,
    /// The groups whose alarms ring in the next tick, in the one after it, and so on.
    slots: VecDeque<Vec<GroupId>>,
}

impl Alarms {
    /// No alarms, at tick 0.
    pub(crate) fn new(heartbeat_ticks: u64) -> Self {
        assert!(heartbeat_ticks > 0, "heartbeats have an interval");
        Self {
            tick: 0,
            heartbeat_ticks,
            slots: VecDeque::new(),
        }
    }

    /// Heartbeats have another interval from now on.
    pub(crate) fn set_heartbeat_ticks(&mut self, heartbeat_ticks: u64) {
        assert!(heartbeat_ticks > 0, "heartbeats have an interval");
        self.heartbeat_ticks = heartbeat_ticks;
    }

    /// Ticks since the shard started.
    pub(crate) fn tick(&self) -> u64 {
        self.tick
    }

    /// Whether all leaders of the shard send heartbeats in this tick.
    pub(crate) fn is_heartbeat_tick(&self) -> bool {
        self.tick.is_multiple_of(self.heartbeat_ticks)
    }

    /// The next tick in which leaders send heartbeats.
    pub(crate) fn next_heartbeat_tick(&self) -> u64 {
        (self.tick / self.heartbeat_ticks + 1) * self.heartbeat_ticks
    }

    /// Sets the alarm of a group to this tick, or to an earlier one if it is too far away. Returns the tick that was
    /// set.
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

    /// Begins the next tick. Returns the groups whose alarm may ring in it.
    pub(crate) fn advance(&mut self) -> Vec<GroupId> {
        self.tick += 1;
        self.slots.pop_front().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alarm_rings_in_its_tick() {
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
    fn an_alarm_that_is_far_away_rings_early() {
        let mut alarms = Alarms::new(6);
        let group = GroupId::new(1);
        assert_eq!(alarms.set(group, u64::MAX), WHEEL_TICKS_MAX);
        for _ in 1..WHEEL_TICKS_MAX {
            assert_eq!(alarms.advance(), []);
        }
        assert_eq!(alarms.advance(), [group]);
    }

    #[test]
    fn beats_come_at_multiples_of_their_interval() {
        let mut alarms = Alarms::new(6);
        assert_eq!(alarms.next_heartbeat_tick(), 6);
        (0..6).for_each(|_| drop(alarms.advance()));
        assert!(alarms.is_heartbeat_tick());
        assert_eq!(alarms.next_heartbeat_tick(), 12);
    }
}
