//! What is added to the protocol leaves the released part alone, and what a version does not know has a clear outcome.
//! The rows called `Example` stand for what later versions add.

use crate::admin::{
    ChainRequest, ClusterMap, Example, KeyspaceSlots, LeaderHint, LogEnd, Map, MapFields, MapGroup,
    MapNode, MapRequest, OperatorRequest, RecoverStep, ReplicaRecover, Request, SlotMap,
    SlotMapRequest, Slots, encode, read_answer, write_request,
};
use crate::client::{Answer, ClientRequest, ResponseHead, exact_code, response, write_code};
use crate::frame::{HEADER_BYTES, Header, Sender, header};
use crate::peer::PeerFrame;
use crate::splitter::FrameFault;
use crate::{
    AnyCode, AnyFrame, AnyKind, Code, FrameKind, Hello, HelloKind, Refusal, Splitter, WireError,
};
use margay_types::{ClusterId, GroupId, Incarnation, Index, NodeId, ReplicaNumber, Rules, Term};
use proptest::prelude::*;
use zerocopy::{FromBytes, IntoBytes};

const GROUP: GroupId = GroupId::new(7);

fn frame(kind: AnyKind, body: &[u8]) -> AnyFrame<'_> {
    AnyFrame {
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
    OperatorRequest::decode(&splitter.split_any(bytes).next().unwrap().unwrap())
}

fn encoded(value: &impl serde::Serialize) -> Vec<u8> {
    let mut out = Vec::new();
    encode(&mut out, value).unwrap();
    out
}

#[test]
fn the_closed_kinds_and_codes_are_the_released_ones() {
    let kinds = [
        0x0101..=0x0106,
        0x0108..=0x0108,
        0x010A..=0x010A,
        0x0107..=0x0107,
        0x010B..=0x010C,
        0x0201..=0x0209,
        0x0301..=0x0302,
        0x0401..=0x040C,
    ];
    let numbers = FrameKind::ALL.iter().map(|kind| kind.number());
    assert!(numbers.eq(kinds.into_iter().flatten()), "add to `AnyKind`");
    let codes = [0..=15, 100..=103, 200..=202, 300..=301, 400..=406];
    let numbers = Code::ALL.iter().map(|code| code.number());
    assert!(numbers.eq(codes.into_iter().flatten()), "add to `AnyCode`");
}

#[test]
fn a_released_number_means_the_same_in_the_types_that_grow() {
    for number in 0..=u16::MAX {
        let (kind, code) = (AnyKind::from_number(number), AnyCode::from_number(number));
        assert!(kind.is_none_or(|kind| kind.number() == number));
        assert!(code.is_none_or(|code| code.number() == number));
        assert!(FrameKind::from_number(number).is_none_or(|closed| kind == Some(closed.any())));
        assert!(
            Code::from_number(number)
                .ok()
                .is_none_or(|closed| code == Some(closed.any()))
        );
    }
}

