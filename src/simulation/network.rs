//! A virtual network between the simulated nodes, clients and operator. It can delay, block, split, corrupt and lose
//! their traffic.
//!
//! Each participant has a number, its *slot*. A *path* leads from one slot to another. A fault can *cut* a path, or
//! *clog* it, which holds back its packets until a given time. A connection joins two slots, and has a queue of packets
//! for each direction. Direction 0 leads away from the slot that opened the connection.
//!
//! A *stream* connection behaves like TCP: it keeps its packets in order despite their different delays, and holds them
//! back while the path is cut. A *datagram* connection may lose, duplicate and reorder packets. That is harsher than
//! production, where nodes use TCP. A sender gets no acknowledgements.
//!
//! Invariants:
//! * Nothing arrives over a path while it is cut.
//! * No bytes arrive after `Packet::End` in the same direction.
//! * If a close truncates a packet, only `Packet::End` arrives after that packet.

use margay_types::Random;
use margay_wire::hello::MAGIC;
use std::collections::{BTreeMap, BTreeSet};

/// The address of a node, a client or an operator in the virtual network.
pub type NetworkSlot = usize;

/// Identifies a connection. Numbers are never reused.
pub type ConnectionNumber = u64;

/// The delivery guarantees of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// Packets arrive completely and in order, as with TCP.
    Stream,
    /// Packets may be lost, duplicated or reordered, at the rates in `NetworkOptions`.
    Datagram,
}

/// The delays and loss rates of the virtual network. An ordinary run draws them from its seed.
#[derive(Clone, Copy, Debug)]
pub struct NetworkOptions {
    /// The shortest delay of a packet.
    pub delay_ns_min: u64,
    /// The longest ordinary delay of a packet.
    pub delay_ns_max: u64,
    /// How many of 1000 packets are late, which adds up to `late_ns` to their ordinary delay.
    pub late_permille: u64,
    /// The longest additional delay of a late packet.
    pub late_ns: u64,
    /// How many of 1000 datagrams are lost.
    pub loss_permille: u64,
    /// How many of 1000 datagrams arrive twice.
    pub double_permille: u64,
}

/// A unit of delivery that one side of a connection receives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Packet {
    /// The other side accepted the connection.
    Connected,
    /// A piece of a stream, or one datagram.
    Bytes(Vec<u8>),
    /// The connection has ended. No more bytes follow, but `End` may be repeated.
    End,
}

/// A packet that has reached its receiver.
#[derive(Debug)]
pub struct Arrival {
    /// The connection on which the packet arrived.
    pub connection: ConnectionNumber,
    /// The receiver of the packet.
    pub at: NetworkSlot,
    /// The packet that arrived.
    pub packet: Packet,
}

/// One direction of a connection.
#[derive(Debug, Default)]
struct Direction {
    /// The packets in flight, each with its arrival time.
    packets: Vec<(u64, Packet)>,
    /// The latest arrival time of any packet that was sent so far.
    newest_ns: u64,
    /// The earliest arrival time for the next datagram. Datagrams must not overtake a packet that `send_in_order` sent
    /// before them.
    floor_ns: u64,
    /// Whether this direction accepts no more packets.
    is_ended: bool,
}

/// The two ends of a connection, and the packets in flight between them.
#[derive(Debug)]
struct Connection {
    transport: Transport,
    slots: [NetworkSlot; 2],
    directions: [Direction; 2],
}

/// A virtual network: all connections with their packets in flight, and the paths that are cut or clogged (delayed).
#[derive(Debug)]
pub struct Network {
    options: NetworkOptions,
    random: Random,
    connections: BTreeMap<ConnectionNumber, Connection>,
    next_number: ConnectionNumber,
    /// When to check a direction for arrivals: the time, the connection, and the index of the direction.
    wakes: BTreeSet<(u64, ConnectionNumber, usize)>,
    /// The paths that are cut, each as sender and receiver.
    cuts: BTreeSet<(NetworkSlot, NetworkSlot)>,
    /// For each clogged path, the time until which it holds back its packets.
    clogs: BTreeMap<(NetworkSlot, NetworkSlot), u64>,
    /// Bits may flip on a connection if both its slots are below this number. Zero disables bit flips.
    flips_below: NetworkSlot,
    flip_count: u64,
}

