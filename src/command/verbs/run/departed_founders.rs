//! Prevents a second cluster from serving at the former address of a *founder* (one of the cluster's initial nodes).
//!
//! Members connect to their current peers anyway, but not to the former address of a founder that has left or moved.
//! Two kinds of node can start there without knowing any member:
//!
//! * A *blank* node (one without a cluster) with the original configuration file. It would found a second cluster of
//!   the same name, unless a member of an existing cluster has contacted it.
//! * An old copy of the founder's data directory, from before the current members joined. It would serve its old data.
//!
//! Each member therefore polls those addresses. It announces its cluster to a blank node, and sends an old copy the
//! *node table* (the cluster's list of its nodes), which makes the copy exit. It takes the addresses from the cluster's
//! stored metadata, because its own configuration file need not list the founders.

use crate::cluster::in_parallel;
use crate::local::identity::{self, Membership};
use margay_client::operator::{Deadline, Line, Socket, resolve};
use margay_types::ShardId;
use margay_wire::admin::{KnownNodes, KnownNodesRequest, NodeEnd, NodeTable, ServiceStateRequest};
use margay_wire::hello::HELLO_BYTES;
use margay_wire::peer::NodeMessage;
use margay_wire::{Checksums, Code, FRAME_BYTES_MAX, Hello, HelloKind};
use std::error::Error;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::thread;
use std::time::Duration;

/// The time from the start of one poll to the start of the next. An address that does not answer lengthens it to
/// [`REQUEST_TIMEOUT`]. Both are below the three seconds for which an old copy listens for members before it serves,
/// and the five seconds for which a blank node listens before it founds a cluster.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Polls the former addresses of founders for as long as the process runs, because an old copy can start at any time.
pub(super) fn poll(data: &Path) -> ! {
    loop {
        let next_poll = Deadline::after(POLL_INTERVAL);
        if let Ok(Some(member)) = identity::membership(data) {
            // After a failure, the next poll tries again.
            in_parallel(&identity::departed_founders(data), |address| {
                let _ = visit(address, data, &member);
            });
        }
        thread::sleep(next_poll.left().unwrap_or_default());
    }
}

/// Asks who runs at `address`, and deals with a blank node or an old copy. Any other node is left alone.
fn visit(address: &str, data: &Path, member: &Membership) -> Result<(), Box<dyn Error>> {
    let mut connection = Line::to(address.to_owned());
    let known = connection.ask(&KnownNodesRequest, Deadline::after(REQUEST_TIMEOUT))?;
    if known.cluster.is_zero() {
        return announce_cluster(&mut connection, member);
    }
    match identity::node_table(data).filter(|it| is_old_copy(&known, address, member, it)) {
        Some(table) => send_table(address, &known, table),
        None => Ok(()),
    }
}

/// Announces the cluster to a blank node, if that node has the same `cluster.name` and no member has contacted it yet.
/// The name is checked because the host may be meant for another cluster by now.
fn announce_cluster(connection: &mut Line, member: &Membership) -> Result<(), Box<dyn Error>> {
    let deadline = Deadline::after(REQUEST_TIMEOUT);
    let state = connection.ask(&ServiceStateRequest::default(), deadline)?;
    if state.services.cluster_name == member.cluster_name && state.contacted_by.is_none() {
        let request = ServiceStateRequest::from_member(member.cluster);
        connection.ask(&request, Deadline::after(REQUEST_TIMEOUT))?;
    }
    Ok(())
}

/// Returns whether the node that has answered `known` at `address` is an old copy that must be sent `table`. From the
/// table, the copy learns either that its node is gone, or that its node runs at another address.
///
/// This member may itself be a copy, on which an operator rehearses changes that must not end the real nodes. So the
/// node must have departed from this very address, or an operator must have moved it. And it must not know this member,
/// because it would then dial the member and be refused. The runtime's probes deal with nodes that a forced recovery
/// has given up.
fn is_old_copy(known: &KnownNodes, address: &str, member: &Membership, table: &NodeTable) -> bool {
    let Some(row) = table.row_of(known.incarnation) else {
        return false;
    };
    let has_departed = row.is_gone() && row.address == address;
    let own_row = known.table.row_of(known.incarnation);
    let has_moved = row.move_count > own_row.map_or(0, |it| it.move_count);
    let knows_member = match member.incarnation == known.incarnation {
        true => known.table.members().count() > 1,
        false => known.table.row_of(member.incarnation).is_some(),
    };
    known.cluster == member.cluster
        && (has_departed || has_moved)
        && row.end != Some(NodeEnd::GivenUp)
        && !knows_member
}

/// Sends `table` to the node `copy`. Dials it as a peer would: a node that refuses an unknown peer of its own cluster
/// still accepts that peer's table. The hello names no sender, because this member may have the copy's own identity.
fn send_table(address: &str, copy: &KnownNodes, table: NodeTable) -> Result<(), Box<dyn Error>> {
    let mut socket = connect(address)?;
    let hello = Hello {
        receiver: copy.incarnation,
        from_shard: ShardId::FIRST,
        to_shard: ShardId::FIRST,
        ..Hello::of_client(HelloKind::Peer, copy.cluster)
    };
    socket.write_all(&hello.encode())?;
    let mut answer = [0; HELLO_BYTES];
    socket.read_exact(&mut answer)?;
    let answer = Hello::decode(&answer)?;
    if answer.refusal == Some(Code::UnknownPeer) {
        let mut frame = NodeMessage::Table(table).frame();
        Checksums::default().add(&mut frame);
        socket.write_all(&frame)?;
        // The copy sends its own table too. Closing with unread bytes would reset the connection.
        io::copy(&mut socket.take(FRAME_BYTES_MAX as u64), &mut io::sink())?;
    }
    Ok(())
}

/// Connects to `address`, with TLS if this node uses it. Each read and write times out after [`REQUEST_TIMEOUT`].
fn connect(address: &str) -> Result<Socket, Box<dyn Error>> {
    let deadline = Deadline::after(REQUEST_TIMEOUT);
    let stream = resolve(address, deadline)?
        .iter()
        .find_map(|it| TcpStream::connect_timeout(it, REQUEST_TIMEOUT).ok())
        .ok_or("it does not answer")?;
    let socket = Socket::new(stream, address, deadline)?;
    socket.stream().set_read_timeout(Some(REQUEST_TIMEOUT))?;
    socket.stream().set_write_timeout(Some(REQUEST_TIMEOUT))?;
    Ok(socket)
}
