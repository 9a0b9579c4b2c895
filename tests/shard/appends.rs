//! What a busy leader sends: one append for each write, and hardly any heartbeats.

use crate::client::{Client, GROUP, Session, Told, formed, leader_of};
use crate::world::World;
use margay_raft::Message;
use margay_wire::Splitter;
use margay_wire::peer::PeerFrame;

struct Busy {
    world: World,
    leader: usize,
    client: Client,
    session: Session,
    sequence: u64,
}

/// What one follower was sent.
#[derive(Debug, Default)]
struct Sent {
    /// The number of entries in each.
    appends: Vec<u64>,
    heartbeats: usize,
}

impl Busy {
    fn new() -> Self {
        let mut world = formed(3, 1);
        world.steps(300);
        let leader = leader_of(&mut world, GROUP).unwrap();
        let mut client = Client::connect(&mut world, leader, 1);
        let session = client.open(&mut world);
        world.steps(20);
        world.overheard = Some(Vec::new());
        Self {
            world,
            leader,
            client,
            session,
            sequence: 0,
        }
    }

    fn hold_writes(&mut self, leader: bool, followers: bool) {
        for place in 0..3 {
            self.world.node(place).holds_writes = if place == self.leader {
                leader
            } else {
                followers
            };
        }
    }

    /// One in each step.
    fn commands(&mut self, count: usize, bytes: usize) {
        for _ in 0..count {
            self.sequence += 1;
            self.client
                .count_large(&mut self.world, self.session, self.sequence, bytes);
            self.world.step();
        }
    }

    fn take_sent(&mut self) -> Sent {
        let mut sent = Sent::default();
        let mut all = self.world.overheard.replace(Vec::new()).unwrap();
        all.retain(|(from, to, _)| (*from, *to) == (self.leader, (self.leader + 1) % 3));
        let bytes: Vec<u8> = all.into_iter().flat_map(|(.., bytes)| bytes).collect();
        for frame in Splitter::default().split(&bytes) {
            let frame = PeerFrame::decode(&frame.unwrap()).unwrap();
            if let PeerFrame::Append(envelope, append, _) = frame
                && envelope.group == GROUP
            {
                sent.appends.push(append.last.since(append.previous.index));
            } else if let PeerFrame::Messages(messages) = frame {
                let own = messages
                    .map(Result::unwrap)
                    .filter(|it| it.0.group == GROUP);
                sent.heartbeats += own
                    .filter(|it| matches!(it.1, Message::Heartbeat(_)))
                    .count();
            }
        }
        sent
    }

    fn is_answered(&self) -> bool {
        matches!(
            self.client.answer(&self.world, self.client.last()),
            Some(Told::Done(_))
        )
    }
}

#[test]
fn commands_that_wait_for_one_write_leave_in_one_append_when_any_disk_returns() {
    for is_leader_slow in [false, true] {
        let mut busy = Busy::new();
        busy.hold_writes(true, true);
        busy.commands(5, 10);
        assert_eq!(busy.take_sent().appends, [1]);
        busy.hold_writes(is_leader_slow, !is_leader_slow);
        busy.world.steps(2);
        assert_eq!(busy.take_sent().appends, [4]);
    }
}

#[test]
fn followers_commit_at_once_while_the_disk_of_the_leader_hangs() {
    let mut busy = Busy::new();
    busy.hold_writes(true, false);
    for _ in 0..5 {
        busy.commands(1, 10);
        busy.world.steps(2);
        assert!(busy.is_answered());
    }
}

#[test]
fn large_commands_wait_for_no_write() {
    let mut busy = Busy::new();
    busy.hold_writes(true, true);
    busy.commands(3, 70_000);
    assert_eq!(busy.take_sent().appends, [1, 1, 1]);
}

#[test]
fn a_group_that_appends_sends_one_heartbeat_in_five() {
    let mut busy = Busy::new();
    busy.commands(30, 10);
    busy.take_sent();
    busy.commands(150, 10);
    assert_eq!(busy.take_sent().heartbeats, 5);
    busy.world.steps(30);
    assert!(busy.take_sent().heartbeats >= 5 && busy.is_answered());
}

/// The answers to its appends wait for those disks, for longer than an election timeout.
#[test]
fn a_busy_leader_stays_while_the_disks_of_its_followers_hang() {
    for before in 30..60 {
        let mut busy = Busy::new();
        busy.commands(before, 10);
        busy.hold_writes(false, true);
        busy.take_sent();
        busy.commands(10, 10);
        assert!(busy.take_sent().heartbeats > 0, "{before}");
        busy.world.steps(60);
        busy.hold_writes(false, false);
        busy.world.steps(20);
        assert!(busy.is_answered(), "{before}");
    }
}
