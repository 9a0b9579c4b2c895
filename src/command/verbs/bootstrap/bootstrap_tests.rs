//! Tests two bootstraps at the same time.
//!
//! The nodes are sockets that answer as real nodes do while a cluster is formed. With real nodes, the critical few
//! milliseconds would be hit only sometimes. Here, a rival comes at exactly the worst moment.

use super::*;
use crate::arguments::Arguments;
use crate::terminal::Console;
use clap::Parser;
use margay_client::operator::{Claim, Claimed};
use margay_types::{BootId, Incarnation, Index, NodeId, Term};
use margay_wire::admin::{
    self, BootstrapAnswer, LeaderHint, Map, MapGroup, NodeInfo, Request, read_request, write_answer,
};
use margay_wire::client::{ResponseHead, write_refusal};
use margay_wire::hello::{HELLO_BYTES, Hello};
use margay_wire::{Frame, FrameKind, Refusal, Splitter};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(20);

/// The part of a node that matters for forming a cluster.
struct Node {
    incarnation: Incarnation,
    address: String,
    genesis: Option<Genesis>,
    claim: Option<Genesis>,
    /// This rival takes the node right after it has next answered a request for its identity.
    foreign: Option<Genesis>,
    /// Another attempt that takes the node once our claim has run out.
    late_foreign: Option<Genesis>,
}

#[derive(Clone)]
struct Handle(Arc<Mutex<Node>>);

impl Handle {
    fn start(number: u8) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        let node = Self(Arc::new(Mutex::new(Node {
            incarnation: Incarnation::new([number; 16]),
            address,
            genesis: None,
            claim: None,
            foreign: None,
            late_foreign: None,
        })));
        let served = node.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let served = served.clone();
                thread::spawn(move || served.talk(stream));
            }
        });
        node
    }

    fn with<T>(&self, look: impl FnOnce(&mut Node) -> T) -> T {
        look(&mut self.0.lock().expect("no node panics"))
    }

    fn address(&self) -> String {
        self.with(|node| node.address.clone())
    }

    /// The name of the node's cluster; `None` if it is blank.
    fn cluster(&self) -> Option<String> {
        self.with(|node| node.genesis.as_ref().map(|it| it.name().to_owned()))
    }

    fn talk(&self, mut stream: TcpStream) -> std::io::Result<()> {
        let mut hello = [0; HELLO_BYTES];
        stream.read_exact(&mut hello)?;
        let hello = Hello::decode(&hello).expect("it speaks our version");
        stream.write_all(&hello.answer(hello, None).encode())?;
        let (mut splitter, mut piece) = (Splitter::default(), vec![0; 4096]);
        loop {
            let count = stream.read(&mut piece)?;
            if count == 0 {
                return Ok(());
            }
            let mut out = Vec::new();
            for frame in splitter.split(&piece[..count]) {
                let frame = frame.expect("it sends frames");
                self.with(|node| node.answer(&frame, &mut out));
            }
            stream.write_all(&out)?;
        }
    }
}

impl Node {
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "no bootstrap asks for anything else"
    )]
    fn answer(&mut self, frame: &Frame<'_>, out: &mut Vec<u8>) {
        let claim = read_request::<Claim>(frame.body).ok();
        match frame.kind {
            FrameKind::NodeInfo => {
                say::<NodeInfoRequest>(out, frame, &self.info());
                if let Some(foreign) = self.foreign.take() {
                    self.genesis = Some(foreign);
                }
            }
            FrameKind::Bootstrap if claim.is_some() => {
                let answer = self.claim(&claim.expect("it was looked at"));
                say::<Claim>(out, frame, &answer);
                if let Some(foreign) = self.late_foreign.take() {
                    (self.genesis, self.claim) = (Some(foreign), None);
                }
            }
            FrameKind::Bootstrap => match read_request::<Form>(frame.body) {
                Ok(asked) => {
                    let genesis = Genesis::decode(&asked.genesis).expect("a genesis");
                    say::<Form>(out, frame, &self.form(genesis));
                }
                Err(_) => write_refusal(
                    out,
                    frame.request,
                    ResponseHead::default(),
                    &Refusal::BadRequest,
                ),
            },
            kind => {
                assert_eq!(kind, FrameKind::Map, "no bootstrap asks for others");
                say::<admin::MapRequest>(out, frame, &self.map());
            }
        }
    }

    fn info(&self) -> NodeInfo {
        NodeInfo {
            version: "0.1.0".to_owned(),
            incarnation: self.incarnation,
            boot_id: BootId::new(1),
            formation: match &self.genesis {
                None => Formation::Blank,
                Some(genesis) => Formation::Member {
                    cluster: genesis.cluster_id(),
                    name: genesis.name().to_owned(),
                    node: NodeId::new(1),
                },
            },
            address: self.address.clone(),
            shards: 1,
            shard_ports: vec![],
        }
    }

    fn claim(&mut self, asked: &Claim) -> Claimed {
        let genesis = Genesis::decode(&asked.genesis).expect("a genesis");
        let (cluster, is_given_back) = (genesis.cluster_id(), asked.hold_ms == 0);
        let other = |held: &&Genesis| held.cluster_id() != cluster;
        if let Some(held) = self.genesis.as_ref().filter(other) {
            return Claimed::OtherCluster {
                cluster: held.cluster_id(),
                name: held.name().to_owned(),
            };
        }
        if let Some(held) = self.claim.as_ref().filter(other) {
            return Claimed::Busy {
                cluster: held.cluster_id(),
                name: held.name().to_owned(),
            };
        }
        self.claim = (!is_given_back).then_some(genesis);
        Claimed::Yours
    }

    fn form(&mut self, genesis: Genesis) -> BootstrapAnswer {
        let held = self.genesis.as_ref().or(self.claim.as_ref());
        if let Some(held) = held.filter(|held| held.cluster_id() != genesis.cluster_id()) {
            return BootstrapAnswer::OtherCluster {
                cluster: held.cluster_id(),
                name: held.name().to_owned(),
            };
        }
        self.claim = None;
        self.genesis = Some(genesis);
        BootstrapAnswer::Formed
    }

    fn map(&self) -> Map {
        let leader = LeaderHint {
            node: NodeId::new(1),
            term: Term::new(1),
        };
        Map {
            cluster: self
                .genesis
                .as_ref()
                .map_or(ClusterId::ZERO, Genesis::cluster_id),
            version: Index::new(1),
            nodes: vec![],
            keyspaces: vec![],
            groups: vec![MapGroup {
                group: GroupId::SYSTEM,
                incarnation: 0,
                members: vec![],
                leader: Some(leader),
            }],
        }
    }
}

