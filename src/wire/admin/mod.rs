//! The requests of operators, and the map for clients. They are rare, so serde may encode them.
//!
//! Each request has its own kind of frame. The answer is a `Response` frame whose output is the encoded type:
//!
//! | request | frame | answer |
//! | --- | --- | --- |
//! | [`NodeInfoRequest`] | `NodeInfo` | [`NodeInfo`] |
//! | [`Bootstrap`] | `Bootstrap` | [`BootstrapAnswer`] |
//! | [`Claim`] | `Bootstrap` | [`Claimed`] |
//! | [`KeyspaceCreate`] | `KeyspaceCreate` | [`KeyspaceCreated`] |
//! | [`KeyspaceCreateSpread`] | `KeyspaceCreate` | [`SpreadCreated`] |
//! | [`KeyspaceDelete`] | `KeyspaceDelete` | [`KeyspaceDeleted`] |
//! | [`KeyspaceListRequest`] | `KeyspaceList` | [`KeyspaceList`] |
//! | [`KeyspaceDetailsRequest`] | `KeyspaceList` | [`KeyspaceDetails`], if there is one |
//! | [`StatusRequest`] | `Status` | [`Status`] |
//! | [`ChainRequest`] | `Chain` | [`Chain`] |
//! | [`MapRequest`] | `Map` | [`Map`] |
//! | [`SlotMapRequest`] | `Map` | [`SlotMap`] |
//! | [`UpgradeRequest`] | `Upgrade` | [`Upgrade`] |
//! | [`ReplicaReplace`] | `GroupMembers` | [`Replacement`] |
//! | [`NodeReplace`] | `NodeReplace` | [`NodeReplaced`] |
//! | [`ReplicaRecover`] | `ReplicaRecover` | [`ReplicaRecovered`] |
//! | [`GroupSkip`] | `GroupSkip` | [`SkipState`] |
//!
//! The `system` module lists the operations of group 0's machine, which share some of these types.
//!
//! The encoding is postcard, whose structs have no field names. So a field can only be added together with a new
//! protocol version.

mod census;
mod chain;
mod claim;
mod keyspace;
mod map;
mod members;
mod node;
mod places;
mod recovery;
mod skip;
mod slots;
mod status;
pub mod system;
mod upgrade;

pub use census::{Census, CensusRequest, Origin, Standing};
pub use chain::{CHAIN_SAMPLE_STEP, CHAIN_SAMPLES_MAX, Chain, ChainLink, ChainRequest};
pub use claim::{Claim, Claimed};
pub use keyspace::{
    Keyspace, KeyspaceCreate, KeyspaceCreated, KeyspaceDelete, KeyspaceDeleted, KeyspaceDetails,
    KeyspaceDetailsRequest, KeyspaceList, KeyspaceListRequest, KeyspaceRefusal,
};
pub use map::{LeaderHint, Map, MapGroup, MapNode, MapRequest};
pub use members::{Intent, ReplaceRefusal, ReplaceStep, Replacement, ReplicaReplace};
pub use node::{Bootstrap, BootstrapAnswer, Formation, NodeInfo, NodeInfoRequest};
pub use places::{NodeReplace, NodeReplaced, Welcome};
pub use recovery::{LogEnd, RecoverStep, Remains, RemainsState, ReplicaRecover, ReplicaRecovered};
pub use skip::{GroupSkip, SkipState};
pub use slots::{
    KeyspaceCreateSpread, KeyspaceSlots, SLOT_COUNT, Slot, SlotMap, SlotMapRequest, Slots, Spread,
    SpreadCreated,
};
pub use status::{
    Durability, GroupStatus, HealthReason, IoSettings, MemberStatus, MemberType, ReplicaRole,
    ShardStatus, SpaceMark, Status, StatusRequest,
};
pub use upgrade::{MachineOffer, Raise, Upgrade, UpgradeRequest};

use crate::client::{ResponseHead, ResponseWriter};
use crate::error::WireError;
use crate::frame::{FRAME_BYTES_MAX, FrameKind, FrameWriter, HEADER_BYTES};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A request of this module, with the kind of its frame and the type of its answer.
pub trait Request: Serialize + DeserializeOwned {
    /// The kind of frame that carries the request.
    const KIND: FrameKind;
    /// The type of the answer.
    type Answer: Serialize + DeserializeOwned;
}

macro_rules! requests {
    ($($request:ty = $kind:ident -> $answer:ty;)*) => {
        $(impl Request for $request {
            const KIND: FrameKind = FrameKind::$kind;
            type Answer = $answer;
        })*
    };
}

