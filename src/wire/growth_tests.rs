//! What a version does not know of a later version's protocol has a clear outcome.

use crate::admin::{
    ChainRequest, ClusterMap, KeyspaceSlots, LeaderHint, LogEnd, Map, MapFields, MapGroup, MapNode,
    MapRequest, OperatorRequest, RecoverStep, ReplicaRecover, Request, SlotMap, SlotMapRequest,
    Slots, encode, read_answer, write_request,
};
use crate::client::{Answer, ClientRequest, ResponseHead, response, write_refusal};
use crate::frame::{HEADER_BYTES, Header, Sender, header};
use crate::peer::PeerFrame;
use crate::splitter::FrameFault;
use crate::{Code, Frame, FrameKind, Hello, HelloKind, Refusal, Splitter, WireError};
use core::assert_matches;
use margay_types::{ClusterId, GroupId, Incarnation, Index, NodeId, ReplicaNumber, Rules, Term};
use proptest::prelude::*;
use zerocopy::{FromBytes, IntoBytes};

const GROUP: GroupId = GroupId::new(7);

fn frame(kind: FrameKind, body: &[u8]) -> Frame<'_> {
    Frame {
        kind,
        flags: 0,
        request: 1,
        body,
    }
}

fn written(request: &impl Request) -> Vec<u8> {
    let mut out = Vec::new();
    write_request(&mut out, 1, request).unwrap();
    out
}

fn decoded(bytes: &[u8]) -> Result<OperatorRequest, WireError> {
    let mut splitter = Splitter::default();
    OperatorRequest::decode(&splitter.split(bytes).next().unwrap().unwrap())
}

fn encoded(value: &impl serde::Serialize) -> Vec<u8> {
    let mut out = Vec::new();
    encode(&mut out, value).unwrap();
    out
}

#[test]
fn each_kind_has_the_decoder_of_its_sender() {
    for kind in FrameKind::ALL.iter().copied() {
        let (frame, unknown) = (frame(kind, &[]), Some(kind.unexpected()));
        let known = [
            PeerFrame::decode(&frame).err() != unknown,
            ClientRequest::decode(&frame).err() != unknown,
            OperatorRequest::decode(&frame).err() != unknown,
        ];
        let wanted = match kind.sender() {
            Sender::Peer => [true, false, false],
            Sender::Client => [false, true, false],
            Sender::Operator | Sender::ClientOrOperator => [false, false, true],
            Sender::Server => [false; 3],
        };
        assert_eq!(known, wanted, "{kind:?}");
    }
}

#[test]
fn a_kind_of_a_later_version_ends_the_stream() {
    let kind = 0x04FE;
    let mut later = Header::read_from_bytes(&header(FrameKind::Status, 1, 0)).unwrap();
    later.kind.set(kind);
    later.crc.set(later.checksum());
    let bytes = [later.as_bytes(), &written(&MapRequest)].concat();
    let mut splitter = Splitter::default();
    let frames = splitter
        .split(&bytes)
        .map(|frame| frame.map_err(|error| error.fault));
    assert_eq!(
        frames.collect::<Vec<_>>(),
        [Err(FrameFault::UnknownKind { kind })]
    );
}

#[test]
fn only_the_requests_that_name_a_group_leave_group_0() {
    let chain = decoded(&written(&ChainRequest { group: GROUP })).unwrap();
    assert_eq!(chain.group(), GROUP);
    assert_eq!(
        decoded(&written(&MapRequest)).unwrap().group(),
        GroupId::SYSTEM
    );
    assert!(OperatorRequest::is_for_cluster(FrameKind::Status));
    assert!(!OperatorRequest::is_for_cluster(FrameKind::GroupSkip));
}

#[test]
fn the_steps_of_a_recovery_keep_their_bytes_and_no_other_is_read() {
    let last = LogEnd {
        term: Term::new(4),
        index: Index::new(5),
    };
    let replica = ReplicaNumber::new(3);
    let steps: [(_, &[u8]); 3] = [
        (RecoverStep::Look, &[7, 0]),
        (RecoverStep::StandAside { kept: replica }, &[7, 1, 3]),
        (
            RecoverStep::TakeOver {
                last,
                greatest: replica,
            },
            &[7, 2, 4, 5, 3],
        ),
    ];
    let read = |body: &[u8]| OperatorRequest::decode(&frame(FrameKind::ReplicaRecover, body));
    for (step, body) in steps {
        let asked = ReplicaRecover { group: GROUP, step };
        assert_eq!(encoded(&asked), body);
        assert_eq!(read(body), Ok(OperatorRequest::ReplicaRecover(asked)));
        let longer = read(&[body, &[0]].concat());
        assert_matches!(longer, Err(WireError::Trailing { bytes: 1, .. }));
    }
    assert_matches!(read(&[7, 3]), Err(WireError::BadBody { .. }));
}

