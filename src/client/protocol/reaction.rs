//! The reaction of a session to a refused command: one rule, in one table.

use margay_types::SequenceNumber;
use margay_wire::Refusal;

/// What a session does when one of its commands is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reaction {
    /// Wait, then resend from this command on.
    Wait,
    /// Resend from this number on.
    Repeat(SequenceNumber),
    /// No group accepts the command. It completes with the refusal, and its number is skipped.
    Skip,
    /// The outcome is final. The command completes with the refusal.
    Complete,
    /// Find the leader, or lose the session.
    Move,
}

impl Reaction {
    pub(crate) const fn to_refusal(refusal: &Refusal) -> Self {
        match refusal {
            Refusal::NotReady { .. }
            | Refusal::Overloaded { .. }
            | Refusal::NoSpace { .. }
            | Refusal::WindowFull
            | Refusal::StoppedMachine => Self::Wait,
            Refusal::NextIs { sequence } => Self::Repeat(*sequence),
            Refusal::CommandTooLarge { .. }
            | Refusal::BadOperation
            | Refusal::BadRequest
            | &Refusal::DENIED => Self::Skip,
            Refusal::OutputGone | Refusal::Skipped | Refusal::OutputTooLarge => Self::Complete,
            Refusal::NotLeader { .. }
            | Refusal::LeadershipLost { .. }
            | Refusal::UnknownGroup
            | Refusal::UnknownAttachment
            | Refusal::AttemptTooLow
            | Refusal::TooManySessions
            | Refusal::NotFormed
            | Refusal::NotFound
            | Refusal::UnknownSession
            | Refusal::SessionExpired
            | Refusal::SessionReplaced
            | Refusal::SessionClosed
            | Refusal::VersionRefused
            | Refusal::OtherCluster
            | Refusal::OtherNode
            | Refusal::UnknownShard
            | Refusal::TooManyConnections
            | Refusal::FrameTooSmall => Self::Move,
        }
    }
}
