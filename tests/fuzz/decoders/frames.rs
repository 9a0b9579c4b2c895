//! The start of a connection, its frames, and their bodies.

use super::{COPIED, Decoder, IN_PLACE, POSTCARD, TRUSTED, Verdict};
use margay_raft::{Configuration, Lineage};
use margay_types::{ClusterId, GroupId, Index, Stamp};
use margay_wire::admin::audit::AuditAppend;
use margay_wire::client::{self, Answer, ClientRequest, Identity, Position, Token};
use margay_wire::frame::{HEADER_BYTES, Sender, header};
use margay_wire::hello::HELLO_BYTES;
use margay_wire::peer::{self, NodeMessage, PeerFrame};
use margay_wire::{Frame, FrameKind, Hello, HelloKind, Splitter, WireError};
use std::hint::black_box;

/// A decoder for each kind that one of these senders has.
pub(super) fn of_kinds(
    senders: &[Sender],
    bound: super::Bound,
    read: fn(&Frame<'_>) -> Verdict,
) -> Vec<Decoder> {
    let decoder = |&kind: &FrameKind| {
        Decoder::new(format!("{kind:?}"), bound, move |body| {
            let (flags, request) = (0, 1);
            read(&Frame {
                kind,
                flags,
                request,
                body,
            })
        })
    };
    let kinds = FrameKind::ALL.iter();
    let kinds = kinds.filter(|kind| senders.contains(&kind.sender()));
    kinds.map(decoder).collect()
}

/// Hellos and the splitter.
pub(crate) fn connections() -> Vec<Decoder> {
    let greeting = Hello::of_client(HelloKind::Client, ClusterId::new([7; 16]));
    let frame = [&header(FrameKind::Command, 1, 3)[..], &[1, 2, 3]].concat();
    let splitter = |name, bound, is_trusted| {
        Decoder::new(name, bound, move |stream| split(stream, is_trusted))
            .with_seal(|stream| seal_frames(stream))
            .with_sample(frame.repeat(3))
    };
    vec![
        Decoder::new("hello", IN_PLACE, hello)
            .with_seal(seal_hello)
            .with_sample(greeting.encode()),
        splitter("splitter", COPIED, false),
        splitter("splitter of a peer", TRUSTED, true),
    ]
}

fn hello(bytes: &[u8]) -> Verdict {
    let Ok(bytes) = bytes.try_into() else {
        return Verdict::Refused;
    };
    Hello::decode(bytes).map(|it| it.common_version()).into()
}

fn seal_hello(bytes: &mut Vec<u8>) {
    bytes.resize(HELLO_BYTES - size_of::<u32>(), 0);
    bytes.extend(crc32c::crc32c(bytes).to_le_bytes());
}

/// The last byte decides in which pieces the stream arrives.
fn split(stream: &[u8], is_trusted: bool) -> Verdict {
    let mut splitter = Splitter::default();
    if is_trusted {
        splitter.trust();
    }
    let mut taken_bytes = 0;
    for piece in stream.chunks(1 + usize::from(stream.last().copied().unwrap_or(0))) {
        for frame in splitter.split(piece) {
            let Ok(frame) = frame else {
                return Verdict::Refused;
            };
            taken_bytes += HEADER_BYTES + frame.body.len();
            assert!(stream[..taken_bytes].ends_with(frame.body));
        }
    }
    assert_eq!(taken_bytes + splitter.partial_bytes(), stream.len());
    (taken_bytes > 0).into()
}

fn seal_frames(mut stream: &mut [u8]) {
    while let Some(header) = stream.first_chunk_mut::<HEADER_BYTES>() {
        let checksum = crc32c::crc32c(&header[..16]);
        header[16..20].copy_from_slice(&checksum.to_le_bytes());
        let length = u32::from_le_bytes([header[0], header[1], header[2], header[3]]) as usize;
        let behind = stream.get_mut(length.max(HEADER_BYTES)..);
        stream = behind.unwrap_or_default();
    }
}

/// What clients send, and what they get.
pub(crate) fn clients() -> Vec<Decoder> {
    let position = Position::new(GroupId::new(1), Stamp::new(2), 3, Index::new(4));
    let text = Token::new(ClusterId::new([7; 16]), vec![position; 2]).to_string();
    let mut decoders = of_kinds(&[Sender::Client], IN_PLACE, request);
    decoders.extend([
        Decoder::new("response", IN_PLACE, response),
        Decoder::new("event", IN_PLACE, |it| client::event(it).into()),
        Decoder::new("attached", IN_PLACE, |it| client::attached(it).into()),
        Decoder::new("detached", IN_PLACE, |it| walk(client::detached(it))),
        Decoder::new("identity", IN_PLACE, |it| Identity::decode(it).into()),
        Decoder::new("token", COPIED, token)
            .with_seal(seal_token)
            .with_sample(text),
    ]);
    decoders
}

fn request(frame: &Frame<'_>) -> Verdict {
    let decoded = ClientRequest::decode(frame);
    if let Ok(ClientRequest::KeepAlive(items)) = decoded {
        return walk(client::keep_alive(items));
    }
    decoded.map(|it| (it.group(), it.attachment())).into()
}

fn response(body: &[u8]) -> Verdict {
    black_box(client::is_unreceived(body));
    let hint = |response: client::Response<'_>| match response.answer {
        Answer::Done(_) => None,
        Answer::Refused(refusal) => refusal.leader_hint(),
    };
    client::response(body).map(hint).into()
}