/// How long a packet on a cut path waits before the path is checked again.
const CUT_RECHECK_NS: u64 = 3_000_000;

/// The offset of the flags in the header of a frame (a message of Margay's protocol). Bit 0 says that the frame has a
/// checksum.
const FLAGS_OFFSET: usize = 6;

/// While bit flips are enabled, one in this many eligible sends is corrupted.
const SENDS_PER_FLIP: u64 = 50;

impl Network {
    /// Creates a network without connections.
    #[must_use]
    pub fn new(options: NetworkOptions, seed: u64) -> Self {
        Self {
            options,
            random: Random::new(seed),
            connections: BTreeMap::new(),
            next_number: 1,
            wakes: BTreeSet::new(),
            cuts: BTreeSet::new(),
            clogs: BTreeMap::new(),
            flips_below: 0,
            flip_count: 0,
        }
    }

    /// Replaces the delays and loss rates, for example when a run stops injecting faults.
    pub fn set_options(&mut self, options: NetworkOptions) {
        self.options = options;
    }

    /// Enables random bit flips on each connection whose two slots are both below `slot`. Zero disables bit flips.
    pub fn flip_bits_below(&mut self, slot: NetworkSlot) {
        self.flips_below = slot;
    }

    /// Returns the number of bits that the network has flipped.
    pub fn flip_count(&self) -> u64 {
        self.flip_count
    }

    /// Decides at random whether to corrupt `bytes`. If so, returns a copy in which one bit is flipped.
    fn maybe_flip_bit(&mut self, number: ConnectionNumber, bytes: &[u8]) -> Option<Vec<u8>> {
        let slots = self.connections.get(&number)?.slots;
        // Corrupt only sends whose damage the receiver can detect: those that begin with a hello (the handshake
        // message, which starts with `MAGIC`), or with a frame that has a checksum. Some simulated clients send no
        // checksums.
        let is_detectable =
            bytes.starts_with(&MAGIC) || bytes.get(FLAGS_OFFSET).is_some_and(|it| it & 1 == 1);
        let may_flip = slots.iter().all(|it| *it < self.flips_below) && is_detectable;
        if !may_flip || !self.random.chance(1, SENDS_PER_FLIP) {
            return None;
        }
        let (mut bytes, bit) = (bytes.to_vec(), self.random.below(8 * bytes.len() as u64));
        bytes[usize::try_from(bit / 8).ok()?] ^= 1 << (bit % 8);
        self.flip_count += 1;
        Some(bytes)
    }

    /// Opens a connection from `from` to `to`, and returns its number.
    pub fn open(
        &mut self,
        transport: Transport,
        from: NetworkSlot,
        to: NetworkSlot,
    ) -> ConnectionNumber {
        let number = self.next_number;
        self.next_number += 1;
        let connection = Connection {
            transport,
            slots: [from, to],
            directions: [Direction::default(), Direction::default()],
        };
        self.connections.insert(number, connection);
        number
    }

    /// Cuts the path from `from` to `to`, in this direction only.
    pub fn cut(&mut self, from: NetworkSlot, to: NetworkSlot) {
        self.cuts.insert((from, to));
    }

    /// Restores the path from `from` to `to` after a cut.
    pub fn heal(&mut self, from: NetworkSlot, to: NetworkSlot) {
        self.cuts.remove(&(from, to));
    }

    /// Restores all paths that were cut or clogged.
    pub fn heal_all(&mut self) {
        self.cuts.clear();
        self.clogs.clear();
    }

    /// Holds back all packets from `from` to `to` until the time `until_ns`.
    pub fn clog(&mut self, from: NetworkSlot, to: NetworkSlot, until_ns: u64) {
        self.clogs.insert((from, to), until_ns);
    }

