//! Defines the policy for a session whose client cannot keep up with the events that the state machine sends to it.

/// The policy for a session whose pending events exceed a limit: they are too many, too large, or older than the
/// session's timeout. An event is pending until the client has acknowledged it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u8)]
pub enum Overflow {
    /// The oldest events are dropped, and the client is notified which events it has missed.
    #[default]
    LoseOldest = 0,
    /// The oldest events are dropped, and the session ends if the client has not received one of them. In cluster
    /// versions before [`Rules::READERS`](crate::Rules::READERS), the session ends as soon as any event is dropped,
    /// even one that the client has received.
    EndSession = 1,
}

impl Overflow {
    /// Returns the policy that is encoded as `number`, or `None` if the number is unknown.
    #[must_use]
    pub const fn from_number(number: u32) -> Option<Self> {
        match number {
            0 => Some(Self::LoseOldest),
            1 => Some(Self::EndSession),
            _ => None,
        }
    }
}
