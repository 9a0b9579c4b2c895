//! A client follows a cluster whose nodes come, go and move, and stays with that cluster.

use super::scene::{Host, Scene};
use super::*;
use core::assert_matches;
use margay_wire::admin::ClusterMap;

impl Scene {
    /// Each node answers only at `f` and its number.
    fn forward_ports(&mut self) {
        for (address, host) in std::mem::take(&mut self.hosts) {
            self.hosts.insert(address.replace('n', "f"), host);
        }
    }

    /// A node of another cluster, with a map of a higher version, answers at this address.
    fn add_stranger(&mut self, address: &str) {
        let mut own = ClusterMap::from(map(None));
        (own.map.cluster, own.map.version) = (ClusterId::new([2; 16]), Index::new(1_000));
        let mut place = own.map.nodes[0].clone();
        (place.node, place.incarnation) = (node(99), Incarnation::new([99; 16]));
        let host = Host {
            place,
            own: Some(own),
            cluster_name: "staging",
        };
        self.hosts.insert(address.to_owned(), host);
    }

    /// This node keeps the present map, and says that it is unconfirmed.
    fn cut_off(&mut self, address: &str) {
        let mut own = ClusterMap::from(self.map.clone());
        own.is_unconfirmed = true;
        self.hosts.get_mut(address).expect("it runs").own = Some(own);
    }

    fn demand_present_map(&self) {
        let known = self.protocol.map().expect("one has come");
        assert_eq!(known.version, self.map.version, "dialed: {:?}", self.dials);
        assert_eq!(known.nodes, self.map.nodes);
    }
}

/// The session has no reason to look at the other nodes until its leader is gone, too.
#[test]
fn a_session_goes_on_when_all_nodes_are_replaced_at_new_addresses() {
    for order in [[2, 3, 1], [3, 2, 1], [1, 2, 3]] {
        let mut scene = Scene::new(&["n1"]);
        let key = scene.open();
        for number in order {
            scene.pass(1_100);
            scene.place(number, 10 + number, &format!("new{number}"), 1);
        }
        scene.demand_command(key);
    }
}

#[test]
fn a_client_without_calls_follows_while_its_nodes_leave_one_after_the_other() {
    let mut scene = Scene::new(&["n1"]);
    scene.demand_answer();
    for number in 1..=6 {
        scene.pass(1_100);
        scene.join(number + 3);
        let first = u16::from(number) + 1;
        scene.move_group(&[first, first + 1, first + 2]);
        scene.leave(number);
    }
    scene.demand_answer();
    scene.pass(1_100);
    scene.dials.clear();
    scene.pass(60_000);
    assert_eq!(scene.dials, [""; 0], "nodes that are gone are not dialed");
}

#[test]
fn a_cluster_of_one_node_is_followed_to_its_successor() {
    let mut scene = Scene::new(&["n1"]);
    scene.move_group(&[1]);
    (2..=3).for_each(|number| scene.leave(number));
    scene.demand_answer();
    scene.join(4);
    scene.pass(4_100);
    scene.move_group(&[4]);
    scene.leave(1);
    scene.demand_answer();
}

#[test]
fn a_quiet_cluster_is_asked_for_its_map_rarely_on_few_connections() {
    let mut scene = Scene::new(&["n1"]);
    scene.open();
    (4..=9).for_each(|number| scene.join(number));
    scene.pass(100_000);
    scene.demand_present_map();
    assert_eq!((scene.maps_asked, scene.dials.len()), (4, 3));
}

/// The old nodes stay, and know nothing of the leader.
#[test]
fn sessions_and_queries_follow_a_group_whose_members_have_all_moved() {
    let mut scene = Scene::new(&["n1"]);
    let key = scene.open();
    (4..=9).for_each(|number| scene.join(number));
    scene.move_group(&[5, 4, 6]);
    scene.demand_command(key);
    scene.move_group(&[9, 7, 8]);
    scene.demand_answer();
}

#[test]
fn a_hint_to_a_node_that_the_map_lacks_is_followed() {
    let mut scene = Scene::new(&["n1"]);
    scene.demand_answer();
    scene.join(4);
    scene.move_group(&[4, 1, 2, 3]);
    scene.demand_answer();
}

#[test]
fn a_node_is_followed_to_another_address_directory_or_number_of_shards() {
    let mut scene = Scene::new(&["n2"]);
    let key = scene.open();
    for (incarnation, address, shards) in [(1, "a", 1), (11, "a", 2), (12, "a", 1), (12, "b", 1)] {
        scene.place(1, incarnation, address, shards);
        scene.demand_command(key);
    }
}

