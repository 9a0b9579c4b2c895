//! Decodes and validates the payload of a committed entry according to its kind. The result is the input of `Host`,
//! which runs a group's state machine.

use crate::entries::command_header::{CommandView, HeaderError};
use crate::entries::limits::{Limits, LimitsLayout};
use crate::entries::payload::{
    Callback, EXPIRIES_PER_ENTRY_MAX, Open, REFRESHES_PER_ENTRY_MAX, Refresh, SessionNumber, Skip,
};
use crate::entries::settings::Settings;
use margay_types::{Index, SessionId};
use zerocopy::FromBytes;

/// The values of the `kind` field in the header of a log record. Kind 4 is decoded elsewhere: see `InputError::Kind`.
mod kind {
    pub(super) const NO_OP: u8 = 1;
    pub(super) const CONFIGURATION: u8 = 2;
    pub(super) const COMMAND_PLAIN: u8 = 3;
    pub(super) const OPEN: u8 = 5;
    pub(super) const CLOSE: u8 = 6;
    pub(super) const EXPIRE: u8 = 7;
    pub(super) const REFRESH: u8 = 8;
    pub(super) const TICK: u8 = 9;
    pub(super) const SKIP: u8 = 10;
    pub(super) const CHECKPOINT: u8 = 11;
    pub(super) const SETTINGS: u8 = 12;
}

/// A committed log entry, decoded so that a `Host` (the runner of a state machine) can apply it.
///
/// Other programs match on this enum without a `_` arm, so do not add a variant or `non_exhaustive`. Put a new kind of
/// entry into a separate `non_exhaustive` enum, and give `Host` a new method to apply it. [`Self::decode`] must
/// continue to refuse that kind with [`InputError::Kind`].
#[derive(Clone, Copy, Debug)]
pub enum Input<'a> {
    /// The first entry of a term. It postpones the expiry of sessions, because clients need time to find the new
    /// leader.
    NoOp,
    /// A membership change. Applying it does nothing. If an operator forced the change without a quorum, the caller
    /// must also call `Host::on_recovered`.
    Configuration,
    /// A command for the state machine.
    Command(CommandView<'a>),
    /// Opens a session.
    Open(&'a Open),
    /// Closes a session at its client's request.
    Close(SessionId),
    /// Expires each listed session whose timeout has elapsed by the time of this entry.
    ///
    /// This kind of entry also encodes two other operations, as special lists that begin with the id 0. One assigns a
    /// session's owner (`Ownership`), and the other revokes a session (`SessionNumber::revocation`). Older cluster
    /// versions treat such a list as an ordinary one.
    Expire(&'a [SessionNumber]),
    /// Records the keep-alives of idle sessions, which restarts their timeouts.
    Refresh(&'a [Refresh]),
    /// Advances log time (the group's replicated clock), so that due timers fire.
    Tick,
    /// Declares that the earlier entry at this index is skipped, because it could not be applied.
    Skip(Index),
    /// Declares that one call into the state machine, made by an earlier entry, is skipped.
    SkipCallback(Callback),
    /// Marks the index at which the state is saved as a checkpoint (a snapshot).
    Checkpoint,
    /// Changes only the group's limits, from this entry on. To change other settings too, use `Raise`.
    Settings(Limits),
    /// Replaces all settings of the group from this entry on. It is named after its main use, which is to raise
    /// (upgrade) the cluster version or the version of the state machine.
    Raise(Settings<'a>),
}

/// The reason why an entry cannot be decoded as an `Input`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InputError {
    /// The entry's kind is invalid, belongs to a newer version, or is 4.
    ///
    /// Kind 4 is valid, but must be decoded as a `KeepingEntry`. It denotes a command whose log entry the state machine
    /// may retain as part of its state.
    #[error("entries of kind {0} are not known to this version")]
    Kind(u8),
    /// The entry is a command with an invalid header.
    #[error(transparent)]
    Header(#[from] HeaderError),
    /// The payload has the wrong length for its kind, or contains a value that is out of range.
    #[error("the entry's payload is not one of its kind")]
    Payload,
}

impl<'a> Input<'a> {
    /// Decodes the payload of an entry of the given kind.
    ///
    /// # Errors
    /// Returns an [`InputError`] if the kind is unknown or the payload is invalid.
    #[inline(always)]
    pub fn decode(kind: u8, payload: &'a [u8]) -> Result<Self, InputError> {
        match kind {
            kind::COMMAND_PLAIN => Ok(Self::Command(CommandView::decode(payload)?)),
            _ => Self::decode_non_command(kind, payload),
        }
    }

    #[cold]
    fn decode_non_command(kind: u8, payload: &'a [u8]) -> Result<Self, InputError> {
        Ok(match kind {
            kind::NO_OP => Self::NoOp,
            kind::CONFIGURATION => Self::Configuration,
            kind::OPEN => {
                let open = Open::ref_from_bytes(payload).map_err(|_| InputError::Payload)?;
                if !open.is_legal() {
                    return Err(InputError::Payload);
                }
                Self::Open(open)
            }
            kind::CLOSE => Self::Close(
                SessionNumber::ref_from_bytes(payload)
                    .map_err(|_| InputError::Payload)?
                    .session(),
            ),
            kind::EXPIRE => Self::Expire(list(payload, EXPIRIES_PER_ENTRY_MAX)?),
            kind::REFRESH => Self::Refresh(list(payload, REFRESHES_PER_ENTRY_MAX)?),
            kind::TICK => Self::Tick,
            kind::SKIP if let Ok(callback) = Callback::read_from_bytes(payload) => {
                Self::SkipCallback(callback)
            }
            kind::SKIP => Self::Skip(
                Skip::ref_from_bytes(payload)
                    .map_err(|_| InputError::Payload)?
                    .index(),
            ),
            kind::CHECKPOINT => Self::Checkpoint,
            kind::SETTINGS => match LimitsLayout::ref_from_bytes(payload) {
                Ok(layout) => Self::Settings(layout.limits().ok_or(InputError::Payload)?),
                Err(_) => Self::Raise(Settings::decode(payload).ok_or(InputError::Payload)?),
            },
            unknown => return Err(InputError::Kind(unknown)),
        })
    }
}

/// Decodes `payload` as a list of at most `count_max` fixed-size elements.
fn list<T>(payload: &[u8], count_max: usize) -> Result<&[T], InputError>
where
    T: FromBytes + zerocopy::Immutable + zerocopy::KnownLayout + zerocopy::Unaligned,
{
    let list = <[T]>::ref_from_bytes(payload).map_err(|_| InputError::Payload)?;
    if list.len() > count_max {
        Err(InputError::Payload)
    } else {
        Ok(list)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::assert_matches;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn no_bytes_make_decoding_panic(
            kind in any::<u8>(),
            payload in prop::collection::vec(any::<u8>(), 0..200),
        ) {
            let _ = Input::decode(kind, &payload);
        }
    }

    #[test]
    fn a_list_longer_than_its_limit_is_refused() {
        let payload = [0; 8 * (EXPIRIES_PER_ENTRY_MAX + 1)];
        assert_matches!(Input::decode(7, &payload), Err(InputError::Payload));
        assert!(Input::decode(7, &payload[8..]).is_ok());
    }
}
