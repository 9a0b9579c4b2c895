//! Builds and validates hellos, and explains refusals.
//!
//! * A *shard* is one of a node's event loop threads. A *peer* is a shard of another node.
//! * An *incarnation* is the id of a node's data directory.
//! * The *hello* is the first message that each side of a connection sends. It names the sender's protocol versions and
//!   cluster. It can also name the shard and the incarnation of the sender, and those of the intended receiver.
//!
//! The functions are pure. They depend only on the hello, this shard's identity (`me`), and the list of peers that this
//! shard expects.

use crate::runtime::core_trait::{Identity, PeerHello};
use margay_engine::shard::{PeerAddress, PeerId};
use margay_types::{ClusterId, Rules, ShardId};
use margay_wire::hello::{PROTOCOL_MAX, PROTOCOL_MIN};
use margay_wire::{Code, FRAME_BYTES_MAX, Hello, HelloKind};

/// The kind of an accepted connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RemoteKind {
    /// The other side is a client or an operator.
    Client,
    /// The other side is a shard of another node.
    Peer(PeerId, PeerHello),
}

/// Returns a hello of the given kind with this shard's identity and protocol versions.
pub(crate) fn own_hello(me: &Identity, kind: HelloKind) -> Hello {
    Hello {
        protocol_min: oldest_protocol_for(me, kind),
        protocol_max: PROTOCOL_MAX,
        kind,
        sender: me.incarnation,
        boot_id: me.boot_id,
        from_shard: me.shard,
        shard_count: me.shard_count,
        ..Hello::of_client(kind, me.cluster)
    }
}

/// Returns the oldest protocol version that this node accepts for a connection of this kind. A client may use any
/// supported version. A peer must support at least the version at which the cluster currently runs, which is
/// `me.rules`.
fn oldest_protocol_for(me: &Identity, kind: HelloKind) -> u16 {
    match kind {
        HelloKind::Client | HelloKind::Admin => PROTOCOL_MIN,
        HelloKind::Peer => me.rules.number().max(PROTOCOL_MIN),
    }
}

/// Extracts two facts from a peer's hello: the id of the current run of its process, and the newest protocol version
/// that it supports.
fn peer_hello(hello: &Hello) -> PeerHello {
    PeerHello {
        boot_id: hello.boot_id,
        newest_rules: Rules::new(hello.protocol_max),
    }
}

/// Returns the hello that this shard sends when it dials the peer `expected`.
pub(crate) fn dialing_hello(me: &Identity, expected: &PeerAddress) -> Hello {
    Hello {
        receiver: expected.incarnation,
        to_shard: expected.peer.shard,
        ..own_hello(me, HelloKind::Peer)
    }
}

/// Returns whether a hello belongs to a *probe*, a short connection that checks which process answers at this address.
/// A probe's hello has the kind `Peer`, and one of two senders:
///
/// * The sender has this node's incarnation. So it is this node, or runs on a copy of its data directory.
/// * The sender is another node of the cluster, and addresses this node with `ShardId::ANY`. For example, a node probes
///   when two processes connect to it under this node's identity.
pub(crate) fn is_probe_hello(hello: &Hello, me: &Identity) -> bool {
    let is_from_other_node = (hello.cluster, hello.receiver, hello.to_shard)
        == (me.cluster, me.incarnation, ShardId::ANY);
    hello.kind == HelloKind::Peer && (hello.sender == me.incarnation || is_from_other_node)
}

/// Returns the shard that a hello asks for, if that is another shard of this node.
pub(crate) fn handover_target(hello: &Hello, me: &Identity) -> Option<ShardId> {
    let is_other_shard = hello.to_shard != me.shard && hello.to_shard.number() < me.shard_count;
    is_other_shard.then_some(hello.to_shard)
}

