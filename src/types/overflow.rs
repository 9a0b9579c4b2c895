//! What a session wants when it cannot keep up with its events.

/// What happens to a session whose pending events are too many, too large, or older than its timeout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u8)]
pub enum Overflow {
    /// The oldest events are dropped, and the client is told which ones.
    #[default]
    LoseOldest = 0,
    /// The session ends if its client has not received one of those that are dropped. Before
    /// [`Rules::READERS`](crate::Rules::READERS), it expires as soon as one is dropped.
    EndSession = 1,
}

impl Overflow {
    /// The policy with this number in formats.
    #[must_use]
    pub const fn from_number(number: u32) -> Option<Self> {
        match number {
            0 => Some(Self::LoseOldest),
            1 => Some(Self::EndSession),
            _ => None,
        }
    }
}
