//! The requests of operators, and whether they change anything.

use margay_types::{Ballot, Rules};
use margay_wire::admin::access::{AccessChange, AccessListRequest, CallersRequest};
use margay_wire::admin::audit::AuditRequest;
use margay_wire::admin::backup::HoldStep;
use margay_wire::admin::backup::{BackupStep, KeyspaceRestore, RestoreAction, RestoreStep};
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
use margay_wire::admin::{
    Intent, OptionsRequest, QuorumsRequest, ServiceStateRequest, ServicesRequest, TuningRequest,
    TypesRequest, UsageRequest,
};
use margay_wire::admin::{MovesConfirm, RecoverStep, RecoveryAction};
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
    /// Whether a request of this type may change the cluster.
    const EFFECT: Effect;
    /// The first rules whose servers know the kind of its frame. It is not sent to older ones, which would close the
    /// connection: they count as having refused it as a bad request.
    const SINCE: Rules = Rules::FIRST;

    /// Whether this very request does. Some types have values that only look.
    fn effect(&self) -> Effect {
        Self::EFFECT
    }

    /// Whether a leader may begin to carry it out, and refuse it as not ready until it is in force.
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

// Each request, the first rules that know it, and its effect.
questions! {
    AccessListRequest: ACCESS, Reads;
    AuditRequest: ACCESS, Reads;
    BackupTimesRequest: TRUST, Reads;
    CallersRequest: TRUST, Reads;
    ChainRequest: FIRST, Reads;
    ChangeListRequest: MEMBERS, Reads;
    DiagnosisRequest: TRUST, Reads;
    IoRequest: TRUST, Reads;
    KeptRequest: KEEPING, Reads;
    KeyspaceDetailsRequest: FIRST, Reads;
    KeyspaceListRequest: FIRST, Reads;
    KnownNodesRequest: MEMBERS, Reads;
    LogsRequest: KEEPING, Reads;
    MapRequest: FIRST, Reads;
    NodeInfoRequest: FIRST, Reads;
    QuorumsRequest: TRUST, Reads;
    SecurityRequest: ACCESS, Reads;
    SessionListRequest: RESTORING, Reads;
    SlotMapRequest: FIRST, Reads;
    StatusRequest: FIRST, Reads;
    TimingRequest: READERS, Reads;
    ServiceStateRequest: TRUST, Reads;
    ServicesRequest: TRUST, Reads;
    TuningRequest: TRUST, Reads;
    TypesRequest: TRUST, Reads;
    UsageRequest: TRUST, Reads;

    // Pins, claims and holds end by themselves.
    BackupStep: RESTORING, Reads;
    Claim: FIRST, Reads;
    HoldStep: TRUST, Reads;

    AccessChange: ACCESS, Changes;
    AddressesSet: MEMBERS, Changes;
    BackupFinished: TRUST, Changes;
    Bootstrap: FIRST, Changes;
    ChangeRequest: MEMBERS, Changes, while not ready if |it| it.intent == Intent::Begin;
    GroupAcknowledge: MEMBERS, Changes;
    GroupSkip: EVENTS, Changes if |it| it.intent == Intent::Begin;
    GroupTransfer: MEMBERS, Changes;
    GroupsCountOn: MEMBERS, Changes;
    KeyspaceCreate: FIRST, Changes;
    KeyspaceCreateSpread: FIRST, Changes;
    KeyspaceDelete: HEALING, Changes;
    KeyspaceRestore: RESTORING, Changes;
    MovesConfirm: TRUST, Changes;
    NodeChangeRequest: MEMBERS, Changes;
    NodeReplace: HEALING, Changes;
    OptionsRequest: TRUST, Changes if |it| it.change.as_ref().is_some_and(|it| !it.is_plan);
    RecoveryPromise: MEMBERS, Changes if |it| it.0.ballot != Ballot::default();
    RecoveryRestart: MEMBERS, Changes;
    RecoveryStep: MEMBERS, Changes if |it| !is_read_only(it.action);
    ReplicaRecover: HEALING, Changes if |it| it.step != RecoverStep::Look;
    ReplicaReplace: HEALING, Changes if |it| it.intent == Intent::Begin;
    RestoreStep: RESTORING, Changes if |it| !matches!(it.action, RestoreAction::Look);
    SessionExpire: RESTORING, Changes;
    SettingsRequest: MEMBERS, Changes, while not ready if |it| it.put.is_some();
    UpgradeRequest: FIRST, Changes if |it| it.raise.is_some();
}

const fn is_read_only(action: RecoveryAction) -> bool {
    matches!(
        action,
        RecoveryAction::Step(RecoverStep::Look) | RecoveryAction::StepWithout(_, RecoverStep::Look)
    )
}

#[cfg(test)]
#[path = "question_tests.rs"]
mod tests;