    /// Returns the connections between two slots, whichever side opened them.
    #[must_use]
    pub fn between(&self, one: NetworkSlot, other: NetworkSlot) -> Vec<ConnectionNumber> {
        let joins = |connection: &Connection| {
            connection.slots == [one, other] || connection.slots == [other, one]
        };
        let found = self
            .connections
            .iter()
            .filter(|(_, connection)| joins(connection));
        found.map(|(number, _)| *number).collect()
    }

    /// Returns the number of bytes that `from` has sent on a connection and that are still in flight.
    #[must_use]
    pub fn backlog_bytes(&self, number: ConnectionNumber, from: NetworkSlot) -> u64 {
        let Some(connection) = self.connections.get(&number) else {
            return 0;
        };
        let packets = &connection.directions[direction_from(connection, from)].packets;
        let sizes = packets.iter().map(|(_, packet)| match packet {
            Packet::Bytes(bytes) => bytes.len() as u64,
            Packet::Connected | Packet::End => 0,
        });
        sizes.sum()
    }

    /// Sends bytes from `from` to the other side of a connection. A stream may split them into random pieces. Does
    /// nothing if the connection no longer exists.
    pub fn send(&mut self, now_ns: u64, number: ConnectionNumber, from: NetworkSlot, bytes: &[u8]) {
        let Some(transport) = self
            .connections
            .get(&number)
            .map(|connection| connection.transport)
        else {
            return;
        };
        let flipped = self.maybe_flip_bit(number, bytes);
        let bytes = flipped.as_deref().unwrap_or(bytes);
        match transport {
            Transport::Stream => {
                let mut rest = bytes;
                while rest.len() > 1 && self.random.chance(1, 4) {
                    let at = 1 + self.random.below(rest.len() as u64 - 1);
                    let (piece, tail) = rest.split_at(usize::try_from(at).unwrap_or(1));
                    self.send_in_order(now_ns, number, from, Packet::Bytes(piece.to_vec()));
                    rest = tail;
                }
                self.send_in_order(now_ns, number, from, Packet::Bytes(rest.to_vec()));
            }
            Transport::Datagram => {
                if self.random.chance(self.options.loss_permille, 1000) {
                    return;
                }
                let copies = 1 + u64::from(self.random.chance(self.options.double_permille, 1000));
                for _ in 0..copies {
                    let due_ns = self.draw_due_ns(now_ns);
                    self.send_datagram(due_ns, number, from, bytes.to_vec());
                }
            }
        }
    }

    /// Draws the arrival time of a packet that is sent at `now_ns`.
    fn draw_due_ns(&mut self, now_ns: u64) -> u64 {
        let options = self.options;
        let mut delay_ns = between(&mut self.random, options.delay_ns_min, options.delay_ns_max);
        if self.random.chance(options.late_permille, 1000) {
            delay_ns += self.random.below(options.late_ns.max(1));
        }
        now_ns + delay_ns
    }

    /// Sends a datagram, which may overtake others.
    fn send_datagram(
        &mut self,
        due_ns: u64,
        number: ConnectionNumber,
        from: NetworkSlot,
        bytes: Vec<u8>,
    ) {
        let Some(connection) = self.connections.get_mut(&number) else {
            return;
        };
        let at = direction_from(connection, from);
        let direction = &mut connection.directions[at];
        if direction.is_ended {
            return;
        }
        let due_ns = due_ns.max(direction.floor_ns);
        direction.newest_ns = direction.newest_ns.max(due_ns);
        direction.packets.push((due_ns, Packet::Bytes(bytes)));
        self.wakes.insert((due_ns, number, at));
    }

