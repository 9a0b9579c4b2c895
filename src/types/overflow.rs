//! Defines the policy for a session whose client cannot keep up with the events that the state machine sends to it.

/// The policy for a session whose pending events are too many, too large, or older than the session's timeout. An event
/// is pending until the client has acknowledged it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u8)]
pub enum Overflow {
    /// The oldest events are dropped, and the client is notified which events it has missed.
    #[default]
    LoseOldest = 0,
    /// The session ends if an event is dropped that its client has not received. Before the cluster version
    /// [`Rules::READERS`](crate::Rules::READERS), the session expires as soon as any event is dropped.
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