fn token(bytes: &[u8]) -> Verdict {
    let is_token = |text: &str| text.parse::<Token>().is_ok();
    str::from_utf8(bytes).is_ok_and(is_token).into()
}

fn seal_token(text: &mut Vec<u8>) {
    text.truncate(text.iter().rposition(|it| *it == b'-').unwrap_or(0));
    text.extend(format!("-{:08x}", crc32c::crc32c(text)).bytes());
}

/// Takes all items, also those behind a malformed one.
fn walk<T>(items: impl Iterator<Item = Result<T, WireError>>) -> Verdict {
    (items.filter(|item| black_box(item).is_err()).count() == 0).into()
}

fn count<T>(items: impl Iterator<Item = T>) -> usize {
    items.map(black_box).count()
}

/// What nodes send to each other.
pub(crate) fn peers() -> Vec<Decoder> {
    let mut decoders = of_kinds(&[Sender::Peer], POSTCARD, peer_frame);
    decoders.extend([
        Decoder::new("lineage", COPIED, |it| Lineage::decode(it).is_some().into()),
        Decoder::new("configuration", COPIED, |it| {
            Configuration::decode(it).is_ok().into()
        })
        .with_sample([1, 1, 0, 0, 1, 0, 1, 0]),
    ]);
    decoders
}

fn peer_frame(frame: &Frame<'_>) -> Verdict {
    let decoded = match PeerFrame::decode(frame) {
        Ok(decoded) => decoded,
        Err(error) => return Err::<(), _>(error).into(),
    };
    match decoded {
        PeerFrame::Append(..) | PeerFrame::Stream(_) => Verdict::Accepted,
        PeerFrame::Messages(messages) => walk(messages),
        PeerFrame::Chains(body) => peer::chains(body).map(count).into(),
        PeerFrame::FreeSpace(body) => peer::room(body).into(),
        PeerFrame::Quiescence(body) => peer::quiescence_messages(body).map(count).into(),
        PeerFrame::Stamps(body) => peer::stamps(body).map(count).into(),
        PeerFrame::History(body) => peer::history(body).into(),
        PeerFrame::Invitation(body) => peer::invitation(body).into(),
        PeerFrame::RepairRequests(body) => peer::repair_requests(body).map(count).into(),
        PeerFrame::Places(body) => peer::places(body).into(),
        PeerFrame::Nodes(body) => NodeMessage::decode(body).into(),
        PeerFrame::Steps(body) => peer::step_message(body).into(),
        PeerFrame::Removals(body) => peer::removal_message(body).into(),
        PeerFrame::Lineage(body) => peer::lineage(body).into(),
        PeerFrame::Missing(body) => peer::missing(body).into(),
        PeerFrame::Kept(body) => peer::kept(body).into(),
        PeerFrame::Audit(body) => margay_wire::admin::decode::<AuditAppend>("audit", body).into(),
        _ => panic!("{:?} needs an arm here, with its reader", frame.kind),
    }
}
