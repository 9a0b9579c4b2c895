//! Relays in front of all nodes flip bits, without TLS. `MARGAY_FLIPS` says how many between clients and nodes, and
//! between nodes.

use crate::harness::{Cluster, Load, Shape, now, pass};
use margay_types::Random;
use margay_wire::HelloKind;
use margay_wire::hello::HELLO_BYTES;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

/// The place of the kind in a hello.
const KIND_AT: usize = 12;

/// What all relays share.
#[derive(Default)]
struct Flips {
    /// The bits that are still to flip for clients, and for peers.
    left: [AtomicU64; 2],
    seed: AtomicU64,
    is_over: AtomicBool,
}

/// Returns the address of a new relay to a node.
fn relay(node: String, flips: Arc<Flips>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("it is bound").to_string();
    thread::spawn(move || {
        let callers = listener.incoming().flatten();
        for caller in callers.take_while(|_| !flips.is_over.load(Relaxed)) {
            let Ok(node) = TcpStream::connect(&node) else {
                continue;
            };
            for (from, to) in [(&caller, &node), (&node, &caller)] {
                let (from, to, flips) = (
                    from.try_clone().expect("a descriptor"),
                    to.try_clone().expect("a descriptor"),
                    flips.clone(),
                );
                thread::spawn(move || {
                    let _ = carry(&from, &to, &flips);
                    let _ = to.shutdown(Shutdown::Both);
                });
            }
        }
    });
    address
}

/// Carries one direction of a connection, and flips one bit of it if it lasts long enough.
fn carry(mut from: &TcpStream, mut to: &TcpStream, flips: &Flips) -> std::io::Result<()> {
    let mut random = Random::new(flips.seed.fetch_add(1, Relaxed));
    let mut piece = vec![0; 64 << 10];
    to.set_nodelay(true)?;
    from.read_exact(&mut piece[..HELLO_BYTES])?;
    to.write_all(&piece[..HELLO_BYTES])?;
    let left = &flips.left[usize::from(piece[KIND_AT] == HelloKind::Peer as u8)];
    let mut due = Some(now() + Duration::from_millis(20 + random.below(400)));
    loop {
        let count @ 1.. = from.read(&mut piece)? else {
            return Ok(());
        };
        if due.is_some_and(|it| it <= now())
            && left
                .try_update(Relaxed, Relaxed, |it| it.checked_sub(1))
                .is_ok()
        {
            piece[usize::try_from(random.below(count as u64)).expect("it is small")] ^=
                1 << random.below(8);
            due = None;
        }
        to.write_all(&piece[..count])?;
    }
}

/// The outputs prove each command, and the effect chains that no replica has applied another one.
#[test]
fn flipped_bits_end_connections_and_change_nothing() {
    let count = std::env::var("MARGAY_FLIPS").map_or(20, |it| it.parse().unwrap());
    let (cluster, flips) = (Cluster::blank(3), Arc::new(Flips::default()));
    let relays: Vec<String> = cluster
        .endpoints()
        .into_iter()
        .map(|it| relay(it, flips.clone()))
        .collect();
    cluster.form(3, &relays);
    let mut load = Load::start(
        &cluster,
        Shape {
            sessions_per_group: 2,
            in_flight: 4,
            command_bytes: 200,
        },
    );
    flips.left.iter().for_each(|it| it.store(count, Relaxed));
    while flips.left.iter().any(|it| it.load(Relaxed) > 0) {
        load.advance(10);
        pass(Duration::from_millis(50));
    }
    load.advance(100);
    load.finish();
    cluster.succeeds(&["health", "--wait"]);
    assert!(cluster.nodes.iter().any(|it| it.log().contains("M404")));
    cluster.finish();
    flips.is_over.store(true, Relaxed);
    // Each relay ends at its next connection.
    relays.iter().for_each(|it| drop(TcpStream::connect(it)));
}
