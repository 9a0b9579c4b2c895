//! Implements the trait `Question` for the admin requests. The trait states these facts about a request:
//!
//! * Whether it changes anything. The client needs this to report a lost response correctly: a read has changed
//!   nothing, but the outcome of a change is unknown.
//! * The cluster version that a server must support to be sent the request. The type of a cluster version is `Rules`.
//! * Whether it may take effect although the leader answers `NotReady`.

use margay_types::{Ballot, Rules};
use margay_wire::admin::access::{AccessChange, AccessListRequest, CallersRequest};
use margay_wire::admin::audit::AuditRequest;
use margay_wire::admin::backup::HoldStep;
use margay_wire::admin::backup::{BackupStep, KeyspaceRestore, RestoreAction, RestoreStep};
use margay_wire::admin::backup_times::{BackupFinished, BackupTimesRequest};
use margay_wire::admin::diagnosis::DiagnosisRequest;
use margay_wire::admin::security::SecurityRequest;
use margay_wire::admin::{
    AddressesSet, BackgroundRequest, Bootstrap, ChainRequest, ChangeListRequest, ChangeRequest,
    Claim, GroupAcknowledge, GroupSeal, GroupSkip, GroupTransfer, IoRequest, KeyspaceCreate,
    KeyspaceCreateSpread, KeyspaceDelete, KeyspaceDetailsRequest, KeyspaceListRequest,
    KnownNodesRequest, LoadRequest, MapRequest, NodeChangeRequest, NodeInfoRequest, NodeReplace,
    ReplicaRecover, ReplicaReplace, Request, SettingsRequest, SlotMapRequest, StatusRequest,
    TimingRequest, UpgradeRequest,
};
use margay_wire::admin::{
    GroupsCountOn, KeptRequest, LogsRequest, RecoveryPromise, RecoveryRestart, RecoveryStep,
};
use margay_wire::admin::{
    Intent, OptionsRequest, QuorumsRequest, ServiceStateRequest, ServicesRequest, TuningRequest,
    TypesRequest, UsageRequest,
};
use margay_wire::admin::{MovesConfirm, RecoverStep, RecoveryAction};
use margay_wire::admin::{SessionExpire, SessionListRequest};

/// Whether an admin request changes the cluster. If a change gets no response, its outcome is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The request only reads, or has only a temporary effect, such as a reservation that expires by itself.
    Reads,
    /// The request changes something, in a way that is safe to retry.
    Changes,
}

/// An admin request, whether it reads or changes the cluster. The trait says how the client must treat the request.
pub trait Question: Request {
    /// Whether a request of this type may change the cluster.
    const EFFECT: Effect;
    /// The cluster version that a server must support to be sent this type of request. An older server could close the
    /// connection. So the client does not send the request to such a server, and reports the refusal `BadRequest`
    /// instead.
    const SINCE: Rules = Rules::FLOOR;

    /// Returns whether this particular request may change the cluster. For some types that depends on the value: a dry
    /// run, for example, only reads.
    fn effect(&self) -> Effect {
        Self::EFFECT
    }

    /// Returns whether the refusal `NotReady` leaves the outcome of this request unknown. That is the case if a leader
    /// may start the change, and answer `NotReady` while the change is in progress.
    fn acts_while_not_ready(&self) -> bool {
        false
    }
}

macro_rules! questions {
    ($(
        $request:ty: $since:ident, $effect:ident $(if |$it:ident| $changes:expr)?
        $(, while not ready if |$early:ident| $acts:expr)?;
    )*) => {
        $(impl Question for $request {
            const EFFECT: Effect = Effect::$effect;
            const SINCE: Rules = Rules::$since;

            $(fn effect(&self) -> Effect {
                let $it = self;
                if $changes { Effect::Changes } else { Effect::Reads }
            })?

            $(fn acts_while_not_ready(&self) -> bool {
                let $early = self;
                $acts
            })?
        })*
    };
}