/// A number outside of the ranges would make a released client close its connection.
#[test]
fn every_code_is_in_a_range() {
    for code in &Code::ALL[1..] {
        assert!(
            Refusal::fallback_for(code.number(), Term::ZERO).is_some(),
            "{code:?}"
        );
    }
}

#[test]
fn a_response_with_an_unknown_code_or_the_code_of_a_hello_is_read_as_the_nearest() {
    let mut out = Vec::new();
    write_refusal(&mut out, 1, ResponseHead::default(), &Refusal::WindowFull);
    let body = &mut out[HEADER_BYTES..];
    for number in [498, Code::TlsOff.number()] {
        body[..2].copy_from_slice(&number.to_le_bytes());
        assert_eq!(
            response(body).unwrap().answer,
            Answer::Refused(Refusal::VersionRefused)
        );
    }
}

#[test]
fn a_hello_keeps_each_code() {
    for code in &Code::ALL[1..] {
        let hello = Hello {
            refusal: Some(*code),
            ..Hello::of_client(HelloKind::Peer, ClusterId::ZERO)
        };
        assert_eq!(Hello::decode(&hello.encode()), Ok(hello));
    }
}

fn slot_map() -> SlotMap {
    let node = NodeId::new(2);
    let map = Map {
        cluster: ClusterId::new([1; 16]),
        version: Index::new(9),
        nodes: vec![MapNode {
            node,
            incarnation: Incarnation::new([8; 16]),
            address: "a:1".to_owned(),
            shards: 1,
            shard_ports: vec![5],
        }],
        keyspaces: Vec::new(),
        groups: vec![MapGroup {
            group: GROUP,
            incarnation: 6,
            members: vec![node],
            leader: Some(LeaderHint {
                node,
                term: Term::new(3),
            }),
        }],
    };
    let slots = vec![KeyspaceSlots {
        keyspace: "k".to_owned(),
        slots: Slots::all_in(GROUP),
    }];
    SlotMap { map, slots }
}

#[test]
fn the_map_is_asked_for_and_sent_in_the_released_bytes() {
    let released = slot_map();
    let plain = [
        &[1; 16][..],
        &[9, 1, 2],
        &[8; 16],
        b"\x03a:1",
        &[1, 1, 5, 0, 1, 7, 6, 1, 2, 1, 2, 3],
    ]
    .concat();
    let with_slots = [&plain[..], &[1, 1, b'k', 1, 0, 7]].concat();
    assert_eq!(
        read_answer::<MapRequest>(&plain).as_ref(),
        Ok(&released.map)
    );
    assert_eq!(
        read_answer::<SlotMapRequest>(&with_slots).as_ref(),
        Ok(&released)
    );

    let without = ClusterMap::from(released.map);
    let mut whole = without.clone();
    whole.slots = released.slots;
    let first = (1..=2, written(&MapRequest), plain, without);
    let second = (
        3..=5,
        written(&SlotMapRequest::All),
        with_slots,
        whole.clone(),
    );
    for (protocols, request, answer, read) in [first, second] {
        for fields in protocols.map(MapFields::of_protocol) {
            let (mut asked, mut told) = (Vec::new(), Vec::new());
            fields.write_request(&mut asked, 1);
            assert_eq!(asked, request);
            assert_eq!(decoded(&asked), Ok(OperatorRequest::Map(fields)));
            whole.encode(&mut told, fields).unwrap();
            assert_eq!(told, answer);
            assert_eq!(ClusterMap::decode(&told, fields).as_ref(), Ok(&read));
        }
    }
}

#[test]
fn a_field_of_a_later_version_is_neither_sent_nor_read() {
    for last in [100_u32, 255, 256, u32::MAX] {
        let asked = OperatorRequest::decode(&frame(FrameKind::Map, &encoded(&last)));
        assert_matches!(asked, Err(WireError::BadNumber { .. }), "{last}");
    }
    let fields = MapFields::of_protocol(Rules::SLOTS.number());
    let longer = [encoded(&slot_map()), vec![0]].concat();
    let read = ClusterMap::decode(&longer, fields);
    assert_matches!(read, Err(WireError::Trailing { bytes: 1, .. }));
    let shorter = ClusterMap::decode(&encoded(&slot_map().map), fields);
    assert_matches!(shorter, Err(WireError::BadBody { .. }));
}

proptest! {
    #[test]
    fn no_body_of_any_kind_makes_a_decoder_panic(
        body in proptest::collection::vec(prop_oneof![0..4_u8, any::<u8>()], 0..100),
    ) {
        for kind in FrameKind::ALL {
            let frame = frame(*kind, &body);
            let _ = PeerFrame::decode(&frame).map(|frame| frame.group());
            let _ = ClientRequest::decode(&frame).map(|request| request.group());
            let _ = OperatorRequest::decode(&frame).map(|request| request.group());
        }
        let _ = ClusterMap::decode(&body, MapFields::of_protocol(u16::MAX));
    }
}