#[test]
fn each_kind_has_the_decoder_of_its_sender() {
    for kind in AnyKind::ALL.iter().copied() {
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
fn an_added_request_reaches_its_group_and_is_unknown_to_a_released_reader() {
    let asked = Example {
        group: GROUP,
        ballot: 9,
    };
    let bytes = written(&asked);
    let request = decoded(&bytes).unwrap();
    assert_eq!(request.group(), GROUP);
    assert_eq!(request, OperatorRequest::Example(asked));

    let error = Splitter::default().split(&bytes).find_map(Result::err);
    let kind = AnyKind::Example.number();
    assert_eq!(error.unwrap().fault, FrameFault::UnknownKind { kind });
}

#[test]
fn a_kind_of_a_later_version_ends_the_stream() {
    let kind = 0x04FE;
    let mut later = Header::read_from_bytes(&header(AnyKind::Status, 1, 0)).unwrap();
    later.kind.set(kind);
    later.crc.set(later.checksum());
    let bytes = [later.as_bytes(), &written(&MapRequest)].concat();
    let mut splitter = Splitter::default();
    let frames = splitter
        .split_any(&bytes)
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
    let of_operators = FrameKind::ALL
        .iter()
        .map(|kind| kind.any())
        .filter(|kind| matches!(kind.sender(), Sender::Operator | Sender::ClientOrOperator));
    let of_groups: Vec<_> = of_operators
        .filter(|kind| !OperatorRequest::is_for_cluster(*kind))
        .collect();
    assert_eq!(
        of_groups,
        [
            AnyKind::Chain,
            AnyKind::GroupMembers,
            AnyKind::ReplicaRecover,
            AnyKind::GroupSkip
        ]
    );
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
    let read = |body: &[u8]| OperatorRequest::decode(&frame(AnyKind::ReplicaRecover, body));
    for (step, body) in steps {
        let asked = ReplicaRecover { group: GROUP, step };
        assert_eq!(encoded(&asked), body);
        assert_eq!(read(body), Ok(OperatorRequest::ReplicaRecover(asked)));
        let longer = read(&[body, &[0]].concat());
        assert!(matches!(longer, Err(WireError::Trailing { bytes: 1, .. })));
    }
    assert!(matches!(read(&[7, 3]), Err(WireError::BadBody { .. })));
}

/// A number outside of the ranges would make a released client close its connection.
#[test]
fn every_code_has_a_nearest_released_one() {
    for code in AnyCode::ALL {
        assert!(Refusal::nearest_code(code.number()).is_ok(), "{code:?}");
    }
}

#[test]
fn an_added_code_is_read_exactly_or_as_the_nearest() {
    let mut out = Vec::new();
    write_code(
        &mut out,
        1,
        ResponseHead::default(),
        AnyCode::Example,
        b"why",
    );
    let body = &mut out[HEADER_BYTES..];
    let nearest = Answer::Refused(Refusal::VersionRefused);
    assert_eq!(exact_code(body), Some((AnyCode::Example, &b"why"[..])));
    assert_eq!(response(body).unwrap().answer, nearest);
    body[..2].copy_from_slice(&498_u16.to_le_bytes());
    assert_eq!(exact_code(body), None);
    assert_eq!(response(body).unwrap().answer, nearest);

    let hello = Hello::of_client(HelloKind::Peer, ClusterId::ZERO);
    assert_eq!(Hello::exact_refusal(&hello.encode()), None);
    let refused = hello.encode_with(Some(AnyCode::Example));
    assert_eq!(Hello::exact_refusal(&refused), Some(AnyCode::Example));
    assert_eq!(
        Hello::decode(&refused).unwrap().refusal,
        Some(Code::VersionRefused)
    );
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
        let asked = OperatorRequest::decode(&frame(AnyKind::Map, &encoded(&last)));
        assert!(matches!(asked, Err(WireError::BadNumber { .. })), "{last}");
    }
    let fields = MapFields::of_protocol(Rules::SLOTS.number());
    let longer = [encoded(&slot_map()), vec![0]].concat();
    let read = ClusterMap::decode(&longer, fields);
    assert!(matches!(read, Err(WireError::Trailing { bytes: 1, .. })));
    let shorter = ClusterMap::decode(&encoded(&slot_map().map), fields);
    assert!(matches!(shorter, Err(WireError::BadBody { .. })));
}

proptest! {
    #[test]
    fn no_body_of_any_kind_makes_a_decoder_panic(
        body in proptest::collection::vec(prop_oneof![0..4_u8, any::<u8>()], 0..100),
    ) {
        for kind in AnyKind::ALL {
            let frame = frame(*kind, &body);
            let _ = PeerFrame::decode(&frame).map(|frame| frame.group());
            let _ = ClientRequest::decode(&frame).map(|request| request.group());
            let _ = OperatorRequest::decode(&frame).map(|request| request.group());
        }
        let _ = exact_code(&body);
        let _ = ClusterMap::decode(&body, MapFields::of_protocol(u16::MAX));
    }
}
