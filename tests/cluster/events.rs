//! Sessions watch a key while nodes are killed and stopped, and connections are cut.

use crate::harness::{Cluster, PATIENCE, Verb, eventually, take_turn_alone};
use margay_client::resources::map::{Change, Map, Put, Reach, Watch};
use margay_client::typed::Session;
use margay_client::{EventError, Options, Overflow, blocking, sync};
use margay_types::GroupId;
use rustix::process::{PidfdFlags, PidfdGetfdFlags, Signal, getpid, pidfd_getfd, pidfd_open};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

const KV: GroupId = GroupId::new(2);
const WATCH: Watch<'static> = Watch {
    key: b"key",
    reach: Reach::Key,
};
const PUT: Put<'static> = Put {
    key: b"key",
    value: b"value",
};

/// Cuts the connections of this process to the nodes. Returns how many there were.
fn cut_connections(cluster: &Cluster) -> usize {
    let own = pidfd_open(getpid(), PidfdFlags::empty()).expect("this process is there");
    let numbers = std::fs::read_dir("/proc/self/fd")
        .expect("Linux has it")
        .flatten();
    let sockets = numbers.filter(|it| {
        it.path()
            .read_link()
            .is_ok_and(|it| it.to_string_lossy().starts_with("socket:"))
    });
    let numbers: Vec<i32> = sockets
        .filter_map(|it| it.file_name().to_str()?.parse().ok())
        .collect();
    let sockets = numbers
        .into_iter()
        .filter_map(|it| pidfd_getfd(&own, it, PidfdGetfdFlags::empty()).ok());
    let map = margay_client::operator::map(&cluster.endpoints(), PATIENCE).expect("a node answers");
    let is_of_node = |port: u16| {
        map.nodes
            .iter()
            .any(|it| it.address.ends_with(&format!(":{port}")) || it.shard_ports.contains(&port))
    };
    let ours = sockets
        .map(TcpStream::from)
        .filter(|it| it.peer_addr().is_ok_and(|it| is_of_node(it.port())));
    ours.filter(|it| it.shutdown(Shutdown::Both).is_ok())
        .count()
}

/// Each fault comes while events are on their way.
#[test]
fn two_thousand_sessions_get_each_event_once_and_in_order() {
    take_turn_alone();
    let mut cluster = Cluster::with_ready_machines();
    let options = Options {
        session_timeout_ms: 300_000,
        ..Options::default()
    };
    let mut client = blocking::Client::connect(&cluster.endpoints(), options, PATIENCE).unwrap();
    let open_many = |mut client: blocking::Client| {
        std::thread::spawn(move || {
            [(); 50].map(|()| {
                let session = Session::<Map>::open_in(&mut client, KV).unwrap();
                session.call(&mut client, &WATCH).unwrap().unwrap();
                session.events(&client).unwrap()
            })
        })
    };
    let opening = [(); 40].map(|()| open_many(client.on_overflow(Overflow::EndSession)));
    let listeners: Vec<_> = opening
        .into_iter()
        .flat_map(|it| it.join().unwrap())
        .collect();
    let writer = Session::<Map>::open_in(&mut client, KV).unwrap();
    let mut versions = Vec::new();
    for fault in ["cut", "kill", "stop", "cut"] {
        let leader = cluster.leader(KV);
        for (count, mut call) in [(); 10]
            .map(|()| writer.submit(&mut client, &PUT).unwrap())
            .into_iter()
            .enumerate()
        {
            versions.push(call.wait(PATIENCE).into_result().unwrap().unwrap().version);
            match (count, fault) {
                (1, "kill") => cluster.nodes[leader].kill(),
                (1, "stop") => cluster.nodes[leader].pause(),
                (1, _) => assert!(cut_connections(&cluster) > 0),
                _ => {}
            }
        }
        versions.push(writer.call(&mut client, &PUT).unwrap().unwrap().version);
        match fault {
            "kill" => cluster.nodes[leader].start(),
            _ => cluster.nodes[leader].resume(),
        }
    }
    for mut events in listeners {
        for version in &versions {
            assert_eq!(
                events.next_within(PATIENCE).as_ref().map(Change::version),
                Ok(*version)
            );
        }
        assert_eq!(
            events.next_within(Duration::ZERO),
            Err(EventError::TimedOut)
        );
    }
    client.end().unwrap();
    cluster.demand_agreement(KV);
}

#[test]
fn a_watch_in_a_shell_catches_up_after_its_session_has_expired() {
    let cluster = Cluster::with_ready_machines();
    let put = |key, value| cluster.succeeds(&["kv", "put", "kv", key, value]);
    put("a/old", "0");
    let mut watch = Verb::start(
        &cluster,
        &["kv", "watch", "kv", "a/", "--prefix", "--count", "4"],
    );
    let begin = watch.says("watching after version ");
    put("b", "not watched");
    put("a/1", "1");
    watch.says("put\ta/1\t1");
    watch.signal(Signal::STOP);
    // A command of this level waits in vain for the stopped watcher, until its session has ended.
    let client = sync::Client::connect(&cluster.endpoints().join(","))
        .unwrap()
        .within(PATIENCE);
    let kv = client.session::<Map>("kv").unwrap();
    kv.call_linearizable(&Put {
        key: b"a/2",
        value: b"2",
    })
    .unwrap();
    client.close().unwrap();
    eventually("no session is left", || {
        let sessions = crate::harness::replica(&cluster.nodes[0], KV)?.sessions;
        (sessions == 0).ok_or(sessions.to_string())
    });
    cluster.succeeds(&["kv", "delete", "kv", "a/old"]);
    put("a/3", "3");
    watch.signal(Signal::CONT);
    watch.demand_exit(0);
    let printed = watch.printed();
    let lines: Vec<_> = printed.lines().filter(|line| line.contains('\t')).collect();
    let changes = lines
        .iter()
        .filter_map(|line| Some(line.split_once('\t')?.1));
    assert!(
        changes.eq(["put\ta/1\t1", "put\ta/2\t2", "delete\ta/old", "put\ta/3\t3"]),
        "{printed}"
    );
    let again = cluster.succeeds(&[
        "kv", "watch", "kv", "a/", "--prefix", "--after", &begin, "--count", "4",
    ]);
    assert!(again.lines().eq(lines), "{again}");
}
