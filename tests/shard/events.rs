//! Events leave through the binding that listens, commands wait for receipts, and leaders keep the time of timers.

use crate::client::{Client, GROUP, Session, Told, formed, leader_of};
use crate::deadlines::{REIGNS, restart_leader};
use crate::machine::Tell;
use crate::world::World;
use core::assert_matches;
use margay_machine::{CommandHeader, Encode};
use margay_types::{OperationId, SequenceNumber};
use margay_wire::client::{self, Command, Listen};
use margay_wire::{FrameKind, Splitter};

/// A session on one connection to the leader.
struct Ear {
    client: Client,
    session: Session,
}

impl Ear {
    fn open() -> (World, Self) {
        let mut world = formed(3, 1);
        let leader = leader_of(&mut world, GROUP).unwrap();
        let mut client = Client::connect(&mut world, leader, 1);
        let session = client.open(&mut world);
        (world, Self { client, session })
    }

    /// The same session on a new connection.
    fn again(&self, world: &mut World, number: u64) -> Self {
        let leader = world.until("a leader", |world| leader_of(world, GROUP));
        world.steps(10);
        let mut client = Client::connect(world, leader, number);
        let request = client.send_attach(world, self.session.attached.session);
        let session = client.bound(world, request);
        Self { client, session }
    }

    fn listen(&mut self, world: &mut World, binding: u32, received: u64) {
        let attachment = self.session.attached.attachment;
        self.client.send(world, |out, request| {
            Listen {
                attachment,
                binding,
                received,
            }
            .write(out, request)
        });
        world.steps(10);
    }

    /// Sends a command of level `Linearizable`, and lets it be applied.
    fn tell(&mut self, world: &mut World, sequence: u64, tell: &Tell) -> u64 {
        let (attached, [sequence, first]) = (
            self.session.attached,
            [sequence, 1].map(SequenceNumber::new),
        );
        let header = CommandHeader::new(attached.session, sequence, first, OperationId::new(3));
        let mut payload = header.linearizable().bytes().to_vec();
        tell.encode(&mut payload);
        let command = Command {
            attachment: attached.attachment,
            payload: &payload,
        };
        let request = self
            .client
            .send(world, |out, request| command.write(out, request));
        world.steps(10);
        request
    }

    /// Request number and body of the frames of a kind that have come.
    fn frames(&self, world: &World, kind: FrameKind) -> Vec<(u64, Vec<u8>)> {
        let came = &world.answers[&(self.client.place, self.client.connection)];
        let mut splitter = Splitter::default();
        let frames = splitter.split(came).flatten().filter(|it| it.kind == kind);
        frames.map(|it| (it.request, it.body.to_vec())).collect()
    }

    fn heard(&self, world: &World) -> Vec<u64> {
        let events = self.frames(world, FrameKind::Event);
        events
            .iter()
            .map(|(_, body)| client::event(body).unwrap().number)
            .collect()
    }

    /// Whether the answer to a command says that all have received its events; `None` while it waits.
    fn receipt(&self, world: &World, request: u64) -> Option<bool> {
        assert_matches!(self.client.answer(world, request)?, Told::Done(_));
        let answers = self.frames(world, FrameKind::Response);
        answers
            .iter()
            .find(|(to, _)| *to == request)
            .map(|(_, body)| !client::is_unreceived(body))
    }
}

#[test]
fn events_go_on_where_the_client_is_through_its_newest_binding() {
    let (mut world, mut old) = Ear::open();
    old.listen(&mut world, 1, 0);
    old.tell(&mut world, 1, &Tell(3, None));
    let mut new = old.again(&mut world, 2);
    new.listen(&mut world, 2, 1);
    old.listen(&mut world, 1, 1);
    old.tell(&mut world, 2, &Tell(1, None));
    assert_eq!(
        (old.heard(&world), new.heard(&world)),
        (vec![1, 2, 3], vec![2, 3, 4])
    );
    (0..3).for_each(|place| world.crash(place));
    (0..3).for_each(|place| world.start(place));
    let mut last = new.again(&mut world, 3);
    last.listen(&mut world, 3, 2);
    assert_eq!(last.heard(&world), [3, 4]);
}

