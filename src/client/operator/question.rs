//! Lists the admin requests, and states two facts for each:
//!
//! * Whether it changes anything. The client needs this to report a lost response correctly: a read has changed
//!   nothing, but the outcome of a change is unknown.
//! * The first *rules* (Margay's term for the cluster version) whose servers understand it.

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

/// Whether an admin request changes the cluster. If such a request gets no response, its outcome is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The request only reads, or at most creates a reservation that expires by itself.
    Reads,
    /// The request changes something, in a way that is safe to retry.
    Changes,
}

/// An admin request that an operator can send to a node.
pub trait Question: Request {
    /// Whether a request of this type may change the cluster.
    const EFFECT: Effect;
    /// The first rules (cluster version) whose servers know the frame kind of this request. An older server would close
    /// the connection, so the client does not send the request to it, and reports the refusal `BadRequest` instead.
    const SINCE: Rules = Rules::FIRST;

    /// Returns whether this particular request may change the cluster. For some types that depends on the value: a dry
    /// run, for example, only reads.
    fn effect(&self) -> Effect {
        Self::EFFECT
    }

    /// Returns whether a leader may start to carry out this request, and yet answer `NotReady` until the change has
    /// taken effect. For such a request, `NotReady` means that the outcome is unknown.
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

// Each line gives a request type, the first rules that know it, and its effect. `Changes if` means that the request
// only reads unless the condition holds. `while not ready if` defines `acts_while_not_ready`.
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

    // The next three requests create only temporary reservations, for a backup or a bootstrap. These expire by
    // themselves, so the requests count as reads.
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
