//! Scripts about the map, which includes the slots of keyspaces if the server supports them.

use super::*;
use margay_wire::admin::{Keyspace, KeyspaceSlots, Slots};

/// The map of a cluster with one keyspace, `orders`, whose keys are spread over two groups.
fn spread() -> SlotMap {
    let groups = vec![GROUP, GroupId::new(2)];
    let slots = Slots::even(&groups).expect("two groups");
    let mut map = map(Some(1));
    map.keyspaces.push(Keyspace {
        name: "orders".to_owned(),
        machine: "map".to_owned(),
        machine_version: 1,
        created: Index::new(1),
        groups,
    });
    let keyspace = "orders".to_owned();
    let slots = vec![KeyspaceSlots { keyspace, slots }];
    SlotMap { map, slots }
}

fn asked_by(protocol_max: u16) -> (World, Asked) {
    let mut world = World::new();
    world.protocol_max = protocol_max;
    world.protocol.refresh_map();
    world.accept("e1:1");
    let asked = world.only("e1:1", FrameKind::Map);
    world.tell_slots("e1:1", &asked, &spread());
    (world, asked)
}

#[test]
fn the_map_comes_with_the_slots_of_keyspaces() {
    let (world, _) = asked_by(PROTOCOL_MAX);
    assert_eq!(world.protocol.slot_map(), Some(spread()));
}
