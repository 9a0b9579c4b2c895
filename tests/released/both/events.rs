//! Both versions at once, with events, timers and locks.

use super::KEPT_IN;
use crate::alarms::{Alarms, Cancel, News, Set, Tell};
use crate::directories::PENDING;
use crate::harness::{Cluster, Version};
use crate::pending;
use crate::programs::{create_keyspaces_with_events, demand_short_client};
use core::assert_matches;
use margay_client::sync::Client;
use margay_client::{Options, QueryLevel, ReadAt, SessionState};
use margay_resources::map::{Get, Map, Put};
use std::path::Path;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);
const PERIOD: Duration = Duration::from_millis(100);

#[test]
fn the_short_client_works_with_a_server_of_the_other_version() {
    let Some([released, today]) = Version::both() else {
        return;
    };
    demand_short_client(released, &Cluster::form(&[today]));
    demand_short_client(today, &Cluster::form(&[released]));
}

#[test]
fn a_timer_goes_on_while_nodes_change_their_version_and_back() {
    let Some([released, today]) = Version::both() else {
        return;
    };
    let mut cluster = Cluster::form(&[released; 3]);
    create_keyspaces_with_events(released, &cluster);
    let options = Options::builder().session_timeout(TIMEOUT).build();
    let options = options.expect("a minute is allowed");
    let client = Client::connect_with(&cluster.endpoints().join(","), options, TIMEOUT);
    let keyspace = client.and_then(|client| client.keyspace::<Alarms>("alarms"));
    let session = keyspace.expect("it was created").of("");
    let mut events = session.events().expect("it opens");
    let (alarm, after, every) = (1, PERIOD, Some(PERIOD));
    let set = Set {
        alarm,
        after,
        every,
    };
    assert_eq!(session.call(&set), Ok(true));
    let mut rounds = 1..;
    for (at, version) in [(0, today), (1, today), (2, today), (0, released)] {
        cluster.nodes[at].stop();
        cluster.nodes[at].start(version);
        cluster.demand_health(version);
        demand_short_client(released, &cluster);
        // Every round up to now has come, once and in order, and one more comes.
        let mark = format!("{at} runs {version:?}");
        session.call(&Tell(&mark)).expect("it lives");
        let mut is_after_the_mark = false;
        loop {
            match events.next_within(TIMEOUT).expect("none is lost") {
                News::Told(told) => is_after_the_mark |= told == mark,
                News::Left(_) => {}
                News::Rang { round, .. } => {
                    assert_eq!(Some(round), rounds.next());
                    if is_after_the_mark {
                        break;
                    }
                }
            }
        }
    }
    assert_eq!(session.call(&Cancel(alarm)), Ok(true));
    cluster.demand_agreement();
}

/// Those servers know neither renewals nor sessions at followers, and close a connection that speaks of them.
#[test]
fn a_session_of_the_programs_own_is_renewed_and_served_by_released_servers() {
    let Some([released, _]) = Version::both() else {
        return;
    };
    let cluster = Cluster::form(&[released; 3]);
    create_keyspaces_with_events(released, &cluster);
    let options = Options::builder().session_timeout(Duration::from_secs(4));
    let options = options.build().expect("that is allowed");
    let client = Client::connect_with(&cluster.endpoints().join(","), options, TIMEOUT);
    let client = client.expect("it runs").read_at(ReadAt::Follower);
    let (key, value) = (b"key", b"value");
    let keyspace = client.keyspace::<Map>("spread").expect("it was created");
    let session = keyspace.of(key).open().expect("it opens");
    // Without renewals, it would be suspended within this time.
    let state = session.changed(SessionState::Open, session.timeout());
    assert_eq!(state, SessionState::Open);
    assert_matches!(session.call(&Put { key, value }), Ok(Ok(_)));
    let recent = session.no_staler_than(PERIOD);
    let answer = recent.ask(&Get { key }, QueryLevel::Sequential);
    assert_matches!(answer.expect("it lives").value(), Ok(Some(_)));
    assert_eq!(session.close(), Ok(()));
}

#[test]
fn the_released_server_sends_the_events_and_fires_the_timers_of_todays() {
    let Some([released, today]) = Version::both() else {
        return;
    };
    pending::demand(released, &pending::make(released, today));
}

/// The kept files of a release come from here, when they are asked for.
#[test]
fn todays_server_sends_the_events_and_fires_the_timers_of_the_released_one() {
    let Some([released, today]) = Version::both() else {
        return;
    };
    let written = pending::make(released, released);
    if let Some(folder) = std::env::var_os(KEPT_IN) {
        written.keep(Path::new(&folder), PENDING.name);
    }
    pending::demand(today, &written);
}
