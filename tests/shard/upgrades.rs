//! Rules and versions are raised while the cluster works, and nothing may be lost.

use crate::client::{Client, GROUP, Session, Told, formed, formed_by, group, keyspace, leader_of};
use crate::world::World;
use core::assert_matches;
use margay_engine::storage::manifest::{ManifestCopy, ManifestError, ManifestKind};
use margay_engine::storage::segment::{log_directory, segment_path};
use margay_machine::Host;
use margay_simulation::disk_fault::{Fault, FaultPlan};
use margay_types::{GroupId, NodeId, Rules};
use margay_wire::admin::{
    Bootstrap, KeyspaceCreate, KeyspaceCreated, KeyspaceRefusal, Raise, Upgrade, UpgradeRequest,
};
use margay_wire::refusal::Refusal;
use std::path::Path;
use std::time::Duration;

fn host<R>(world: &World, place: usize, group: GroupId, look: impl Fn(&Host) -> R) -> R {
    let shard = world.nodes[place].shard.as_ref().unwrap();
    let mut replicas = shard.replicas();
    look(
        replicas
            .find(|replica| replica.group == group)
            .unwrap()
            .host,
    )
}

fn rules(world: &World, place: usize, group: GroupId) -> Rules {
    host(world, place, group, Host::rules)
}

/// Whether the last release would still start on this directory.
fn is_of_the_last_release(world: &World, place: usize) -> bool {
    let copies = ["manifest.a", "manifest.b"].map(|name| {
        let path = Path::new("data").join(name);
        world.nodes[place].disk.bytes(&path).unwrap()
    });
    let format = |bytes: &Vec<u8>| u16::from_le_bytes([bytes[12], bytes[13]]);
    for copy in &copies {
        let read = ManifestCopy::parse(ManifestKind::Node, copy);
        assert!(!matches!(read, Err(ManifestError::Newer { .. })));
    }
    copies.iter().all(|copy| format(copy) == 11)
}

/// The contents of a node's log, durable or not. Blocks that were never written are left out.
fn log_bytes(world: &World, place: usize) -> Vec<u8> {
    const BLANK: [u8; 4096] = [0; 4096];
    let disk = &world.nodes[place].disk;
    let segments = (1..).map_while(|number| {
        let path = segment_path(&log_directory(Path::new("data"), 0), number);
        disk.bytes(&path).ok()
    });
    let mut written = Vec::new();
    for segment in segments {
        let blocks = segment.chunks(BLANK.len()).filter(|block| *block != BLANK);
        blocks.for_each(|block| written.extend_from_slice(block));
    }
    written
}

fn operator(world: &mut World) -> Client {
    let leader = world.until("group 0 is led", |world| leader_of(world, GroupId::SYSTEM));
    let operator = Client::operate(world, leader, 900);
    world.answers.remove(&(leader, operator.connection));
    operator
}

fn ask(world: &mut World, without: &[NodeId]) -> Upgrade {
    let mut operator = operator(world);
    let raise = Raise {
        rules: Rules::NEWEST,
        machines: vec![("counter".to_owned(), 1), ("stranger".to_owned(), 2)],
        without: without.to_vec(),
    };
    let raise = Some(raise);
    operator.insist(world, &UpgradeRequest { raise })
}

pub(crate) fn finalize(world: &mut World, without: &[NodeId]) {
    for _ in 0..100 {
        let answer = ask(world, without);
        assert_eq!(answer.lacking, []);
        let are_known = answer
            .machines
            .iter()
            .any(|machine| machine.in_force.is_some());
        if answer.rules_in_force == Rules::NEWEST && are_known {
            return;
        }
        world.steps(5);
    }
    panic!("the rules are never raised");
}

fn count(world: &mut World, client: &mut Client, session: Session, sequence: u64) {
    let request = client.count(world, session, (sequence, sequence), 0);
    let Told::Done(output) = client.wait(world, request) else {
        panic!("it does not count");
    };
    let (counted, _): (u64, Vec<u8>) = postcard::from_bytes(&output).unwrap();
    assert_eq!(counted, sequence, "each is counted once");
}

#[test]
fn a_cluster_is_raised_under_load_and_its_groups_follow() {
    let mut world = formed_by(Rules::FLOOR, 3, 2);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    for sequence in 1..20 {
        count(&mut world, &mut client, session, sequence);
    }
    for place in 0..3 {
        assert!(
            is_of_the_last_release(&world, place),
            "until an operator says so"
        );
        assert_eq!(rules(&world, place, GROUP), Rules::FLOOR);
    }
    finalize(&mut world, &[]);
    for sequence in 20..40 {
        count(&mut world, &mut client, session, sequence);
    }
    for (place, id) in [(0, 0), (1, 1), (2, 2), (0, 2)] {
        let id = GroupId::new(id);
        world.until("every replica follows", |world| {
            (rules(world, place, id) == Rules::NEWEST).then_some(())
        });
        assert!(!is_of_the_last_release(&world, place));
    }
    for place in 0..3 {
        world.crash(place);
    }
    for place in 0..3 {
        world.start(place);
    }
    let leader = world.until("it is led again", |world| leader_of(world, GROUP));
    world.steps(50);
    let mut client = Client::connect(&mut world, leader, 2);
    let request = client.send_attach(&mut world, session.attached.session);
    let session = client.bound(&mut world, request);
    count(&mut world, &mut client, session, 40);
    assert_eq!(rules(&world, leader, GROUP), Rules::NEWEST);
}

