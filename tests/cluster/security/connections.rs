//! Who is refused before any request, and what handshakes can cost a node.

use super::{ADMIN, Certs, printed, secured};
use crate::harness::{
    Cluster, Node, PATIENCE, demand_hangup, demand_printed, margay, take_turn_alone,
};
use margay_client::{ClientError, Options, sync::Client};
use margay_tls::issue::{Authority, IssuedCertificate};
use margay_tls::{Credentials, Files, Stream, Usage, unix_seconds};
use margay_types::{ClusterId, GroupId, ShardId};
use margay_wire::admin::{MapRequest, read_answer, write_request};
use margay_wire::client::{Answer, response};
use margay_wire::code::Code;
use margay_wire::hello::{HELLO_BYTES, Hello, HelloKind};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::Value;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

impl Certs {
    fn authority(&self) -> Authority {
        Authority::read(self.file("ca.crt").as_ref(), self.file("ca.key").as_ref())
            .expect("it works")
    }

    fn save(&self, name: &str, issued: &IssuedCertificate) {
        self.write(&format!("{name}.crt"), &issued.certificate_pem);
        self.write(&format!("{name}.key"), &issued.key_pem);
    }

    fn stream(&self, name: &str, node: &Node) -> Stream {
        let [ca, cert, key] = self.files(name);
        let read = Credentials::read(
            &Files::new(Some(ca.into()), cert.into(), key.into()),
            Usage::Client,
        );
        Stream::connect(Arc::new(read.expect("it works")), &node.address()).expect("it works")
    }

    /// Sends these bytes with the last flight of the handshake, and reads until the answer is whole.
    fn exchange(
        &self,
        (name, node): (&str, &Node),
        said: &[u8],
        is_whole: fn(&[u8]) -> bool,
    ) -> Vec<u8> {
        let (mut stream, mut socket) = (self.stream(name, node), connect(node));
        let (mut said, mut heard, mut piece) = (said, Vec::new(), [0; 4096]);
        while !is_whole(&heard) {
            let mut records = Vec::new();
            stream.send(std::mem::take(&mut said), &mut records);
            socket.write_all(&records).expect("it works");
            let count = socket.read(&mut piece).expect("it works");
            assert!(count > 0, "it has closed the connection");
            stream
                .receive(&piece[..count], &mut heard)
                .expect("it works");
        }
        heard
    }
}

fn connect(node: &Node) -> TcpStream {
    let socket = TcpStream::connect(node.address()).expect("it listens");
    socket.set_read_timeout(Some(PATIENCE)).expect("it is open");
    socket
}

/// Repeats a line until the node has logged its side: it logs one refusal in a second.
fn demand_refused(node: &Node, mut command: Command, [told, logged]: [&str; 2]) {
    crate::harness::eventually(logged, || {
        let output = command.output().expect("it runs");
        let said = printed(&output);
        assert!(
            output.status.code() == Some(5) && said.contains("M278") && said.contains(told),
            "{told}: {said}"
        );
        let log = node.log();
        let is_logged = log
            .lines()
            .any(|it| it.contains("M278") && it.contains(logged));
        is_logged.ok_or(log)
    });
}

fn status(address: &str, who: Option<(&Certs, &str)>) -> Command {
    let mut command = margay(&["status", "-e", address, "--timeout", "30s"]);
    if let Some((certs, name)) = who {
        certs.add_to(&mut command, name);
    }
    command
}

#[test]
fn each_refusal_has_its_cause_on_both_sides() {
    let (cluster, certs) = secured(&[1]);
    let (other, node, now) = (
        Certs::new(&cluster, "other"),
        &cluster.nodes[0],
        unix_seconds(),
    );
    certs.write("foreign.crt", &other.read("app.crt"));
    certs.write("foreign.key", &other.read("app.key"));
    certs.save(
        "old",
        &certs.authority().client(ADMIN, &[], 1..=now - 9).unwrap(),
    );
    certs.save(
        "early",
        &certs
            .authority()
            .client(ADMIN, &[], now + 9_999..=now + 99_999)
            .unwrap(),
    );
    for (who, causes) in [
        (
            Some((&certs, "foreign")),
            ["does not trust its authority", "not signed by an authority"],
        ),
        (
            Some((&other, ADMIN)),
            ["not signed by an authority", "does not trust its authority"],
        ),
        (
            Some((&certs, "old")),
            ["which has expired on", "has expired on"],
        ),
        (
            Some((&certs, "early")),
            ["is not valid before", "is not valid before"],
        ),
        (None, ["the node requires TLS"; 2]),
    ] {
        demand_refused(node, status(&node.address(), who), causes);
    }

    demand_unfit_nodes_refused(&cluster, &certs, &other);
}

