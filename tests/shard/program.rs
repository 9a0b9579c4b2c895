//! The protocol of the client library, connected to the nodes of a world.

use crate::client::GROUP;
use crate::world::World;
use margay_client::{Completion, Options, Protocol, ReadFrom, SessionKey, Strategy};
use margay_engine::shard::{ConnectionId, Principal};
use margay_types::{ClientId, Rules, ShardId};
use margay_wire::hello::{HELLO_BYTES, Hello};
use std::collections::{BTreeMap, BTreeSet};

/// One connection: its id at the node, and how many bytes of the answers the program has read.
struct Line {
    place: usize,
    there: ConnectionId,
    taken: usize,
}

/// A program that uses the client library.
pub(crate) struct Program {
    pub(crate) protocol: Protocol,
    lines: BTreeMap<margay_client::ConnectionId, Line>,
    dialed: u64,
    pub(crate) is_cut: bool,
    /// Bytes from these nodes are held back, and their connections stay open.
    pub(crate) unheard: BTreeSet<usize>,
    /// The nodes claim to have no newer protocol than this.
    pub(crate) rules: Rules,
    /// Who it is, if it has a certificate.
    pub(crate) principal: Option<Principal>,
}

impl Program {
    pub(crate) fn new(session_timeout_ms: u32) -> Self {
        Self::numbered(3, session_timeout_ms)
    }

    pub(crate) fn numbered(number: u8, session_timeout_ms: u32) -> Self {
        let options = Options {
            session_timeout_ms,
            read_from: ReadFrom::Any,
            ..Options::default()
        };
        let addresses = vec!["node-0:7400".to_owned()];
        Self {
            protocol: Protocol::new(options, addresses, ClientId::new([number; 16]), 1),
            lines: BTreeMap::new(),
            dialed: 10_000 * u64::from(number),
            is_cut: false,
            unheard: BTreeSet::new(),
            rules: Rules::NEWEST,
            principal: None,
        }
    }

    /// Runs one tick. Bytes travel in both directions, unless the network is cut.
    pub(crate) fn step(&mut self, world: &mut World) {
        self.exchange(world);
        world.step();
    }

    /// The program's share of a tick.
    pub(crate) fn exchange(&mut self, world: &mut World) {
        let now_ns = world.now_ns;
        self.protocol.on_time(now_ns);
        while let Some(here) = self.protocol.next_hangup() {
            self.hang_up(world, here);
        }
        while let Some(dial) = self.protocol.next_dial() {
            if self.is_cut {
                self.protocol
                    .on_closed(dial.connection, now_ns, "no network");
                continue;
            }
            let place = dial.address["node-".len()..].split(':').next().unwrap();
            let place: usize = place.parse().unwrap();
            self.dialed += 1;
            let there = ConnectionId {
                shard: ShardId::FIRST,
                number: self.dialed,
            };
            world.shard(place).on_client_open(there);
            if let Some(principal) = self.principal.clone() {
                let shard = world.shard(place);
                shard.on_client_origin(there, "10.0.0.9:1".to_owned());
                shard.on_client_principal(there, principal);
            }
            self.protocol.on_connected(dial.connection, now_ns);
            let hello = self.protocol.unsent(dial.connection).to_vec();
            self.protocol.on_sent(dial.connection, hello.len());
            let hello = Hello::decode(hello.first_chunk::<HELLO_BYTES>().unwrap()).unwrap();
            let own = Hello {
                protocol_max: self.rules.number(),
                ..hello
            };
            let answer = hello.answer(own, None).encode();
            let line = Line {
                place,
                there,
                taken: 0,
            };
            self.lines.insert(dial.connection, line);
            self.protocol.on_received(dial.connection, &answer, now_ns);
        }
        for (here, line) in &mut self.lines {
            let bytes = self.protocol.unsent(*here).to_vec();
            self.protocol.on_sent(*here, bytes.len());
            if !bytes.is_empty() {
                world.tell(line.place, line.there, bytes);
            }
            let came = world.answers.get(&(line.place, line.there));
            let came = came.filter(|_| !self.unheard.contains(&line.place));
            if let Some(came) = came.filter(|came| came.len() > line.taken) {
                let taken = std::mem::replace(&mut line.taken, came.len());
                self.protocol.on_received(*here, &came[taken..], now_ns);
            }
        }
    }

    fn hang_up(&mut self, world: &mut World, here: margay_client::ConnectionId) {
        if let Some(line) = self.lines.remove(&here)
            && let Some(shard) = &mut world.nodes[line.place].shard
        {
            shard.on_client_closed(line.there);
        }
    }

    pub(crate) fn cut(&mut self, world: &mut World) {
        self.is_cut = true;
        let lines: Vec<_> = self.lines.keys().copied().collect();
        for here in lines {
            self.protocol.on_closed(here, world.now_ns, "no network");
            self.hang_up(world, here);
        }
    }

    pub(crate) fn open(&mut self, world: &mut World) -> SessionKey {
        self.open_as(world, Strategy::default())
    }

    pub(crate) fn open_as(&mut self, world: &mut World, strategy: Strategy) -> SessionKey {
        let key = self.protocol.open_session_as(GROUP, strategy);
        for _ in 0..500 {
            self.step(world);
            if let Some(Completion::Opened { .. }) = self.protocol.next_completion() {
                return key;
            }
        }
        panic!("no session: {:?}", self.protocol.last_failure());
    }
}