requests! {
    NodeInfoRequest = NodeInfo -> NodeInfo;
    Bootstrap = Bootstrap -> BootstrapAnswer;
    Claim = Bootstrap -> Claimed;
    KeyspaceCreate = KeyspaceCreate -> KeyspaceCreated;
    KeyspaceCreateSpread = KeyspaceCreate -> SpreadCreated;
    KeyspaceDelete = KeyspaceDelete -> KeyspaceDeleted;
    KeyspaceListRequest = KeyspaceList -> KeyspaceList;
    KeyspaceDetailsRequest = KeyspaceList -> Option<KeyspaceDetails>;
    StatusRequest = Status -> Status;
    ChainRequest = Chain -> Chain;
    MapRequest = Map -> Map;
    SlotMapRequest = Map -> SlotMap;
    UpgradeRequest = Upgrade -> Upgrade;
    ReplicaReplace = GroupMembers -> Replacement;
    NodeReplace = NodeReplace -> NodeReplaced;
    ReplicaRecover = ReplicaRecover -> ReplicaRecovered;
    GroupSkip = GroupSkip -> SkipState;
}

/// Appends the frame of a request.
///
/// # Errors
/// `TooLong` when it does not fit in a frame. Nothing is appended then.
pub fn write_request<R: Request>(
    out: &mut Vec<u8>,
    number: u64,
    request: &R,
) -> Result<(), WireError> {
    let mut frame = FrameWriter::begin(out, R::KIND, number);
    match encode(frame.body(), request).and_then(|()| bounded(frame.body_bytes())) {
        Ok(()) => frame.finish(),
        Err(error) => {
            frame.abandon();
            return Err(error);
        }
    }
    Ok(())
}

/// Reads the body of a request's frame.
///
/// # Errors
/// When the bytes do not decode, or other bytes follow.
pub fn read_request<R: Request>(body: &[u8]) -> Result<R, WireError> {
    decode("operator request", body)
}

/// Appends the frame of an answer.
///
/// # Errors
/// `TooLong` when it does not fit in a frame. Nothing is appended then.
pub fn write_answer<R: Request>(
    out: &mut Vec<u8>,
    number: u64,
    head: ResponseHead,
    answer: &R::Answer,
) -> Result<(), WireError> {
    let mut response = ResponseWriter::begin(out, number, head);
    match encode(response.output(), answer).and_then(|()| bounded(response.output_bytes())) {
        Ok(()) => response.finish(),
        Err(error) => {
            response.abandon();
            return Err(error);
        }
    }
    Ok(())
}

/// Reads the output of an answer.
///
/// # Errors
/// When the bytes do not decode, or other bytes follow.
pub fn read_answer<R: Request>(output: &[u8]) -> Result<R::Answer, WireError> {
    decode("operator answer", output)
}

/// Appends the encoding of a value of this module. The operations of group 0's machine use it.
///
/// # Errors
/// `BadBody` when serde refuses the value, which does not happen for these types.
pub fn encode<T: Serialize>(out: &mut Vec<u8>, value: &T) -> Result<(), WireError> {
    postcard::to_extend(value, Appender(out))
        .map(|_| ())
        .map_err(|_| WireError::BadBody {
            what: "value to encode",
        })
}

/// Decodes a value of this module. No other bytes may follow.
///
/// # Errors
/// `BadBody` when the bytes do not decode, `Trailing` when other bytes follow.
pub fn decode<T: DeserializeOwned>(what: &'static str, bytes: &[u8]) -> Result<T, WireError> {
    match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => Ok(value),
        Ok((_, behind)) => Err(WireError::Trailing {
            what,
            bytes: behind.len(),
        }),
        Err(_) => Err(WireError::BadBody { what }),
    }
}

/// Checks that a body of this module fits in a frame. The limit leaves room for the head of a response.
fn bounded(have: usize) -> Result<(), WireError> {
    let max = FRAME_BYTES_MAX - 2 * HEADER_BYTES;
    if have <= max {
        Ok(())
    } else {
        Err(WireError::TooLong {
            what: "body",
            have,
            max,
        })
    }
}

/// Lets postcard append to a borrowed buffer.
struct Appender<'a>(&'a mut Vec<u8>);

impl Extend<u8> for Appender<'_> {
    fn extend<I: IntoIterator<Item = u8>>(&mut self, bytes: I) {
        self.0.extend(bytes);
    }
}

#[cfg(test)]
#[path = "admin_tests.rs"]
mod tests;