/// Validates the hello of an accepted connection. `expected` lists the peers that this shard expects. Returns who the
/// other side is, or the code with which to refuse it.
pub(crate) fn validate_inbound(
    hello: &Hello,
    me: &Identity,
    expected: &[PeerAddress],
) -> Result<RemoteKind, Code> {
    validate_common(hello, me)?;
    if hello.to_shard != ShardId::ANY && hello.to_shard != me.shard {
        return Err(Code::UnknownShard);
    }
    match hello.kind {
        HelloKind::Client | HelloKind::Admin => {
            if !hello.cluster.is_zero() && hello.cluster != me.cluster {
                return Err(Code::OtherCluster);
            }
            Ok(RemoteKind::Client)
        }
        HelloKind::Peer => {
            if hello.cluster.is_zero() || hello.cluster != me.cluster {
                return Err(Code::OtherCluster);
            }
            let known = expected.iter().find(|address| {
                address.incarnation == hello.sender && address.peer.shard == hello.from_shard
            });
            known.map_or(Err(Code::UnknownPeer), |address| {
                Ok(RemoteKind::Peer(address.peer, peer_hello(hello)))
            })
        }
    }
}

/// Validates the answering hello on a connection that this shard has dialed to the peer `expected`.
pub(crate) fn validate_answer(
    hello: &Hello,
    me: &Identity,
    expected: &PeerAddress,
) -> Result<PeerHello, Code> {
    if let Some(refusal) = hello.refusal {
        return Err(refusal);
    }
    validate_common(hello, me)?;
    if hello.cluster != me.cluster {
        return Err(Code::OtherCluster);
    }
    if hello.kind != HelloKind::Peer || hello.sender != expected.incarnation {
        return Err(Code::OtherNode);
    }
    if hello.from_shard != expected.peer.shard {
        return Err(Code::UnknownShard);
    }
    Ok(peer_hello(hello))
}

/// Describes a refusal for the log. Either side may have made the refusal. `hello` is the other side's hello, and "it"
/// in the text is the other side.
pub(crate) fn describe_refusal(code: Code, hello: &Hello, me: &Identity) -> String {
    let text = code.text();
    if code == Code::VersionRefused {
        let (oldest, newest) = (hello.protocol_min, hello.protocol_max);
        let own = oldest_protocol_for(me, hello.kind);
        format!("{text}: it speaks {oldest} to {newest}, this node {own} to {PROTOCOL_MAX}")
    } else if code == Code::OtherCluster {
        let (other, own) = (cluster(hello.cluster), cluster(me.cluster));
        format!("{text}: it belongs to {other}, this node to {own}")
    } else if code == Code::UnknownPeer || code == Code::OtherNode {
        format!("{text}: {}", describe_incarnation_mismatch(code, hello, me))
    } else {
        text.to_owned()
    }
}

/// Describes an `UnknownPeer` or `OtherNode` refusal, which means that one side has an incarnation that the other side
/// does not expect.
///
/// The first value in the `match` says whether the code is `UnknownPeer`. The second says whether the other side made
/// the refusal.
fn describe_incarnation_mismatch(code: Code, hello: &Hello, me: &Identity) -> String {
    const REMEDY: &str =
        "if `node replace` has replaced this data directory, it cannot return: stop this process";
    let (own, other, expected) = (me.incarnation, hello.sender, hello.receiver);
    match (code == Code::UnknownPeer, hello.refusal.is_some()) {
        (true, true) => format!("it does not know this node, incarnation {own}; {REMEDY}"),
        (true, false) => {
            format!("the cluster does not know node incarnation {other}, or has replaced it")
        }
        (false, false) if !expected.is_zero() && expected != own && me.cluster.is_zero() => {
            format!("it expects node incarnation {expected} here, but this is {own}, a blank node")
        }
        (false, false) if !expected.is_zero() && expected != own => {
            format!("it expects node incarnation {expected} here, but this is {own}; {REMEDY}")
        }
        (false, _) => format!("node incarnation {other} runs there, but another one is expected"),
    }
}

/// Formats a cluster id for a log line.
fn cluster(id: ClusterId) -> String {
    if id.is_zero() {
        "none".to_owned()
    } else {
        id.to_string()
    }
}