fn demand_unfit_nodes_refused(cluster: &Cluster, certs: &Certs, other: &Certs) {
    let (mut lone, now) = (cluster.stranger("lone"), unix_seconds());
    lone.start();
    demand_refused(
        &lone,
        status(&lone.address(), Some((certs, ADMIN))),
        ["is off"; 2],
    );
    let hosts = ["n9.example".to_owned()];
    certs.save(
        "n9",
        &certs
            .authority()
            .node(("prod", "n9"), &hosts, 1..=now + 9_999)
            .expect("it works"),
    );
    certs.start(&mut lone, "required", "n9");
    let causes = [
        "does not name the host 127.0.0.1",
        "another name than [n9.example]",
    ];
    demand_refused(&lone, status(&lone.address(), Some((certs, ADMIN))), causes);

    demand_client_no_server(certs);

    // A program tells the node why, too, although its driver knows nothing of TLS.
    certs.start(&mut lone, "required", "node");
    let refused = Client::connect_tls(
        &lone.address(),
        &other.tls("app"),
        Options::default(),
        Duration::from_secs(3),
    );
    let Err(ClientError::NotReached { reason, .. }) = refused else {
        panic!("it trusts another authority");
    };
    assert!(reason.contains("not signed by an authority"), "{reason}");
    demand_printed(&lone, &["M278", "does not trust its authority"]);
}

#[test]
fn only_the_certificate_of_that_node_opens_the_connection_of_a_peer() {
    let (cluster, certs) = secured(&[1, 1]);
    let (node, valid) = (&cluster.nodes[0], 1..=unix_seconds() + 9_999);
    // The request follows its hello at once, as a client may send it.
    let mut asked = Hello::of_client(HelloKind::Admin, ClusterId::ZERO)
        .encode()
        .to_vec();
    write_request(&mut asked, 1, &MapRequest).unwrap();
    fn body(heard: &[u8]) -> Option<Vec<u8>> {
        let mut splitter = margay_wire::Splitter::default();
        Some(
            splitter
                .split(heard.get(HELLO_BYTES..)?)
                .next()?
                .ok()?
                .body
                .to_vec(),
        )
    }
    let body = body(&certs.exchange(("app", node), &asked, |it| body(it).is_some())).unwrap();
    let Answer::Done(output) = response(&body).unwrap().answer else {
        panic!("every principal gets the map");
    };
    let map = read_answer::<MapRequest>(output).unwrap();
    let peer = map
        .nodes
        .iter()
        .find(|it| it.address != node.address())
        .unwrap();
    let hello = Hello {
        sender: peer.incarnation,
        from_shard: ShardId::FIRST,
        to_shard: ShardId::FIRST,
        shard_count: 1,
        ..Hello::of_client(HelloKind::Peer, map.cluster)
    };
    certs.make("client door --hosts 127.0.0.1");
    certs.make("node test --hosts 127.0.0.1 --cluster test");
    certs.save(
        "n9",
        &certs
            .authority()
            .node(("prod", "n9"), &["n9".to_owned()], valid)
            .unwrap(),
    );
    for (name, refusal) in [
        (ADMIN, Some(Code::NotANode)),
        ("door", Some(Code::NotANode)),
        ("test", Some(Code::NotANode)),
        ("n9", Some(Code::WrongHost)),
        ("node", None),
    ] {
        let heard = certs.exchange((name, node), &hello.encode(), |it| it.len() >= HELLO_BYTES);
        assert_eq!(
            // That refusal comes after the checks of the certificate, while the node itself is connected.
            refusal_in(&heard).filter(|it| *it != Code::TwinConnected),
            refusal,
            "{name}"
        );
    }
    demand_printed(node, &["M278", "not that of a node", ADMIN]);
    certs.exits(&cluster, ("test", "status"), 5);

    let (mut plain, mut answer) = (connect(node), Vec::new());
    plain.write_all(&hello.encode()).unwrap();
    plain.read_to_end(&mut answer).unwrap();
    let blank = Hello::of_client(HelloKind::Peer, ClusterId::ZERO);
    let refusal = Some(Code::TlsRequired);
    assert_eq!(answer, Hello { refusal, ..blank }.encode());
    certs.demand_said(&cluster, "health", "HEALTHY");
}

fn terms(cluster: &Cluster, certs: &Certs) -> Vec<Value> {
    let list: Value =
        serde_json::from_str(&certs.administer(cluster, "group list -o json")).expect("it works");
    let groups = list["groups"].as_array().expect("it works").iter();
    let groups = groups.filter(|it| it["group"] != GroupId::SYSTEM.number());
    groups.map(|it| it["term"].clone()).collect()
}

fn peak_bytes(node: &Node) -> u64 {
    let status =
        std::fs::read_to_string(format!("/proc/{}/status", node.process().id())).expect("it works");
    let line = status
        .lines()
        .find_map(|it| it.strip_prefix("VmHWM:"))
        .expect("it works");
    line.trim_end_matches("kB")
        .trim()
        .parse::<u64>()
        .expect("it works")
        << 10
}

