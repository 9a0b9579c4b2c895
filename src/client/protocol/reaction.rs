//! Decides how a session reacts when a server refuses one of its commands.

use margay_types::SequenceNumber;
use margay_wire::Refusal;

/// What a session does when one of its commands is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reaction {
    /// Wait, then resend this command and all later ones. If the group keeps refusing commands for lack of disk space,
    /// the session may give up the command instead.
    Wait,
    /// Resend the commands, starting at this sequence number.
    Repeat(SequenceNumber),
    /// Send a *skip* (a no-op) under the command's sequence number, because the group will never accept the command.
    /// Then complete the command with the refusal.
    Skip,
    /// Complete the command with the refusal, because the outcome is final.
    Complete,
    /// Look for the leader again. If the refusal says that the session no longer exists, end the session instead.
    Rebind,
}

impl Reaction {
    pub(crate) const fn for_refusal(refusal: &Refusal) -> Self {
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
            | Refusal::FrameTooSmall => Self::Rebind,
        }
    }
}
