//! Lists the requests that operators send to a node, in one table from which a macro generates their decoding and
//! routing.
//!
//! A row has the form `Variant(RequestType) = KindOfFrame -> AnswerType, for Scope`. `Variant` becomes a variant of
//! `OperatorRequest`. The scope says whether the request is addressed to the cluster or to one Raft group.
//!
//! To add a request, add a row here, and an arm to the server's `match` on `OperatorRequest`. Several requests may
//! share a kind of frame, provided that no body decodes as more than one of them.

use super::access::{
    AccessChange, AccessChanged, AccessListRequest, AccessTable, Callers, CallersRequest,
};
use super::audit::{AuditPage, AuditRequest};
use super::background::{BackgroundReport, BackgroundRequest};
use super::backup::{
    BackupAnswer, BackupStep, HoldAnswer, HoldStep, KeyspaceRestore, KeyspaceRestored,
    RestoreStage, RestoreStep,
};
use super::backup_times::{BackupFinished, BackupTimesRequest, LastBackup};
use super::ballots::{
    GroupsCountOn, RecoveryAnswer, RecoveryPromise, RecoveryRestart, RecoveryStep,
};
use super::chain::{Chain, ChainRequest};
use super::changes::{Change, ChangeListRequest, ChangeRefusal, ChangeRequest, Move};
use super::claim::{Claim, Claimed};
use super::cluster_map::MapFields;
use super::diagnosis::{Diagnosis, DiagnosisRequest};
use super::encoding::decode;
use super::io::{IoReport, IoRequest};
use super::kept::{KeptReport, KeptRequest, LogsReport, LogsRequest};
use super::keyspace::{
    GroupSeal, KeyspaceCreate, KeyspaceCreated, KeyspaceDelete, KeyspaceDeleted, KeyspaceDetails,
    KeyspaceDetailsRequest, KeyspaceList, KeyspaceListRequest,
};
use super::load::{LoadReport, LoadRequest};
use super::losses::GroupAcknowledge;
use super::map::{Map, MapRequest};
use super::members::{Replacement, ReplicaReplace};
use super::moves::{MoveCounts, MovesConfirm};
use super::node::{Bootstrap, BootstrapAnswer, NodeInfo, NodeInfoRequest};
use super::node_replacement::{NodeReplace, NodeReplaced};
use super::node_requests::{
    AddressesSet, KnownNodes, KnownNodesRequest, NodeChangeAnswer, NodeChangeRequest,
};
use super::node_table::NodeRefusal;
use super::options::{OptionsAnswer, OptionsRequest};
use super::quorums::{QuorumsReport, QuorumsRequest};
use super::recovery::{ReplicaRecover, ReplicaRecovered};
use super::security::{SecurityReport, SecurityRequest};
use super::services::{ServiceState, ServiceStateRequest, Services, ServicesRequest};
use super::sessions::{SessionExpire, SessionListRequest, SessionPage};
use super::settings::{NodeTiming, SettingsRequest, TimingRequest};
use super::skip::{GroupSkip, SkipState};
use super::slots::{KeyspaceCreateSpread, SlotMap, SlotMapRequest, SpreadCreated};
use super::status::{Status, StatusRequest};
use super::transfer::{GroupTransfer, Transferred};
use super::tuning::{TuningReport, TuningRequest};
use super::types::{MachineTypes, TypesRequest};
use super::upgrade::{Upgrade, UpgradeRequest};
use super::usage::{UsageReport, UsageRequest};
use crate::error::WireError;
use crate::frame::{Frame, FrameKind};
use margay_types::{Ballot, GroupId};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// An operator's request, with the kind of its frame and the type of its answer.
pub trait Request: Serialize + DeserializeOwned {
    /// The kind of frame that carries the request.
    const KIND: FrameKind;
    /// The type of the answer.
    type Answer: Serialize + DeserializeOwned;
}

/// The addressee of a request.
#[derive(PartialEq, Eq)]
enum Scope {
    /// The node that receives the request, or the cluster as a whole.
    Cluster,
    /// The group that the request names in its field `group`.
    Group,
}

