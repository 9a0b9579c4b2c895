//! The result codes of log entries. Clients receive them, checkpoints store them, and replicas compare hashes of them.

/// The result of a request, such as a command or the opening of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u16)]
pub enum Code {
    /// The command was applied, and the answer contains the state machine's output. For an entry that is not a command,
    /// such as the opening of a session, this code means success.
    Output = 0,
    /// The command was applied, but its output was larger than allowed and was discarded. The answer has no output.
    OutputTooLarge = 1,
    /// An operator ordered Margay to skip the entry, or the state machine's callback for it. The command was not
    /// applied, and never will be. The log entry that contains the operator's order has this code too.
    Skipped = 2,
    /// The client abandoned this sequence number before its command was applied. The command never will be applied.
    SkippedByClient = 3,
    /// The command was applied earlier. Its output is no longer cached, because the client has acknowledged it.
    OutputGone = 4,
    /// The command was not applied, because its sequence number is not the next one of the session. The client can send
    /// the command again with the same number. The answer's output contains the number that the session expects.
    NotNext = 5,
    /// The command was not applied, because the client must first acknowledge earlier outputs. The sequence number can
    /// still be used.
    WindowFull = 6,
    /// The command was not applied, because the group's cache of unacknowledged outputs is full. The sequence number
    /// can still be used.
    CacheFull = 7,
    /// The request was not applied, because no session with this id is known.
    UnknownSession = 8,
    /// The request was not applied, because the client has closed the session. The answer to a successful close has
    /// this code too.
    SessionClosed = 9,
    /// The request was not applied, because the session has expired or an operator has ended it.
    SessionExpired = 10,
    /// The request was not applied, because the client has replaced the session by opening another one.
    SessionReplaced = 11,
    /// The session was not opened, because this attempt is outdated. A client numbers its attempts to open a session,
    /// and it has already made a later one.
    ///
    /// A request with an idempotency key also opens a session. For such a request, the code means that the key is in
    /// use for another command.
    AttemptPassed = 12,
    /// The session was not opened, because the group has reached its limit of sessions, or has no capacity for another
    /// idempotency key.
    SessionsFull = 13,
}

impl Code {
    const ALL: [Self; 14] = [
        Self::Output,
        Self::OutputTooLarge,
        Self::Skipped,
        Self::SkippedByClient,
        Self::OutputGone,
        Self::NotNext,
        Self::WindowFull,
        Self::CacheFull,
        Self::UnknownSession,
        Self::SessionClosed,
        Self::SessionExpired,
        Self::SessionReplaced,
        Self::AttemptPassed,
        Self::SessionsFull,
    ];

    /// Returns the number that represents this code in encoded formats.
    #[must_use]
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// Returns the code with this number, or `None` if there is no such code.
    #[must_use]
    pub fn from_number(number: u16) -> Option<Self> {
        Self::ALL.get(usize::from(number)).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_round_trips_through_its_number() {
        for code in Code::ALL {
            assert_eq!(Code::from_number(code.number()), Some(code));
        }
        assert_eq!(Code::from_number(14), None);
    }
}
