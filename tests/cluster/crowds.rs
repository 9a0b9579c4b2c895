//! Much at once: large answers, and clients that all come back in the same moment.

use crate::harness::{Cluster, Node, demand_printed, eventually, now, pass, take_turn_alone};
use margay_client::Options;
use margay_client::blocking::Client;
use margay_client::typed::Session;
use margay_machine::{Encode, Query as _};
use margay_resources::map::{Get, Map, Put};
use margay_types::{ClientId, ClusterId, GroupId, Index, SequenceNumber, ShardId};
use margay_wire::client::{
    Answer, Attach, Attached, Attachment, Open, Query, QueryLevel, attached, response,
};
use margay_wire::hello::{HELLO_BYTES, Hello, HelloKind};
use margay_wire::{FrameKind, Splitter};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);
const VALUE_BYTES: usize = 512 << 10;

/// A cluster with a map in which `large` has a value of half a mebibyte.
fn with_large_value() -> (Cluster, Client, GroupId) {
    let cluster = Cluster::with_groups(1);
    cluster.succeeds(&["keyspace", "create", "values", "--machine", "map"]);
    let mut client = Client::connect(&cluster.endpoints(), Options::default(), TIMEOUT)
        .expect("the cluster serves");
    let groups = eventually("a map that has the keyspace", || client.groups("values"));
    let group = groups[0];
    let session = Session::<Map>::open_in(&mut client, group).expect("it opens");
    let put = Put {
        key: b"large",
        value: &vec![7; VALUE_BYTES],
    };
    session
        .call(&mut client, &put)
        .expect("it is applied")
        .expect("there is room");
    (cluster, client, group)
}

fn get_large() -> Vec<u8> {
    let mut bytes = Vec::new();
    Get { key: b"large" }.encode(&mut bytes);
    bytes
}

/// All threads have one connection, and a round of the leader answers many of them in one turn: more than may wait for
/// a client. Look at the lines: nobody is taken for deaf who reads.
#[test]
fn answers_of_many_mebibytes_at_once_cost_no_connection() {
    take_turn_alone();
    let (cluster, client, group) = with_large_value();
    let threads: Vec<_> = (0..100)
        .map(|_| {
            let mut client = client.clone();
            std::thread::spawn(move || {
                let (place, level) = ((group, None), QueryLevel::Linearizable);
                let reply = client.query(place, Get::OPERATION, level, &get_large());
                reply.expect("it is answered").bytes.len()
            })
        })
        .collect();
    for thread in threads {
        assert!(thread.join().expect("it only asks") > VALUE_BYTES);
    }
    for node in &cluster.nodes {
        let printed = node.log();
        assert!(!printed.contains("M405"), "{printed}");
    }
    drop(client);
    cluster.finish();
}

fn connect(node: &Node) -> TcpStream {
    let socket = TcpStream::connect(node.address()).expect("it listens");
    socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    socket
}

/// Says hello without waiting for the answer.
fn say_hello(socket: &mut TcpStream) {
    let hello = Hello {
        to_shard: ShardId::FIRST,
        ..Hello::of_client(HelloKind::Client, ClusterId::ZERO)
    };
    socket.write_all(&hello.encode()).expect("it reads");
}

#[test]
fn a_client_that_asks_and_never_reads_is_closed_and_named() {
    take_turn_alone();
    let (cluster, client, group) = with_large_value();
    let leader = &cluster.nodes[cluster.leader(group)];
    let mut deaf = connect(leader);
    let address = deaf.local_addr().expect("it is connected").to_string();
    say_hello(&mut deaf);
    let mut question = Vec::new();
    let query = Query {
        attachment: Attachment::NONE,
        group,
        operation: Get::OPERATION,
        level: QueryLevel::Causal,
        seen: Index::ZERO,
        issued: SequenceNumber::new(0),
        payload: &get_large(),
    };
    query.write(&mut question, 1);
    while deaf.write_all(&question).is_ok() {
        pass(Duration::from_millis(10));
    }
    demand_printed(leader, &["M405", &address]);
    drop(client);
    cluster.finish();
}

/// One of many connections, with sessions of its own.
struct Member {
    socket: TcpStream,
    splitter: Splitter,
    sessions: Vec<(ClientId, Attached)>,
}

const CROWD: usize = 1_000;
const SESSIONS: usize = 10;

impl Member {
    /// Takes the hello and one answer for each session, in the order of the requests.
    fn take_answers(&mut self) -> Vec<Attached> {
        let mut hello = [0; HELLO_BYTES];
        self.socket.read_exact(&mut hello).expect("it answers");
        let hello = Hello::decode(&hello).expect("its hello");
        assert_eq!(hello.refusal, None);
        let mut answers = Vec::new();
        let mut bytes = [0; 4096];
        while answers.len() < SESSIONS {
            let count = self.socket.read(&mut bytes).expect("it answers");
            assert!(count > 0, "it hung up");
            for frame in self.splitter.split(&bytes[..count]) {
                let frame = frame.expect("a good frame");
                assert_eq!(frame.kind, FrameKind::Response);
                match response(frame.body).expect("it decodes").answer {
                    Answer::Done(output) => answers.push(attached(output).expect("a session")),
                    Answer::Refused(refusal) => panic!("{refusal:?}"),
                }
            }
        }
        answers
    }
}

/// Look at the answers: none of ten thousand sessions is lost, because each finds its way back in time.
#[test]
fn ten_thousand_sessions_that_come_back_at_once_are_all_served() {
    take_turn_alone();
    // These clients follow no leader, so there must be no other.
    let cluster = Cluster::with_groups_on(1, &[1]);
    let group = cluster.groups()[0];
    let leader = &cluster.nodes[cluster.leader(group)];
    let mut opening = Vec::new();
    for member in 0..CROWD {
        let mut socket = connect(leader);
        say_hello(&mut socket);
        let mut requests = Vec::new();
        let mut clients = Vec::new();
        for session in 0..SESSIONS {
            let number = (member * SESSIONS + session) as u128;
            let client = ClientId::new((number + 1).to_le_bytes());
            let open = Open {
                client,
                attempt: 1,
                group,
                timeout_ms: 30_000,
            };
            open.write(&mut requests, session as u64);
            clients.push(client);
        }
        socket.write_all(&requests).expect("it reads");
        let member = Member {
            socket,
            splitter: Splitter::default(),
            sessions: Vec::new(),
        };
        opening.push((member, clients));
    }
    // All open together. One after the other, the first would expire on a slow disk.
    let sessions: Vec<Vec<_>> = opening
        .into_iter()
        .map(|(mut member, clients)| clients.into_iter().zip(member.take_answers()).collect())
        .collect();
    let begin = now();
    let mut crowd: Vec<Member> = Vec::new();
    for sessions in sessions {
        let mut socket = connect(leader);
        say_hello(&mut socket);
        let mut requests = Vec::new();
        for (client, opened) in &sessions {
            let attach = Attach {
                client: *client,
                session: opened.session,
                events_received: 0,
                group,
                incarnation: opened.incarnation,
            };
            attach.write(&mut requests, 1);
        }
        socket.write_all(&requests).expect("it reads");
        crowd.push(Member {
            socket,
            splitter: Splitter::default(),
            sessions,
        });
    }
    for member in &mut crowd {
        let again = member.take_answers();
        let before = member.sessions.iter().map(|(_, opened)| opened.session);
        assert!(again.iter().map(|attached| attached.session).eq(before));
    }
    println!(
        "{} sessions were back after {:?}",
        CROWD * SESSIONS,
        begin.elapsed()
    );
    cluster.finish();
}