/// Expands to the id of the group to which a request with the given `Scope` is addressed.
macro_rules! group_of {
    (Cluster, $request:ident) => {
        GroupId::SYSTEM
    };
    (Group, $request:ident) => {
        $request.group
    };
}

/// Implements `Request` for each row of the table below, and defines `OperatorRequest` with a variant for each row.
macro_rules! requests {
    ($(
        $name:ident($request:ty) = $kind:ident -> $answer:ty, for $scope:ident;
    )*) => {
        $(impl Request for $request {
            const KIND: FrameKind = FrameKind::$kind;
            type Answer = $answer;
        })*

        /// An operator's request, decoded from its frame.
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum OperatorRequest {
            /// Asks for a [`ClusterMap`](super::ClusterMap) with these fields. The request is sent in a `Map` frame.
            Map(MapFields),
            $(
                #[doc = concat!("In a frame `", stringify!($kind), "`.")]
                #[doc = concat!("The answer is `", stringify!($answer), "`.")]
                $name($request),
            )*
        }

        impl OperatorRequest {
            /// Decodes the request in `frame`.
            ///
            /// # Errors
            /// Fails if operators do not send this kind of frame, or if the body is not a valid request of that kind.
            pub fn decode(frame: &Frame<'_>) -> Result<Self, WireError> {
                if frame.kind == FrameKind::Map {
                    return MapFields::read_request(frame.body).map(Self::Map);
                }
                let mut decoded = Err(frame.kind.unexpected());
                $(if frame.kind == FrameKind::$kind && decoded.is_err() {
                    decoded = decode("operator request", frame.body).map(Self::$name);
                })*
                decoded
            }

            /// Returns the group to which the request is addressed. That is group 0 (the metadata group) for requests
            /// to the node or to the cluster.
            #[must_use]
            pub const fn group(&self) -> GroupId {
                match self {
                    Self::Map(_) => GroupId::SYSTEM,
                    $(Self::$name(_request) => group_of!($scope, _request),)*
                }
            }

            /// Returns whether all requests with this kind of frame are addressed to group 0, so that the frame can be
            /// routed without decoding its body.
            #[must_use]
            pub fn is_for_cluster(kind: FrameKind) -> bool {
                let rows = [
                    (FrameKind::Map, Scope::Cluster),
                    $((FrameKind::$kind, Scope::$scope),)*
                ];
                rows.contains(&(kind, Scope::Cluster)) && !rows.contains(&(kind, Scope::Group))
            }
        }
    };
}