/// Returns the refusal for a hello whose format version this node cannot decode.
pub(crate) fn version_refusal(me: &Identity) -> Hello {
    Hello {
        refusal: Some(Code::VersionRefused),
        ..own_hello(me, HelloKind::Client)
    }
}

/// Makes the checks that apply to both accepted and dialed connections: the protocol versions, the receiver's
/// incarnation, and the maximum frame size.
fn validate_common(hello: &Hello, me: &Identity) -> Result<(), Code> {
    let is_too_old = hello.protocol_max < oldest_protocol_for(me, hello.kind);
    if hello.common_version().is_none() || is_too_old {
        return Err(Code::VersionRefused);
    }
    if !hello.receiver.is_zero() && hello.receiver != me.incarnation {
        return Err(Code::OtherNode);
    }
    let frame_bytes_max = usize::try_from(hello.frame_bytes_max).unwrap_or(usize::MAX);
    if frame_bytes_max < FRAME_BYTES_MAX {
        return Err(Code::FrameTooSmall);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::{BootId, Incarnation, NodeId};

    fn identity(node: u8) -> Identity {
        Identity {
            cluster: ClusterId::new([7; 16]),
            node: NodeId::new(u16::from(node)),
            incarnation: Incarnation::new([node; 16]),
            boot_id: BootId::new(u64::from(node) + 100),
            shard: ShardId::new(0),
            shard_count: 1,
            rules: Rules::FLOOR,
        }
    }

    /// Returns the `PeerHello` that is expected from a test node whose boot id is `boot_id`.
    fn said(boot_id: u64) -> PeerHello {
        PeerHello {
            boot_id: BootId::new(boot_id),
            newest_rules: Rules::NEWEST,
        }
    }

    fn address(node: u8) -> PeerAddress {
        PeerAddress {
            peer: PeerId {
                node: NodeId::new(u16::from(node)),
                shard: ShardId::new(0),
            },
            incarnation: Incarnation::new([node; 16]),
            address: "127.0.0.1:1".to_owned(),
        }
    }

    fn validated(hello: Hello) -> Result<RemoteKind, Code> {
        validate_inbound(&hello, &identity(2), &[address(1)])
    }

    #[test]
    fn the_hello_of_a_known_peer_and_the_answer_are_both_accepted() {
        let hello = dialing_hello(&identity(1), &address(2));
        let inbound = validated(hello);
        assert_eq!(inbound, Ok(RemoteKind::Peer(address(1).peer, said(101))));
        let answer = hello.answer(own_hello(&identity(2), HelloKind::Peer), None);
        assert_eq!(
            validate_answer(&answer, &identity(1), &address(2)),
            Ok(said(102))
        );
    }

    #[test]
    fn a_peer_that_does_not_match_is_refused_with_the_reason() {
        let good = dialing_hello(&identity(1), &address(2));
        let cases = [
            (
                Hello {
                    cluster: ClusterId::new([8; 16]),
                    ..good
                },
                Code::OtherCluster,
            ),
            (
                Hello {
                    cluster: ClusterId::ZERO,
                    ..good
                },
                Code::OtherCluster,
            ),
            (
                Hello {
                    receiver: Incarnation::new([9; 16]),
                    ..good
                },
                Code::OtherNode,
            ),
            (
                Hello {
                    sender: Incarnation::new([9; 16]),
                    ..good
                },
                Code::UnknownPeer,
            ),
            (
                Hello {
                    to_shard: ShardId::new(1),
                    ..good
                },
                Code::UnknownShard,
            ),
            (
                Hello {
                    protocol_min: 900,
                    protocol_max: 900,
                    ..good
                },
                Code::VersionRefused,
            ),
            (
                Hello {
                    frame_bytes_max: 1,
                    ..good
                },
                Code::FrameTooSmall,
            ),
        ];
        for (hello, refusal) in cases {
            assert_eq!(validated(hello), Err(refusal));
        }
    }

    /// A node was down while the cluster's version was raised, and comes back with an older binary.
    #[test]
    fn a_node_older_than_the_cluster_version_is_refused() {
        let me = Identity {
            rules: Rules::NEWEST,
            ..identity(2)
        };
        let older = |hello| Hello {
            protocol_max: PROTOCOL_MIN,
            protocol_min: 1,
            ..hello
        };
        let dialing = older(dialing_hello(&identity(1), &address(2)));
        let judged = validate_inbound(&dialing, &me, &[address(1)]);
        assert_eq!(judged, Err(Code::VersionRefused));
        let hello = dialing_hello(&me, &address(1));
        assert_eq!(hello.protocol_min, Rules::NEWEST.number());
        let answer = older(hello.answer(own_hello(&identity(1), HelloKind::Peer), None));
        let judged = validate_answer(&answer, &me, &address(1));
        assert_eq!(judged, Err(Code::VersionRefused));
        let client = older(Hello::of_client(HelloKind::Client, ClusterId::ZERO));
        assert_eq!(validate_inbound(&client, &me, &[]), Ok(RemoteKind::Client));
        let protocol_max = PROTOCOL_MIN - 1;
        let judged = validate_inbound(
            &Hello {
                protocol_max,
                ..client
            },
            &me,
            &[],
        );
        assert_eq!(judged, Err(Code::VersionRefused));
    }

    #[test]
    fn a_client_may_omit_the_cluster_id_but_not_name_another_cluster() {
        let hello = Hello::of_client(HelloKind::Client, ClusterId::ZERO);
        assert_eq!(validated(hello), Ok(RemoteKind::Client));
        let hello = Hello::of_client(HelloKind::Admin, ClusterId::new([8; 16]));
        assert_eq!(validated(hello), Err(Code::OtherCluster));
    }

    #[test]
    fn a_refusal_names_both_sides() {
        let me = identity(2);
        let hello = Hello {
            protocol_min: 8,
            protocol_max: 9,
            cluster: ClusterId::ZERO,
            ..dialing_hello(&identity(1), &address(3))
        };
        let said = |code| describe_refusal(code, &hello, &me);
        let newest = Rules::NEWEST.number();
        let speaks = format!("it speaks 8 to 9, this node {PROTOCOL_MIN} to {newest}");
        assert!(said(Code::VersionRefused).ends_with(&speaks));
        let other = said(Code::OtherCluster);
        assert!(other.ends_with(&format!("it belongs to none, this node to {}", me.cluster)));
        assert!(said(Code::UnknownPeer).contains(&hello.sender.to_string()));
        assert_eq!(said(Code::UnknownShard), "unknown shard");
    }

    #[test]
    fn a_node_with_a_replaced_directory_is_told_to_stop() {
        let me = identity(2);
        let hello_for_replacement = dialing_hello(&identity(1), &address(3));
        let refused = Hello {
            refusal: Some(Code::UnknownPeer),
            ..own_hello(&identity(3), HelloKind::Peer)
        };
        for (code, hello) in [
            (Code::OtherNode, hello_for_replacement),
            (Code::UnknownPeer, refused),
        ] {
            let description = describe_refusal(code, &hello, &me);
            assert!(
                description.contains(&me.incarnation.to_string()),
                "{description}"
            );
            assert!(description.ends_with("stop this process"), "{description}");
        }
    }

    #[test]
    fn an_answer_from_another_incarnation_or_with_a_refusal_fails() {
        let hello = dialing_hello(&identity(1), &address(2));
        let answer = hello.answer(own_hello(&identity(3), HelloKind::Peer), None);
        assert_eq!(
            validate_answer(&answer, &identity(1), &address(2)),
            Err(Code::OtherNode)
        );
        let refused = hello.answer(
            own_hello(&identity(2), HelloKind::Peer),
            Some(Code::UnknownPeer),
        );
        assert_eq!(
            validate_answer(&refused, &identity(1), &address(2)),
            Err(Code::UnknownPeer)
        );
    }
}