/// In a crowd, each handshake waits for the others, at the node and on the clients' hosts.
#[test]
fn a_slow_handshake_outlasts_the_timeout_of_a_hello() {
    let (cluster, certs) = secured(&[2]);
    let node = &cluster.nodes[0];
    let (mut stream, mut socket) = (certs.stream("app", node), connect(node));
    let hello = Hello {
        to_shard: ShardId::new(1),
        ..Hello::of_client(HelloKind::Client, ClusterId::ZERO)
    };
    let (mut records, mut heard, mut piece) = (Vec::new(), Vec::new(), [0; 4_096]);
    stream.send(&hello.encode(), &mut records);
    socket.write_all(&records).unwrap();
    // This connection is younger and sends nothing. Once it is closed, the usual timeout has passed for both.
    demand_hangup(connect(node));
    while heard.len() < HELLO_BYTES {
        let count = socket.read(&mut piece).unwrap();
        assert!(count > 0, "the node has closed the connection");
        stream.receive(&piece[..count], &mut heard).unwrap();
        records.clear();
        stream.send(&[], &mut records);
        socket.write_all(&records).unwrap();
    }
    let answer = Hello::decode(heard.first_chunk().unwrap()).unwrap();
    assert_eq!((answer.refusal, answer.from_shard), (None, ShardId::new(1)));
}

#[test]
fn handshakes_without_end_and_by_the_thousand_cause_no_election() {
    const COUNT: usize = 5_000;
    take_turn_alone();
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(
        Resource::Nofile,
        Rlimit {
            current: maximum,
            maximum,
        },
    )
    .unwrap();
    let (cluster, certs) = secured(&[1, 1, 1]);
    certs.administer(&cluster, "kv put kv before flood");
    let leader = certs.administer(&cluster, "group list -o json");
    let leader: Value = serde_json::from_str(&leader).unwrap();
    let node = &cluster.nodes
        [usize::try_from(leader["groups"][1]["leader"].as_u64().unwrap()).unwrap() - 1];
    let (terms_before, bytes_before) = (terms(&cluster, &certs), peak_bytes(node));
    assert!(terms_before[0].is_u64());
    let mut first_flight = Vec::new();
    certs.stream("app", node).send(&[], &mut first_flight);
    // A message of the handshake that announces 60,000 bytes, in a record of 16,000.
    let endless = [&[22, 3, 1, 0x3e, 0x80, 1, 0, 0xea, 0x60][..], &[0; 15_996]].concat();
    let too_long = [&endless[..], &[22, 3, 1, 0x3e, 0x80], &[0; 16_000]].concat();
    let mut socket = connect(node);
    socket.write_all(&too_long).unwrap();
    demand_hangup(socket);
    demand_printed(node, &["M278", "the handshake has over"]);

    let flights = [
        &first_flight[..],
        &first_flight,
        &endless,
        &first_flight[..9],
    ];
    let flood = flights.iter().cycle().take(COUNT).map(|flight| {
        let mut socket = connect(node);
        socket.write_all(flight).unwrap();
        socket
    });
    let flood: Vec<TcpStream> = flood.collect();
    certs.administer(&cluster, "kv put kv during flood");
    flood.into_iter().for_each(demand_hangup);
    assert_eq!(terms(&cluster, &certs), terms_before);
    let grown = peak_bytes(node) - bytes_before;
    assert!(grown < COUNT as u64 * (48 << 10), "{grown} bytes");
    certs.demand_said(&cluster, "health", "HEALTHY");
}

/// A door has a certificate for its host, and may be the one that listens at the port of a node.
fn demand_client_no_server(certs: &Certs) {
    certs.make("client door --hosts 127.0.0.1");
    let [ca, cert, key] = certs.files("door");
    let files = Files::new(Some(ca.into()), cert.into(), key.into());
    let store = margay_tls::Store::open(files, Usage::Server).expect("they are fit");
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("it is bound").to_string();
    let mock = std::thread::spawn(move || {
        let (mut socket, _) = listener.accept().expect("the command comes");
        let mut stream = Stream::accept(store.current()).expect("it begins");
        let (mut heard, mut piece) = (Vec::new(), [0; 4_096]);
        while let Ok(count @ 1..) = socket.read(&mut piece) {
            let (mut records, _) = (Vec::new(), stream.receive(&piece[..count], &mut heard));
            stream.send(&[], &mut records);
            let _ = socket.write_all(&records);
        }
        heard
    });
    let output = status(&address, Some((certs, ADMIN)))
        .output()
        .expect("it runs");
    assert!(
        printed(&output).contains("not that of a node"),
        "{output:?}"
    );
    assert_eq!(mock.join().expect("it ends"), b"");
}

fn refusal_in(hello: &[u8]) -> Option<Code> {
    Hello::decode(hello.first_chunk().unwrap()).unwrap().refusal
}
