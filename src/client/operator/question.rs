//! The requests of operators, and whether they change anything.

use margay_types::Rules;
use margay_wire::admin::MovesConfirm;
use margay_wire::admin::access::{AccessChange, AccessListRequest, CallersRequest};
use margay_wire::admin::audit::AuditRequest;
use margay_wire::admin::backup::HoldStep;
use margay_wire::admin::backup::{BackupStep, KeyspaceRestore, RestoreStep};
use margay_wire::admin::backup_times::{BackupFinished, BackupTimesRequest};
use margay_wire::admin::diagnosis::DiagnosisRequest;
use margay_wire::admin::security::SecurityRequest;
use margay_wire::admin::{
    AddressesSet, Bootstrap, ChainRequest, ChangeListRequest, ChangeRequest, Claim,
    GroupAcknowledge, GroupSkip, GroupTransfer, IoRequest, KeyspaceCreate, KeyspaceCreateSpread,
    KeyspaceDelete, KeyspaceDetailsRequest, KeyspaceListRequest, KnownNodesRequest, MapRequest,
    NodeChangeRequest, NodeInfoRequest, NodeReplace, ReplicaRecover, ReplicaReplace, Request,
    SettingsRequest, SlotMapRequest, StatusRequest, TimingRequest, UpgradeRequest,
};
use margay_wire::admin::{
    GroupsCountOn, KeptRequest, LogsRequest, RecoveryPromise, RecoveryRestart, RecoveryStep,
};
use margay_wire::admin::{Intent, OptionsRequest, QuorumsRequest, TypesRequest, UsageRequest};
use margay_wire::admin::{SessionExpire, SessionListRequest};

/// Whether a request changes the cluster. If it does, a missing answer leaves the outcome unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It only reads.
    Reads,
    /// It changes something, in a way that is safe to repeat.
    Changes,
}

/// A request that an operator can send.
pub trait Question: Request {
    /// Whether the request changes the cluster.
    const EFFECT: Effect;
    /// The first rules whose servers know the kind of its frame. It is not sent to older ones, which would close the
    /// connection: they count as having refused it as a bad request.
    const SINCE: Rules = Rules::FIRST;

    /// Whether a leader may begin to carry it out, and refuse it as not ready until it is in force.
    fn acts_while_not_ready(&self) -> bool {
        false
    }
}

macro_rules! questions {
    ($($request:ty = $effect:ident;)*) => {
        $(impl Question for $request {
            const EFFECT: Effect = Effect::$effect;
        })*
    };
}

questions! {
    NodeInfoRequest = Reads;
    Bootstrap = Changes;
    // A claim expires by itself.
    Claim = Reads;
    KeyspaceCreate = Changes;
    KeyspaceCreateSpread = Changes;
    KeyspaceListRequest = Reads;
    KeyspaceDetailsRequest = Reads;
    StatusRequest = Reads;
    ChainRequest = Reads;
    MapRequest = Reads;
    SlotMapRequest = Reads;
    // The rules are raised step by step, and the request is repeated until that is done.
    UpgradeRequest = Reads;
}

/// Also done step by step.
impl Question for ReplicaReplace {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::HEALING;
}

impl Question for GroupTransfer {
    const EFFECT: Effect = Effect::Changes;
    const SINCE: Rules = Rules::MEMBERS;
}

impl Question for ReplicaRecover {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::HEALING;
}

impl Question for RecoveryPromise {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::MEMBERS;
}

impl Question for RecoveryStep {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::MEMBERS;
}

impl Question for RecoveryRestart {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::MEMBERS;
}

impl Question for GroupsCountOn {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::MEMBERS;
}

impl Question for NodeReplace {
    const EFFECT: Effect = Effect::Changes;
    const SINCE: Rules = Rules::HEALING;
}

impl Question for KnownNodesRequest {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::MEMBERS;
}

impl Question for NodeChangeRequest {
    const EFFECT: Effect = Effect::Changes;
    const SINCE: Rules = Rules::MEMBERS;
}

impl Question for AddressesSet {
    const EFFECT: Effect = Effect::Changes;
    const SINCE: Rules = Rules::MEMBERS;
}

impl Question for ChangeRequest {
    const EFFECT: Effect = Effect::Changes;
    const SINCE: Rules = Rules::MEMBERS;

    fn acts_while_not_ready(&self) -> bool {
        self.intent == Intent::Begin
    }
}

impl Question for ChangeListRequest {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::MEMBERS;
}

impl Question for SettingsRequest {
    const EFFECT: Effect = Effect::Changes;
    const SINCE: Rules = Rules::MEMBERS;

    fn acts_while_not_ready(&self) -> bool {
        self.put.is_some()
    }
}

impl Question for CallersRequest {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::TRUST;
}

impl Question for BackupFinished {
    const EFFECT: Effect = Effect::Changes;
    const SINCE: Rules = Rules::TRUST;
}

impl Question for BackupTimesRequest {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::TRUST;
}

impl Question for DiagnosisRequest {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::TRUST;
}

impl Question for TimingRequest {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::READERS;
}

impl Question for IoRequest {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::TRUST;
}

impl Question for KeyspaceDelete {
    const EFFECT: Effect = Effect::Changes;
    const SINCE: Rules = Rules::HEALING;
}

impl Question for GroupSkip {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::EVENTS;
}

/// A pin ends by itself.
impl Question for BackupStep {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::RESTORING;
}

impl Question for KeyspaceRestore {
    const EFFECT: Effect = Effect::Changes;
    const SINCE: Rules = Rules::RESTORING;
}

/// Done step by step.
impl Question for RestoreStep {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::RESTORING;
}

impl Question for KeptRequest {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::KEEPING;
}

impl Question for SessionListRequest {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::RESTORING;
}

impl Question for SessionExpire {
    const EFFECT: Effect = Effect::Changes;
    const SINCE: Rules = Rules::RESTORING;
}

impl Question for LogsRequest {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::KEEPING;
}

/// Safe to repeat.
impl Question for GroupAcknowledge {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::MEMBERS;
}

impl Question for AccessChange {
    const EFFECT: Effect = Effect::Changes;
    const SINCE: Rules = Rules::ACCESS;
}

impl Question for AccessListRequest {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::ACCESS;
}

impl Question for AuditRequest {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::ACCESS;
}

impl Question for SecurityRequest {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::ACCESS;
}

/// Safe to repeat.
impl Question for MovesConfirm {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::TRUST;
}

impl Question for TypesRequest {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::TRUST;
}

impl Question for UsageRequest {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::TRUST;
}

/// Safe to repeat.
impl Question for OptionsRequest {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::TRUST;
}

impl Question for QuorumsRequest {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::TRUST;
}

/// Safe to repeat.
impl Question for HoldStep {
    const EFFECT: Effect = Effect::Reads;
    const SINCE: Rules = Rules::TRUST;
}
