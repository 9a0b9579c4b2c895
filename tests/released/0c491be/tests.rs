//! The tests of this program, as its author wrote them: with `testing::Host`, and with real nodes.

// It stays as it is, whatever later versions of Rust and Margay warn of.
#![allow(warnings)]

mod alarms;

use alarms::{Alarms, Cancel, News, Rounds, Set, Tell};
use margay::testing::Cluster;
use margay_client::sync::Client;
use margay_machine::testing::{self, Drawn, Host, Random, Workload};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

margay::testing::server!(margay::Server::new().machine::<Alarms>("alarms"));

fn set(alarm: u64, after_ms: u64, every_ms: Option<u64>) -> Set {
    Set {
        alarm,
        after: Duration::from_millis(after_ms),
        every: every_ms.map(Duration::from_millis),
    }
}

impl Workload for Alarms {
    const TIMERS_END_WITH_SESSIONS: bool = true;

    fn draw(random: &mut Random) -> Drawn<Self> {
        match random.below(3) {
            0 => Drawn::command(&set(random.below(3), random.below(5_000), None)),
            1 => Drawn::command(&Cancel(random.below(3))),
            _ => Drawn::command(&Tell("something")),
        }
    }
}

#[test]
fn alarms_ring_in_their_order_and_end_with_their_session() {
    let mut host = Host::<Alarms>::new().rebuilding();
    let (ada, bob) = (host.open(), host.open());
    assert!(host.call(ada, &set(1, 1_000, Some(1_000))));
    assert!(host.call(ada, &set(2, 1_500, None)));
    assert_eq!(host.timers(), [(ada.number(), 1), (ada.number(), 2)]);
    host.pass(Duration::from_millis(2_200));
    let rings = [(1, 1), (2, 1), (1, 2)].map(|(alarm, round)| News::Rang { alarm, round });
    assert_eq!(host.events(ada), rings);
    host.advance(Duration::from_secs(1));
    host.tick();
    assert_eq!(host.query(bob, &Rounds(ada, 1), |rounds| rounds), Some(3));
    host.close(ada);
    assert_eq!(host.events(bob), [News::Left(ada)]);
    assert!(host.timers().is_empty());
}

#[test]
fn alarms_are_the_same_on_every_replica() {
    testing::check::<Alarms>(testing::seeds(3));
    testing::check_decoding::<Alarms>(testing::seeds(3));
}

#[test]
fn an_alarm_outlives_its_leader() {
    let mut cluster = Cluster::start(3);
    cluster.create_keyspace("alarms", "alarms", 1);
    let options = margay_client::Options::builder().session_timeout(TIMEOUT);
    let options = options.build().expect("a minute is allowed");
    let client = Client::connect_with(&cluster.endpoints(), options, TIMEOUT).expect("it is well");
    let session = client.session::<Alarms>("alarms").expect("it was created");
    let mut events = session.events().expect("it opens");
    assert_eq!(session.call(&set(1, 100, Some(100))), Ok(true));

    let leader: usize = cluster.leader("alarms");
    cluster.kill_node(leader);
    let rounds = Rounds(events.session(), 1);
    let before = session.ask(&rounds, margay_client::QueryLevel::Linearizable);
    let before = before.expect("another leads").value().expect("it decodes");
    for round in 1..=before.expect("it is set") + 1 {
        let rang = News::Rang { alarm: 1, round };
        assert_eq!(events.next_within(TIMEOUT), Ok(rang));
    }
    assert_eq!(session.call(&Cancel(1)), Ok(true));
    cluster.start_node(leader);
    cluster.wait_until_healthy();
    assert!(cluster.margay(&["keyspace", "list"]).contains("alarms"));
    client.close().expect("it is well");
    cluster.stop_node(leader);
    assert!(!cluster.log(leader).is_empty());
}

#[test]
fn a_server_that_was_built_is_named_by_its_path() {
    let cluster = Cluster::of(env!("CARGO_BIN_EXE_released-server"), 1);
    cluster.create_keyspace("ledger", "ledger", 2);
    assert!(cluster.margay(&["keyspace", "list"]).contains("ledger"));
}