#[test]
fn a_node_that_is_gone_is_left_although_it_still_runs() {
    let mut scene = Scene::new(&["n2"]);
    let key = scene.open();
    scene.map.nodes.remove(0);
    scene.move_group(&[2, 3]);
    scene.protocol.refresh_map();
    scene.pass(100);
    assert_eq!(scene.connections_to("n1"), 0);
    scene.demand_command(key);
}

#[test]
fn when_all_addresses_change_at_once_the_name_of_an_endpoint_leads_to_the_new_ones() {
    let mut scene = Scene::new(&["name"]);
    scene
        .hosts
        .insert("name".to_owned(), scene.hosts["n2"].clone());
    let key = scene.open();
    (1..=3).for_each(|number| scene.place(number, number, &format!("new{number}"), 1));
    scene
        .hosts
        .insert("name".to_owned(), scene.hosts["new2"].clone());
    scene.demand_command(key);
}

/// The session lives as long as the cluster has no leader.
#[test]
fn a_stranger_at_an_endpoint_that_the_cluster_has_left_ends_no_session() {
    let mut scene = Scene::new(&["n1"]);
    let key = scene.open();
    scene.pass(1_100);
    scene.move_group(&[2, 3]);
    scene.leave(1);
    scene.add_stranger("n1");
    scene.demand_command(key);
    let known = scene.map.clone();
    (2..=3).for_each(|number| scene.leave(number));
    scene.pass(20_000);
    (2..=3).for_each(|number| scene.join(number));
    assert_eq!(scene.map.nodes, known.nodes);
    scene.demand_command(key);
}

/// Group 0 was recovered with a shorter log.
#[test]
fn a_map_of_a_later_history_is_newer_whatever_its_index() {
    let mut scene = Scene::new(&["n1"]);
    scene.map.version = Index::new(900);
    let key = scene.open();
    scene.map.version = Index::new(1 << 56);
    scene.join(4);
    scene.move_group(&[4]);
    scene.demand_command(key);
}

#[test]
fn forwarded_ports_are_used_when_the_own_addresses_refuse_or_are_silent() {
    for holes in [&[][..], &["n1", "n2", "n3"]] {
        let mut scene = Scene::new(&["f1", "f2", "f3"]);
        scene.forward_ports();
        scene.holes.extend(holes.iter().map(|it| (*it).to_owned()));
        scene.move_group(&[3, 1, 2]);
        let key = scene.open();
        scene.move_group(&[2, 1, 3]);
        scene.demand_command(key);
    }
}

#[test]
fn an_endpoint_is_not_used_for_a_node_whose_own_address_works() {
    let mut scene = Scene::new(&["proxy"]);
    scene
        .hosts
        .insert("proxy".to_owned(), scene.hosts["n1"].clone());
    scene.open();
    assert_eq!(scene.dials, ["proxy", "n1"]);
}

#[test]
fn the_address_of_a_leader_to_which_no_port_is_forwarded_is_named() {
    let mut scene = Scene::new(&["f2"]);
    scene.forward_ports();
    scene.protocol.open_session(GROUP);
    scene.pass(2_000);
    let unreached = scene.protocol.contact().unreached;
    assert_eq!(unreached, ["n1: refused", "n3: refused"]);
}

#[test]
fn only_the_cluster_with_the_expected_name_is_used() {
    for endpoints in [&["other", "n2"][..], &["n2", "other"], &["other"]] {
        let mut scene = Scene::new(endpoints);
        scene.add_stranger("other");
        scene.protocol.expect_cluster("prod");
        scene.protocol.refresh_map();
        scene.pass(1_000);
        match endpoints.contains(&"n2") {
            true => scene.demand_present_map(),
            false => assert_eq!(scene.protocol.map(), None),
        }
    }
}

/// Both were greeted before the client knew its cluster.
#[test]
fn the_map_of_another_cluster_never_replaces_the_first() {
    let mut world = World::new();
    world.protocol.refresh_map();
    world.pass(200);
    world.accept("e1:1");
    world.accept("e2:1");
    world.give_map("e1:1", Some(1));
    world.cut("e1:1");
    world.protocol.refresh_map();
    world.pass(100);
    let (asked, mut other) = (world.only("e2:1", FrameKind::Map), map(None));
    (other.cluster, other.version) = (ClusterId::new([2; 16]), Index::new(1_000));
    world.tell_map("e2:1", &asked, &other);
    assert_eq!(world.protocol.map(), Some(&map(Some(1))));
}