#[test]
fn a_linearizable_command_waits_for_its_receivers_under_any_leader() {
    let (mut world, mut ear) = Ear::open();
    ear.listen(&mut world, 1, 0);
    let [first, again] = [(); 2].map(|()| ear.tell(&mut world, 1, &Tell(2, None)));
    let silent = ear.tell(&mut world, 2, &Tell(0, None));
    assert_eq!(
        [first, again, silent].map(|it| ear.receipt(&world, it)),
        [None, None, Some(true)]
    );
    world.crash(ear.client.place);
    let mut ear = ear.again(&mut world, 2);
    let repeated = ear.tell(&mut world, 1, &Tell(2, None));
    ear.listen(&mut world, 2, 1);
    assert_eq!(ear.receipt(&world, repeated), None);
    ear.listen(&mut world, 2, 2);
    assert_eq!(ear.receipt(&world, repeated), Some(true));
}

#[test]
fn a_linearizable_command_says_after_five_seconds_that_not_all_have_received() {
    let (mut world, mut ear) = Ear::open();
    let request = ear.tell(&mut world, 1, &Tell(1, None));
    world.steps(470);
    assert_eq!(ear.receipt(&world, request), None);
    world.steps(50);
    assert_eq!(ear.receipt(&world, request), Some(false));
}

#[test]
fn a_linearizable_command_does_not_wait_for_a_session_that_has_ended() {
    let (mut world, mut ear) = Ear::open();
    let other = ear.client.open_many(&mut world, 1)[0];
    let request = ear.tell(&mut world, 1, &Tell(1, None));
    ear.listen(&mut world, 1, 1);
    assert_eq!(ear.receipt(&world, request), None);
    ear.client.close_again_and_again(&mut world, other, 1);
    world.steps(10);
    assert_eq!(ear.receipt(&world, request), Some(true));
}

#[test]
fn an_event_that_was_lost_does_not_count_as_received() {
    let (mut world, mut ear) = Ear::open();
    let lost = ear.tell(&mut world, 1, &Tell(1, None));
    let partly = ear.tell(&mut world, 2, &Tell(1_100, None));
    ear.listen(&mut world, 1, 0);
    ear.listen(&mut world, 1, 1_101);
    let later = ear.tell(&mut world, 3, &Tell(1, None));
    ear.listen(&mut world, 1, 1_102);
    assert_eq!(
        [lost, partly, later].map(|it| ear.receipt(&world, it)),
        [false, false, true].map(Some)
    );
}

/// Its receipt is logged at once, because that frees more than a quarter of its bound.
#[test]
fn a_listener_that_comes_late_is_told_what_it_has_lost() {
    let (mut world, mut ear) = Ear::open();
    ear.tell(&mut world, 1, &Tell(1_100, None));
    ear.listen(&mut world, 1, 0);
    assert!(ear.heard(&world).into_iter().eq(77..=1_100));
    assert_eq!(ear.frames(&world, FrameKind::Event)[0].0, 76);
    ear.listen(&mut world, 1, 1_100);
    let replica = world
        .shard(ear.client.place)
        .replicas()
        .find(|it| it.group == GROUP)
        .unwrap();
    assert_eq!(
        replica
            .host
            .events_after(ear.session.attached.session, 0)
            .count(),
        0
    );
}

/// The group rests meanwhile. Log time that no entry has recorded is lost with a leader.
#[test]
fn a_timer_fires_without_traffic_and_survives_its_leader() {
    let (mut world, mut ear) = Ear::open();
    ear.listen(&mut world, 1, 0);
    ear.tell(&mut world, 1, &Tell(1, Some(4_000)));
    ear.tell(&mut world, 2, &Tell(1, Some(3_000)));
    world.steps(280);
    assert!(ear.heard(&world).is_empty());
    world.steps(25);
    assert_eq!(ear.heard(&world), [1]);
    world.crash(ear.client.place);
    let mut ear = ear.again(&mut world, 2);
    ear.listen(&mut world, 2, 1);
    assert!(ear.heard(&world).is_empty());
    world.steps(100);
    assert_eq!(ear.heard(&world), [2]);
}

/// No leader lasts as long as the timer.
#[test]
fn a_timer_fires_although_leaders_keep_changing() {
    for ((exit, ticks), reigns) in REIGNS.into_iter().zip([2, 4]) {
        let (mut world, mut ear) = Ear::open();
        ear.tell(&mut world, 1, &Tell(1, Some(3_000)));
        for _ in 0..reigns {
            world.steps(ticks);
            restart_leader(&mut world, exit);
        }
        let mut ear = ear.again(&mut world, 2);
        ear.listen(&mut world, 1, 0);
        assert_eq!(ear.heard(&world), [1], "{exit:?}");
    }
}
