//! Defines the requests that operators send to nodes, and the cluster map that clients use to find nodes and groups.
//!
//! [`OperatorRequest`] lists the requests. Each is answered by a `Response` frame. That frame has a fixed *head*,
//! followed by the *output*, which is the encoded [`Request::Answer`].
//!
//! The `system` module lists the commands and queries of group 0, the Raft group that stores the cluster's metadata.
//! They share some types with the requests.
//!
//! These messages are rare, so they are encoded with serde and postcard instead of by hand. Postcard stores no field
//! names, and the decoder rejects trailing bytes, so an older version could not read a struct with an additional field.
//! Therefore, never add a field to a request or an answer: define a new request instead. The exception is
//! [`ClusterMap`], whose requester says how many fields it can read.

pub mod access;
mod address;
pub mod audit;
mod background;
pub mod backup;
pub mod backup_times;
mod ballots;
mod census;
mod chain;
mod changes;
mod claim;
mod cluster_map;
pub mod diagnosis;
mod encoding;
mod io;
mod kept;
mod kept_nodes;
mod keyspace;
mod load;
mod losses;
mod map;
mod members;
mod moves;
mod node;
mod node_replacement;
mod node_requests;
mod node_table;
mod options;
pub mod placement;
mod quorums;
mod recovery;
mod requests;
pub mod security;
mod services;
mod sessions;
mod settings;
mod skip;
mod slots;
mod status;
pub mod system;
mod transfer;
mod tuning;
mod types;
mod upgrade;
mod usage;

pub use address::is_elsewhere;
pub use background::{BackgroundLimit, BackgroundReport, BackgroundRequest, BackgroundUse};
pub use ballots::{
    GroupsCountOn, LastGroup, RecoveryAction, RecoveryAnswer, RecoveryPromise, RecoveryRestart,
    RecoveryStep, Run, Survivor,
};
pub use census::{Census, CensusRequest, Origin, Standing};
pub use chain::{CHAIN_SAMPLE_STEP, CHAIN_SAMPLES_MAX, Chain, ChainLink, ChainRequest};
pub use changes::{
    Cause, Change, ChangeListRequest, ChangeRefusal, ChangeRequest, Members, Move, Obstacle, Order,
};
pub use claim::{Claim, Claimed};
pub use cluster_map::{ClusterMap, MapFields};
pub use encoding::{decode, encode};
pub use io::{IoReport, IoRequest};
pub use kept::{KeptReport, KeptRequest, LiveCommands, LogsReport, LogsRequest};
pub use kept_nodes::KeptNodes;
pub use keyspace::{
    GroupSeal, Keyspace, KeyspaceCreate, KeyspaceCreated, KeyspaceDelete, KeyspaceDeleted,
    KeyspaceDetails, KeyspaceDetailsRequest, KeyspaceList, KeyspaceListRequest, KeyspaceRefusal,
};
pub use load::{GroupLoad, LoadReport, LoadRequest, ShardLoad};
pub use losses::GroupAcknowledge;
pub use map::{LeaderHint, Map, MapGroup, MapNode, MapRequest};
pub use members::{Intent, ReplaceRefusal, ReplaceStep, Replacement, ReplicaReplace};
pub use moves::{ConfirmedMove, MoveCounts, MovesConfirm};
pub use node::{Bootstrap, BootstrapAnswer, Formation, NodeInfo, NodeInfoRequest};
pub use node_replacement::{NodeReplace, NodeReplaced, Welcome};
pub use node_requests::{
    AddressesSet, KnownNodes, KnownNodesRequest, NodeChangeAnswer, NodeChangeRequest, NodeChanged,
};
pub use node_table::{
    CLUSTER_NODES_MAX, NODE_ROWS_MAX, NodeAddress, NodeChange, NodeEnd, NodeRefusal, NodeRow,
    NodeState, NodeTable,
};
pub use options::{GroupOptions, OptionsAnswer, OptionsChange, OptionsRequest};
pub use quorums::{JointVoters, QuorumsReport, QuorumsRequest};
pub use recovery::{
    LogEnd, RecoverStep, ReplicaCondition, ReplicaRecover, ReplicaRecovered, ReplicaState,
};
pub use requests::{OperatorRequest, Request};
pub use services::{Objector, ServiceState, ServiceStateRequest, Services, ServicesRequest};
pub use sessions::{SessionExpire, SessionListRequest, SessionPage, SessionRow};
pub use settings::{ClusterSetting, Leases, NodeTiming, SettingsRequest, TimingRequest};
pub use skip::{GroupSkip, SkipState};
pub use slots::{
    KeyspaceCreateSpread, KeyspaceSlots, SLOT_COUNT, Slot, SlotMap, SlotMapRequest, Slots, Spread,
    SpreadCreated,
};
pub use status::{
    Durability, GroupStatus, HealthReason, IoSettings, MemberStatus, MemberType, ReplicaRole,
    ShardStatus, SpaceMark, Status, StatusRequest,
};
pub use transfer::{GroupTransfer, Transferred};
pub use tuning::{CommandTimes, TuningReport, TuningRequest};
pub use types::{MachineTypes, TypesRequest};
pub use upgrade::{MachineOffer, Raise, Upgrade, UpgradeRequest};
pub use usage::{GroupUsage, UsageReport, UsageRequest};

use crate::client::{ResponseHead, ResponseWriter};
use crate::error::WireError;
use crate::frame::{FRAME_BYTES_MAX, FrameWriter, HEADER_BYTES};

/// Appends `request` to `out`, as a frame with the request number `number`.
///
/// # Errors
/// Returns `TooLong` if the request does not fit in a frame. Nothing is appended in that case.
pub fn write_request<R: Request>(
    out: &mut Vec<u8>,
    number: u64,
    request: &R,
) -> Result<(), WireError> {
    let mut frame = FrameWriter::begin(out, R::KIND, number);
    match encode(frame.body(), request).and_then(|()| check_fits_in_frame(frame.body_bytes())) {
        Ok(()) => frame.finish(),
        Err(error) => {
            frame.abandon();
            return Err(error);
        }
    }
    Ok(())
}

/// Decodes a request from the body of its frame.
///
/// # Errors
/// Fails if the bytes do not decode, or if other bytes follow the request.
pub fn read_request<R: Request>(body: &[u8]) -> Result<R, WireError> {
    decode("operator request", body)
}

/// Appends `answer` to `out`, as the response frame for the request with the number `number`.
///
/// # Errors
/// Returns `TooLong` if the answer does not fit in a frame. Nothing is appended in that case.
pub fn write_answer<R: Request>(
    out: &mut Vec<u8>,
    number: u64,
    head: ResponseHead,
    answer: &R::Answer,
) -> Result<(), WireError> {
    let mut response = ResponseWriter::begin(out, number, head);
    match encode(response.output(), answer)
        .and_then(|()| check_fits_in_frame(response.output_bytes()))
    {
        Ok(()) => response.finish(),
        Err(error) => {
            response.abandon();
            return Err(error);
        }
    }
    Ok(())
}

/// Decodes an answer from the output of a response frame.
///
/// # Errors
/// Fails if the bytes do not decode, or if other bytes follow the answer.
pub fn read_answer<R: Request>(output: &[u8]) -> Result<R::Answer, WireError> {
    decode("operator answer", output)
}

/// Checks that an encoded request or answer of `have` bytes fits in a frame. The limit keeps a margin of twice
/// `HEADER_BYTES`, which leaves space for the head of a response.
fn check_fits_in_frame(have: usize) -> Result<(), WireError> {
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

#[cfg(test)]
#[path = "admin_tests.rs"]
mod tests;