requests! {
    NodeInfo(NodeInfoRequest) = NodeInfo -> NodeInfo, for Cluster;
    Claim(Claim) = Bootstrap -> Claimed, for Cluster;
    Bootstrap(Bootstrap) = Bootstrap -> BootstrapAnswer, for Cluster;
    KeyspaceCreateSpread(KeyspaceCreateSpread) = KeyspaceCreate -> SpreadCreated, for Cluster;
    KeyspaceCreate(KeyspaceCreate) = KeyspaceCreate -> KeyspaceCreated, for Cluster;
    KeyspaceDelete(KeyspaceDelete) = KeyspaceDelete -> KeyspaceDeleted, for Cluster;
    KeyspaceDetails(KeyspaceDetailsRequest) = KeyspaceList -> Option<KeyspaceDetails>, for Cluster;
    KeyspaceList(KeyspaceListRequest) = KeyspaceList -> KeyspaceList, for Cluster;
    Status(StatusRequest) = Status -> Status, for Cluster;
    Upgrade(UpgradeRequest) = Upgrade -> Upgrade, for Cluster;
    NodeReplace(NodeReplace) = NodeReplace -> NodeReplaced, for Cluster;
    KnownNodes(KnownNodesRequest) = KnownNodes -> KnownNodes, for Cluster;
    NodeChange(NodeChangeRequest) = NodeChange -> NodeChangeAnswer, for Cluster;
    AddressesSet(AddressesSet) = AddressesSet -> Result<(), NodeRefusal>, for Cluster;
    MovesConfirm(MovesConfirm) = MovesConfirm -> Option<MoveCounts>, for Cluster;
    Quorums(QuorumsRequest) = Quorums -> QuorumsReport, for Cluster;
    Usage(UsageRequest) = Usage -> UsageReport, for Cluster;
    Options(OptionsRequest) = Options -> OptionsAnswer, for Group;
    Types(TypesRequest) = Types -> Vec<MachineTypes>, for Cluster;
    ChangeOrder(ChangeRequest) = ChangeOrder -> Result<Vec<Move>, ChangeRefusal>, for Cluster;
    ChangeList(ChangeListRequest) = ChangeList -> Result<Vec<Change>, ChangeRefusal>, for Cluster;
    Settings(SettingsRequest) = Settings -> Result<Vec<(String, u64)>, ChangeRefusal>, for Cluster;
    Timing(TimingRequest) = Timing -> NodeTiming, for Cluster;
    Logs(LogsRequest) = Logs -> LogsReport, for Cluster;
    Kept(KeptRequest) = Kept -> KeptReport, for Group;
    BackupStep(BackupStep) = BackupStep -> BackupAnswer, for Group;
    HoldStep(HoldStep) = HoldStep -> HoldAnswer, for Group;
    KeyspaceRestore(KeyspaceRestore) = KeyspaceRestore -> KeyspaceRestored, for Cluster;
    RestoreStep(RestoreStep) = RestoreStep -> RestoreStage, for Group;
    Chain(ChainRequest) = Chain -> Chain, for Group;
    GroupTransfer(GroupTransfer) = GroupTransfer -> Transferred, for Group;
    ReplicaReplace(ReplicaReplace) = GroupMembers -> Replacement, for Group;
    ReplicaRecover(ReplicaRecover) = ReplicaRecover -> ReplicaRecovered, for Group;
    RecoveryPromise(RecoveryPromise) = RecoveryPromise -> Ballot, for Cluster;
    RecoveryStep(RecoveryStep) = RecoveryStep -> RecoveryAnswer, for Group;
    RecoveryRestart(RecoveryRestart) = RecoveryRestart -> RecoveryAnswer, for Cluster;
    GroupsCountOn(GroupsCountOn) = GroupsCountOn -> (), for Cluster;
    GroupSkip(GroupSkip) = GroupSkip -> SkipState, for Group;
    GroupAcknowledge(GroupAcknowledge) = GroupAcknowledge -> bool, for Group;
    GroupSeal(GroupSeal) = GroupSeal -> bool, for Group;
    SessionList(SessionListRequest) = SessionList -> SessionPage, for Group;
    SessionExpire(SessionExpire) = SessionExpire -> (), for Group;
    AccessChange(AccessChange) = AccessChange -> AccessChanged, for Cluster;
    AccessList(AccessListRequest) = AccessList -> AccessTable, for Cluster;
    Audit(AuditRequest) = Audit -> AuditPage, for Cluster;
    Security(SecurityRequest) = Security -> SecurityReport, for Cluster;
    Callers(CallersRequest) = Callers -> Callers, for Cluster;
    BackupFinished(BackupFinished) = BackupFinished -> (), for Cluster;
    BackupTimes(BackupTimesRequest) = BackupTimes -> Vec<LastBackup>, for Cluster;
    Diagnosis(DiagnosisRequest) = Diagnosis -> Diagnosis, for Cluster;
    Io(IoRequest) = Timing -> IoReport, for Cluster;
    Tuning(TuningRequest) = Usage -> TuningReport, for Cluster;
    Services(ServicesRequest) = Diagnosis -> Services, for Cluster;
    ServiceState(ServiceStateRequest) = Diagnosis -> ServiceState, for Cluster;
    Background(BackgroundRequest) = Timing -> BackgroundReport, for Cluster;
    Load(LoadRequest) = Timing -> LoadReport, for Cluster;
}

/// The table has no row for this request. A server decodes it as an [`OperatorRequest::Map`] that asks for no optional
/// fields.
impl Request for MapRequest {
    const KIND: FrameKind = FrameKind::Map;
    type Answer = Map;
}

/// The table has no row for this request. A server decodes it as an [`OperatorRequest::Map`] that asks for one optional
/// field: the assignment of key slots (hash buckets) to groups.
impl Request for SlotMapRequest {
    const KIND: FrameKind = FrameKind::Map;
    type Answer = SlotMap;
}