/// Its group 0 starts under the first rules, and each step is a moment at which all nodes lose their power.
#[test]
fn an_old_cluster_raises_itself_to_the_floor_before_it_serves() {
    for steps in (0..120).step_by(7) {
        let mut world = World::blank(3);
        let genesis = world.genesis().with_rules(Rules::FIRST).encode();
        for place in 0..3 {
            let genesis = genesis.clone();
            Client::operate(&mut world, place, 1_000).insist(&mut world, &Bootstrap { genesis });
        }
        world.steps(steps);
        (0..3).for_each(|place| world.crash(place));
        (0..3).for_each(|place| world.start(place));
        let created = operator(&mut world).insist(&mut world, &keyspace(1));
        assert_matches!(created, KeyspaceCreated::Created(_));
        world.steps(100);
        for (place, id) in (0..3).flat_map(|it| [(it, GroupId::SYSTEM), (it, GROUP)]) {
            assert_eq!(rules(&world, place, id), Rules::FLOOR, "after {steps}");
            assert!(is_of_the_last_release(&world, place));
        }
    }
}

/// The old binary cannot read the records that raise a group. So it must refuse the directory as soon as the first
/// such record is written, wherever the node is stopped.
#[test]
fn no_node_writes_what_the_release_cannot_read_before_its_manifest_says_so() {
    const SLOW: Duration = Duration::from_millis(20);
    let mut world = formed_by(Rules::FLOOR, 3, 1);
    for node in &world.nodes {
        let next = node.disk.operation_count();
        let plan = (next..next + 300).fold(FaultPlan::none(), |plan, at| {
            plan.with(at, Fault::Slow(SLOW))
        });
        node.disk.set_plan(plan);
    }
    let system_version = u32::from(Rules::NEWEST.number());
    let settings = [(GroupId::SYSTEM, system_version), (GROUP, 1)].map(|(group, version)| {
        let raised = |host: &Host| host.raised_settings(Rules::NEWEST, version).unwrap();
        host(&world, 0, group, raised)
    });
    let written = |world: &World, place| {
        let bytes = log_bytes(world, place);
        let is_there = |one: &Vec<u8>| bytes.windows(one.len()).any(|it| it == one);
        settings.iter().filter(|one| is_there(one)).count()
    };
    let mut is_raised = [false; 3];
    for step in 0..1_000 {
        if step % 10 == 0 {
            ask(&mut world, &[]);
        }
        world.step();
        for (place, is_raised) in is_raised.iter_mut().enumerate() {
            if is_of_the_last_release(&world, place) {
                assert_eq!(written(&world, place), 0, "node {place} in step {step}");
            } else if !*is_raised {
                *is_raised = written(&world, place) == settings.len();
            }
        }
        if is_raised == [true; 3] {
            return;
        }
    }
    panic!("not every node is raised: {is_raised:?}");
}

/// A node that is away may return with the old binary. So the upgrade must name it, and continue without it only if
/// the operator says so.
#[test]
fn a_node_that_is_away_is_named_and_may_be_passed_over() {
    let mut world = formed_by(Rules::FLOOR, 3, 1);
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    let away = (leader + 1) % 3;
    world.crash(away);
    world.steps(20);
    let lacking = ask(&mut world, &[]).lacking;
    assert_eq!(lacking.len(), 1);
    assert_eq!(rules(&world, leader, GroupId::SYSTEM), Rules::FLOOR);
    finalize(&mut world, &lacking);
    world.start(away);
    world.until("it follows", |world| {
        group(world, away, GROUP)?;
        (rules(world, away, GROUP) == Rules::NEWEST).then_some(())
    });
    assert!(
        !is_of_the_last_release(&world, away),
        "before the first new record"
    );
}

/// If a keyspace were created before all nodes have the new version, its commands would follow two versions.
#[test]
fn a_keyspace_waits_for_the_newest_version_of_its_machine() {
    let mut world = formed(3, 0);
    let raise = |world: &mut World, version| {
        let raise = Raise {
            rules: Rules::NEWEST,
            machines: vec![("stranger".to_owned(), version)],
            without: Vec::new(),
        };
        let raise = Some(raise);
        let mut operator = operator(world);
        let request = operator.send_admin(world, &UpgradeRequest { raise });
        let told = operator.wait(world, request);
        world.steps(20);
        told
    };
    let create = |world: &mut World| {
        let asked = KeyspaceCreate {
            machine: "stranger".to_owned(),
            ..keyspace(1)
        };
        operator(world).admin(world, &asked)
    };
    assert_matches!(raise(&mut world, 1), Told::Done(_));
    let refused = KeyspaceCreated::Refused(KeyspaceRefusal::UnknownMachine);
    assert_eq!(create(&mut world), refused);
    // A version that no node has must not come into force, or no keyspace could be created any more.
    let told = raise(&mut world, 99);
    assert_matches!(told, Told::Refused(Refusal::BadRequest));
    assert_matches!(raise(&mut world, 2), Told::Done(_));
    assert_matches!(create(&mut world), KeyspaceCreated::Created(_));
}

#[test]
fn a_keyspace_of_a_ready_machine_can_begin_with_each_of_its_versions() {
    let registry = margay_machine::Registry::new()
        .machine::<margay_resources::map::Map>("map")
        .machine::<margay_resources::kv::Kv>("kv")
        .machine::<margay_resources::lock::Locks>("lock")
        .machine::<margay_resources::queue::Queues>("queue");
    for name in registry.names() {
        assert!(registry.can_begin_with(name, 1), "{name}");
    }
}