/// The only endpoint has missed a change.
#[test]
fn callers_wait_for_a_confirmed_map_from_another_node() {
    let mut scene = Scene::new(&["n1"]);
    scene.cut_off("n1");
    scene.cut_off("n2");
    scene.join(4);
    let number = scene.protocol.request_fresh_map();
    while !scene.protocol.has_accepted_map(number) {
        scene.pass(10);
    }
    scene.demand_present_map();
    assert!(!scene.protocol.contact().is_map_unconfirmed);
}

#[test]
fn without_a_quorum_of_group_0_callers_get_an_unconfirmed_map_and_the_search_goes_on() {
    let mut scene = Scene::new(&["n1"]);
    for address in ["n1", "n2", "n3"] {
        scene.cut_off(address);
    }
    let number = scene.protocol.request_fresh_map();
    scene.open();
    assert!(
        !scene.protocol.has_accepted_map(number),
        "sessions do not wait"
    );
    scene.pass(1_000);
    assert!(scene.protocol.has_accepted_map(number));
    assert!(scene.protocol.contact().is_map_unconfirmed);
    scene.join(3);
    scene.pass(15_000);
    scene.demand_present_map();
}

/// The leader stays and no connection is lost, so nothing else makes the client read the map again.
#[test]
fn a_session_soon_finds_a_new_member_at_which_it_wants_to_read() {
    let mut scene = Scene::new(&["n1", "n2"]);
    scene.join(4);
    let strategy = Strategy {
        read_at: ReadAt::Node(node(4)),
        ..Strategy::default()
    };
    scene.protocol.open_session_as(GROUP, strategy);
    scene.pass(5_000);
    scene.move_group(&[1, 2, 4]);
    scene.pass(5_000);
    scene.demand_present_map();
    assert!(scene.connections_to("n4") > 0);
}

/// The given-up nodes have counted further, and one of them is the first endpoint.
#[test]
fn a_client_that_knows_a_successor_does_not_take_the_map_of_given_up_nodes() {
    let mut scene = Scene::new(&["n1", "n2", "n3"]);
    for (address, is_given_up) in [("n1", true), ("n2", true), ("n3", false)] {
        let mut own = ClusterMap::from(scene.map.clone());
        let old = margay_types::History::default();
        (own.history, own.misses_nodes) =
            (old.and(margay_types::Ballot::new(1), Index::new(1)), true);
        if is_given_up {
            (own.history, own.map.version) = (Some(old), Index::new(1_000));
        }
        scene.hosts.get_mut(address).expect("it runs").own = Some(own);
    }
    let number = scene.protocol.request_fresh_map();
    while !scene.protocol.has_accepted_map(number) {
        scene.pass(10);
    }
    scene.demand_present_map();
}

#[test]
fn a_frozen_leader_is_left_when_another_one_is_elected() {
    for successor in [[2, 1, 3], [3, 1, 2]] {
        let mut scene = Scene::new(&["n1"]);
        let key = scene.open();
        scene.frozen.insert("n1".to_owned());
        scene.protocol.submit(key, ADD, u64::MAX, |_| {}).unwrap();
        scene.pass(600);
        assert_eq!(scene.connections_to("n1"), 2, "it still leads");
        scene.move_group(&successor);
        scene.pass(150);
        let done = scene.protocol.next_completion();
        assert_matches!(
            done,
            Some(Completion::Command {
                outcome: Outcome::Done(_),
                ..
            })
        );
    }
}

#[test]
fn a_query_without_a_session_leaves_a_frozen_leader_too() {
    let mut scene = Scene::new(&["n1"]);
    scene.demand_answer();
    scene.frozen.insert("n1".to_owned());
    scene.protocol.ask(QUESTION, |_| {});
    scene.move_group(&[2, 1, 3]);
    scene.pass(500);
    let done = scene.protocol.next_completion();
    assert_matches!(
        done,
        Some(Completion::Query {
            outcome: Outcome::Done(_),
            ..
        })
    );
}

#[test]
fn a_slow_leader_gets_no_command_twice() {
    let mut scene = Scene::new(&["n1"]);
    let key = scene.open();
    scene.frozen.insert("n1".to_owned());
    scene.protocol.submit(key, ADD, u64::MAX, |_| {}).unwrap();
    scene.pass(1_500);
    scene.frozen.clear();
    scene.pass(10);
    assert!(scene.protocol.next_completion().is_some());
    scene.demand_command(key);
    assert_eq!(scene.dials.iter().filter(|it| *it == "n1").count(), 2);
}
