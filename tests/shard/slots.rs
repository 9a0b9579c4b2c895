//! The keys of a keyspace are spread over its groups, as soon as the cluster's rules support slots.

use crate::client::{Client, formed_by, keyspace, leader_of};
use crate::world::World;
use core::assert_matches;
use margay_types::{GroupId, Rules};
use margay_wire::admin::{
    KeyspaceCreate, KeyspaceCreateSpread, KeyspaceCreated, KeyspaceDetailsRequest, KeyspaceRefusal,
    MapRequest, SlotMapRequest, Slots, Spread, SpreadCreated,
};

/// An operator with a new connection to a node.
fn operator(world: &mut World, place: usize) -> Client {
    let operator = Client::operate(world, place, 900);
    world.answers.remove(&(place, operator.connection));
    operator
}

fn create_spread(world: &mut World, groups: u32) -> SpreadCreated {
    let asked = KeyspaceCreateSpread {
        request: keyspace(groups),
        spread: Spread::Even,
    };
    let leader = world.until("group 0 is led", |world| leader_of(world, GroupId::SYSTEM));
    operator(world, leader).insist(world, &asked)
}

#[test]
fn every_node_knows_how_keys_are_spread() {
    let mut world = formed_by(Rules::NEWEST, 3, 0);
    let created = create_spread(&mut world, 3);
    let SpreadCreated::Answered(KeyspaceCreated::Created(keyspace)) = created else {
        panic!("{created:?}");
    };
    // Every node must give the same answer, also after a restart.
    for place in 0..3 {
        world.crash(place);
    }
    for place in 0..3 {
        world.start(place);
    }
    world.until("it is led again", |world| leader_of(world, GroupId::SYSTEM));
    for place in 0..3 {
        let mut client = operator(&mut world, place);
        let known = client.insist(&mut world, &SlotMapRequest::All);
        assert_eq!(
            known.slots_of(&keyspace.name),
            Slots::even(&keyspace.groups)
        );
        // Older programs receive the map that they can read.
        let map = client.insist(&mut world, &MapRequest);
        assert_eq!(map.keyspaces, known.map.keyspaces);
    }
}

#[test]
fn what_no_keyspace_may_be_is_refused_for_a_spread_one_too() {
    let mut world = formed_by(Rules::NEWEST, 1, 0);
    let told = create_spread(&mut world, 0);
    let refused = |refusal| SpreadCreated::Answered(KeyspaceCreated::Refused(refusal));
    assert_matches!(
        told,
        SpreadCreated::Answered(KeyspaceCreated::Refused(
            KeyspaceRefusal::BadGroupCount { .. }
        ))
    );
    let created = create_spread(&mut world, 2);
    assert_matches!(
        created,
        SpreadCreated::Answered(KeyspaceCreated::Created(_))
    );
    let again = create_spread(&mut world, 3);
    assert_eq!(again, refused(KeyspaceRefusal::Exists));
}

#[test]
fn how_a_keyspace_was_made_is_told_by_whichever_rules_that_was() {
    for rules in [Rules::FIRST, Rules::NEWEST] {
        let mut world = formed_by(rules, 1, 2);
        let mut ask = |name: &str| {
            let name = name.to_owned();
            operator(&mut world, 0).insist(&mut world, &KeyspaceDetailsRequest { name })
        };
        let details = ask("counters").expect("it is there");
        assert_eq!(details.keyspace.groups.len(), 2, "{rules}");
        assert_eq!(details.options_version, 1, "{rules}");
        assert_eq!(ask("others"), None);
    }
}

/// Other nodes may have an older binary, so the newest version is for those who name it.
#[test]
fn a_keyspace_that_names_no_version_begins_with_the_oldest() {
    for (named, begun) in [(1, 1), (2, 2)] {
        let mut world = formed_by(Rules::NEWEST, 1, 0);
        let asked = KeyspaceCreate {
            name: "kv".to_owned(),
            machine: "map".to_owned(),
            machine_version: named,
            options: Vec::new(),
            groups: 1,
            replicas: 0,
        };
        let told = operator(&mut world, 0).insist(&mut world, &asked);
        let KeyspaceCreated::Created(keyspace) = told else {
            panic!("{told:?}");
        };
        assert_eq!(keyspace.machine_version, begun);
    }
}
