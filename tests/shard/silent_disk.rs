//! A disk hangs. The group that writes notices it. The idle groups that this node leads must also get another leader,
//! although they write nothing.

use crate::client::{Client, GROUP, formed, leader_of};
use margay_engine::codes::Code;
use margay_types::GroupId;
use margay_wire::admin::StatusRequest;

#[test]
fn leaders_that_write_nothing_leave_a_node_whose_disk_hangs() {
    let mut world = formed(3, 11);
    let busy = GroupId::new(1);
    let place = leader_of(&mut world, busy).unwrap();
    let others = (2..=11).map(GroupId::new);
    let idle: Vec<GroupId> = others
        .filter(|group| leader_of(&mut world, *group) == Some(place))
        .collect();
    assert!(!idle.is_empty());
    let mut client = Client::connect(&mut world, place, 1);
    client.group = busy;
    let session = client.open(&mut world);
    world.node(place).holds_writes = true;
    client.count(&mut world, session, (1, 1), 0);
    for group in idle {
        world.until("another one leads", |world| {
            leader_of(world, group).filter(|leader| *leader != place)
        });
    }
}

#[test]
fn a_disk_that_hangs_is_a_reason_and_one_line_in_the_log() {
    let mut world = formed(3, 1);
    let place = leader_of(&mut world, GroupId::new(1)).unwrap();
    let mut operator = Client::operate(&mut world, place, 2);
    let asked = StatusRequest {
        from_group: GroupId::SYSTEM,
        groups_max: 1,
    };
    world.node(place).holds_writes = true;
    Client::connect(&mut world, place, 1).send_open(&mut world, 60_000);
    world.steps(50);
    assert_eq!(operator.admin(&mut world, &asked).health, []);
    world.steps(350);
    let reasons = operator.admin(&mut world, &asked).health;
    let [reason] = &reasons[..] else {
        panic!("{reasons:?}")
    };
    assert_eq!(reason.code, Code::DiskHangs.number());
    assert!(reason.since_ms > 3_500, "{reason:?}");
    let news = world.shard(place).take_notices();
    let lines = news.iter().filter(|it| it.code == Code::DiskHangs);
    assert_eq!(lines.count(), 1);
    world.node(place).holds_writes = false;
    world.steps(5);
    assert_eq!(operator.admin(&mut world, &asked).health, []);
}

#[test]
fn a_group_whose_followers_store_nothing_has_a_reason() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    client.count(&mut world, session, (1, 1), 0);
    for is_held in [true, false] {
        for more in [1, 2] {
            world.node((leader + more) % 3).holds_writes = is_held;
        }
        world.steps(if is_held { 700 } else { 50 });
        let mut reasons = crate::forgetting::health(&mut world, leader).into_iter();
        assert_eq!(
            reasons.any(|it| it.code == Code::CommitsNothing.number() && it.group == Some(GROUP)),
            is_held
        );
    }
}