    /// Sends a packet that arrives after all earlier packets of its direction, even on a datagram connection. Used for
    /// the pieces of a stream, for the handshake, and for the end of a connection.
    pub fn send_in_order(
        &mut self,
        now_ns: u64,
        number: ConnectionNumber,
        from: NetworkSlot,
        packet: Packet,
    ) {
        let due_ns = self.draw_due_ns(now_ns);
        let Some(connection) = self.connections.get_mut(&number) else {
            return;
        };
        let at = direction_from(connection, from);
        let direction = &mut connection.directions[at];
        if direction.is_ended {
            return;
        }
        let due_ns = due_ns.max(direction.newest_ns);
        direction.newest_ns = due_ns;
        direction.floor_ns = due_ns;
        direction.is_ended = packet == Packet::End;
        direction.packets.push((due_ns, packet));
        self.wakes.insert((due_ns, number, at));
    }

    /// Closes a connection at the slot `by`, which then receives no more bytes. The other side receives all or some of
    /// the bytes in flight, depending on `mode`, and then `Packet::End`.
    pub fn close(
        &mut self,
        now_ns: u64,
        number: ConnectionNumber,
        by: NetworkSlot,
        mode: CloseMode,
    ) {
        let Some(connection) = self.connections.get_mut(&number) else {
            return;
        };
        let outgoing = direction_from(connection, by);
        let incoming = &mut connection.directions[1 - outgoing];
        incoming.packets.clear();
        let has_ended = incoming.is_ended;
        incoming.is_ended = true;
        if mode == CloseMode::SomeBytes {
            let packets = &mut connection.directions[outgoing].packets;
            let kept = self.random.below(packets.len() as u64 + 1);
            packets.truncate(usize::try_from(kept).unwrap_or(0));
            let latest_ns = packets.iter().map(|(due_ns, _)| *due_ns).max();
            if let Some((due_ns, Packet::Bytes(bytes))) = packets.last_mut() {
                // A truncated datagram must arrive last. Otherwise, the receiver would read the next datagram as its
                // continuation.
                *due_ns = latest_ns.unwrap_or(*due_ns);
                let kept = self.random.below(bytes.len() as u64 + 1);
                bytes.truncate(usize::try_from(kept).unwrap_or(0));
            }
            connection.directions[outgoing].is_ended = false;
        }
        if has_ended
            && connection.directions[outgoing].is_ended
            && connection.directions[outgoing].packets.is_empty()
        {
            self.connections.remove(&number);
            return;
        }
        self.send_in_order(now_ns, number, by, Packet::End);
    }

    /// Breaks a connection. Each side may lose some of the packets in flight, and then receives `Packet::End`.
    pub fn break_off(&mut self, now_ns: u64, number: ConnectionNumber) {
        let Some(connection) = self.connections.get_mut(&number) else {
            return;
        };
        for direction in &mut connection.directions {
            let kept = self.random.below(direction.packets.len() as u64 + 1);
            direction
                .packets
                .truncate(usize::try_from(kept).unwrap_or(0));
            direction.is_ended = false;
        }
        let [from, to] = connection.slots;
        self.send_in_order(now_ns, number, from, Packet::End);
        self.send_in_order(now_ns, number, to, Packet::End);
    }

    /// Returns the earliest time at which a packet may arrive, or `None` if no delivery is scheduled.
    #[must_use]
    pub fn next_event_ns(&self) -> Option<u64> {
        self.wakes.first().map(|(due_ns, _, _)| *due_ns)
    }

    /// Removes and returns the packets that have arrived by `now_ns`.
    #[must_use]
    pub fn take_arrivals(&mut self, now_ns: u64) -> Vec<Arrival> {
        let mut arrivals = Vec::new();
        while let Some((due_ns, number, at)) = self.wakes.first().copied() {
            if due_ns > now_ns {
                break;
            }
            self.wakes.remove(&(due_ns, number, at));
            self.deliver_due(now_ns, number, at, &mut arrivals);
        }
        arrivals
    }