// Each line has the form `request type: SINCE, EFFECT`. `SINCE` names a constant of `Rules`. A line can end with one of
// these conditions:
//
// * `if CONDITION`: a request changes something if the condition holds, and otherwise only reads.
// * `while not ready if CONDITION`: the condition is the result of `acts_while_not_ready`.
questions! {
    AccessListRequest: FLOOR, Reads;
    AuditRequest: FLOOR, Reads;
    BackupTimesRequest: FLOOR, Reads;
    CallersRequest: FLOOR, Reads;
    BackgroundRequest: FLOOR, Reads;
    LoadRequest: FLOOR, Reads;
    ChainRequest: FLOOR, Reads;
    ChangeListRequest: FLOOR, Reads;
    DiagnosisRequest: FLOOR, Reads;
    IoRequest: FLOOR, Reads;
    KeptRequest: FLOOR, Reads;
    KeyspaceDetailsRequest: FLOOR, Reads;
    KeyspaceListRequest: FLOOR, Reads;
    KnownNodesRequest: FLOOR, Reads;
    LogsRequest: FLOOR, Reads;
    MapRequest: FLOOR, Reads;
    NodeInfoRequest: FLOOR, Reads;
    QuorumsRequest: FLOOR, Reads;
    SecurityRequest: FLOOR, Reads;
    SessionListRequest: FLOOR, Reads;
    SlotMapRequest: FLOOR, Reads;
    StatusRequest: FLOOR, Reads;
    TimingRequest: FLOOR, Reads;
    ServiceStateRequest: FLOOR, Reads;
    ServicesRequest: FLOOR, Reads;
    TuningRequest: FLOOR, Reads;
    TypesRequest: FLOOR, Reads;
    UsageRequest: FLOOR, Reads;

    // The next three requests belong to a backup or a bootstrap. Their effects, such as a pinned checkpoint or a pause
    // of writes, end by themselves, so the requests count as reads.
    BackupStep: FLOOR, Reads;
    Claim: FLOOR, Reads;
    HoldStep: FLOOR, Reads;

    AccessChange: FLOOR, Changes;
    AddressesSet: FLOOR, Changes;
    BackupFinished: FLOOR, Changes;
    Bootstrap: FLOOR, Changes;
    ChangeRequest: FLOOR, Changes, while not ready if |it| it.intent == Intent::Begin;
    GroupAcknowledge: FLOOR, Changes;
    GroupSeal: SEALING, Changes;
    GroupSkip: FLOOR, Changes if |it| it.intent == Intent::Begin;
    GroupTransfer: FLOOR, Changes;
    GroupsCountOn: FLOOR, Changes;
    KeyspaceCreate: FLOOR, Changes;
    KeyspaceCreateSpread: FLOOR, Changes;
    KeyspaceDelete: FLOOR, Changes;
    KeyspaceRestore: FLOOR, Changes;
    MovesConfirm: FLOOR, Changes;
    NodeChangeRequest: FLOOR, Changes;
    NodeReplace: FLOOR, Changes;
    OptionsRequest: FLOOR, Changes if |it| it.change.as_ref().is_some_and(|it| !it.is_plan);
    RecoveryPromise: FLOOR, Changes if |it| it.0.ballot != Ballot::default();
    RecoveryRestart: FLOOR, Changes;
    RecoveryStep: FLOOR, Changes if |it| !is_read_only(it.action);
    ReplicaRecover: FLOOR, Changes if |it| it.step != RecoverStep::Look;
    ReplicaReplace: FLOOR, Changes if |it| it.intent == Intent::Begin;
    RestoreStep: FLOOR, Changes if |it| !matches!(it.action, RestoreAction::Look);
    SessionExpire: FLOOR, Changes;
    SettingsRequest: FLOOR, Changes, while not ready if |it| it.put.is_some();
    UpgradeRequest: FLOOR, Changes if |it| it.raise.is_some();
}

/// Returns whether a step of a recovery only inspects the state, which the step `Look` does.
const fn is_read_only(action: RecoveryAction) -> bool {
    matches!(
        action,
        RecoveryAction::Step(RecoverStep::Look) | RecoveryAction::StepWithout(_, RecoverStep::Look)
    )
}

#[cfg(test)]
#[path = "question_tests.rs"]
mod tests;