fn say<R: Request>(out: &mut Vec<u8>, frame: &Frame<'_>, answer: &R::Answer) {
    write_answer::<R>(out, frame.request, ResponseHead::default(), answer).expect("it fits");
}

fn bootstrap(name: &str, nodes: &[&Handle]) -> Result<FormedCluster, Failure> {
    let quiet = Arguments::try_parse_from(["margay", "--quiet", "status"]).expect("it makes sense");
    let nodes: Vec<String> = nodes.iter().map(|node| node.address()).collect();
    Bootstrap::new(name, &nodes)?.form(&Console::new(&quiet.globals), Deadline::after(TIMEOUT))
}

fn genesis(name: &str, nodes: &[&Handle]) -> Genesis {
    let nodes = nodes.iter().map(|node| GenesisNode {
        incarnation: node.with(|node| node.incarnation),
        address: node.address(),
        shards: 1,
    });
    Genesis::new(name.to_owned(), nodes.collect()).expect("it makes sense")
}

/// The rival keeps its node, and the other nodes are unchanged.
#[test]
fn an_attempt_that_loses_a_node_in_the_middle_changes_nothing() {
    let [one, two, three] = [1, 2, 3].map(Handle::start);
    let theirs = genesis("theirs", &[&two, &three]);
    two.with(|node| node.foreign = Some(theirs));
    let failure = bootstrap("ours", &[&one, &two]).err().expect("it is taken");
    assert_eq!(failure.code(), Code::NodeNotBlank);
    assert_eq!(
        (one.cluster(), one.with(|node| node.claim.clone())),
        (None, None)
    );
    assert!(bootstrap("ours", &[&one]).is_ok(), "it is free again");
}

/// The bootstrap that gets the contested node continues, in whatever order the nodes were typed.
#[test]
fn of_two_bootstraps_at_once_one_forms_its_cluster_and_the_other_changes_nothing() {
    for round in 0..20 {
        let nodes = [1, 2, 3].map(Handle::start);
        let [one, two, three] = &nodes;
        let lists = [("left", [one, two]), ("right", [three, two])];
        let formed = thread::scope(|scope| {
            let attempts = lists.map(|(name, list)| scope.spawn(move || bootstrap(name, &list)));
            attempts.map(|attempt| attempt.join().expect("no panic").is_ok())
        });
        assert_eq!(formed.iter().filter(|it| **it).count(), 1, "round {round}");
        let left = formed[0].then(|| "left".to_owned());
        let right = formed[1].then(|| "right".to_owned());
        assert_eq!(
            (one.cluster(), three.cluster()),
            (left.clone(), right.clone())
        );
        assert_eq!(two.cluster(), left.or(right));
    }
}

/// The contested node must not be the one to format, because it belongs to a cluster that may be in use.
#[test]
fn the_node_of_the_attempt_that_lost_is_named() {
    let [one, two, three] = [1, 2, 3].map(Handle::start);
    let theirs = genesis("theirs", &[&two, &three]);
    two.with(|node| node.late_foreign = Some(theirs));
    for _ in 0..2 {
        let failure = bootstrap("ours", &[&one, &two]).err().expect("it is taken");
        let text = failure.to_string();
        let (one, two) = (one.address(), two.address());
        let wanted = format!("leave {two} as it is, and start {one} with a newly formatted");
        assert!(text.contains(&wanted), "{text}");
    }
}