    /// Moves the due packets of one direction of a connection to `arrivals`. `at` is the index of the direction.
    ///
    /// If the path is cut or clogged, the packets wait and are checked again later. On a cut path, the due data of a
    /// datagram connection is lost instead.
    fn deliver_due(
        &mut self,
        now_ns: u64,
        number: ConnectionNumber,
        at: usize,
        arrivals: &mut Vec<Arrival>,
    ) {
        let Some(connection) = self.connections.get_mut(&number) else {
            return;
        };
        let (from, to) = (connection.slots[at], connection.slots[1 - at]);
        let clogged_ns = self.clogs.get(&(from, to)).copied().unwrap_or(0);
        let is_datagram = connection.transport == Transport::Datagram;
        let direction = &mut connection.directions[at];
        let is_cut = self.cuts.contains(&(from, to));
        if is_cut && is_datagram {
            let is_dropped =
                |due: u64, packet: &Packet| due <= now_ns && matches!(packet, Packet::Bytes(_));
            direction
                .packets
                .retain(|(due, packet)| !is_dropped(*due, packet));
        }
        let Some(first_ns) = direction.packets.iter().map(|(due, _)| *due).min() else {
            return;
        };
        if first_ns > now_ns {
            self.wakes.insert((first_ns, number, at));
            return;
        }
        if is_cut || clogged_ns > now_ns {
            self.wakes
                .insert((clogged_ns.max(now_ns + CUT_RECHECK_NS), number, at));
            return;
        }
        let (mut due, rest): (Vec<_>, Vec<_>) = std::mem::take(&mut direction.packets)
            .into_iter()
            .partition(|(due, _)| *due <= now_ns);
        direction.packets = rest;
        // The sort is stable, so it keeps the order of a stream's packets.
        due.sort_by_key(|(due_ns, _)| *due_ns);
        if let Some(next_ns) = direction.packets.iter().map(|(due, _)| *due).min() {
            self.wakes.insert((next_ns, number, at));
        }
        let has_ended = due.iter().any(|(_, packet)| *packet == Packet::End);
        arrivals.extend(due.into_iter().map(|(_, packet)| Arrival {
            connection: number,
            at: to,
            packet,
        }));
        if has_ended
            && connection
                .directions
                .iter()
                .all(|direction| direction.is_ended && direction.packets.is_empty())
        {
            self.connections.remove(&number);
        }
    }
}

/// Says how many of the bytes in flight still arrive when their sender closes the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CloseMode {
    /// All bytes in flight arrive.
    AllBytes,
    /// Only a prefix of random length arrives, as after a crash of the sender.
    SomeBytes,
}

/// Returns the index of the direction in which the slot `from` sends.
fn direction_from(connection: &Connection, from: NetworkSlot) -> usize {
    usize::from(connection.slots[0] != from)
}

/// Returns a random number from `min` to `max`, both included.
pub(crate) fn between(random: &mut Random, min: u64, max: u64) -> u64 {
    min + random.below(max.saturating_sub(min) + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If more bytes followed a truncated packet, the receiver would read them as the rest of the truncated frame. It
    /// would then see a message that was never sent.
    #[test]
    fn only_the_end_follows_a_truncated_packet() {
        let options = NetworkOptions {
            delay_ns_min: 1,
            delay_ns_max: 1_000,
            late_permille: 0,
            late_ns: 0,
            loss_permille: 0,
            double_permille: 0,
        };
        let mut torn_count = 0;
        for seed in 0..100 {
            let mut network = Network::new(options, seed);
            let connection = network.open(Transport::Datagram, 0, 1);
            (0..8).for_each(|_| network.send(0, connection, 0, &[7; 16]));
            network.close(0, connection, 0, CloseMode::SomeBytes);
            let mut packets = Vec::new();
            while let Some(now_ns) = network.next_event_ns() {
                let arrivals = network.take_arrivals(now_ns);
                packets.extend(arrivals.into_iter().map(|it| it.packet));
            }
            let is_truncated = |it: &Packet| matches!(it, Packet::Bytes(bytes) if bytes.len() < 16);
            if let Some(at) = packets.iter().position(is_truncated) {
                assert_eq!(packets[at + 1..], [Packet::End], "seed {seed}");
                torn_count += 1;
            }
        }
        assert!(torn_count > 50, "{torn_count} connections were torn");
    }
}
