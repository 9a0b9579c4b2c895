//! Computes the expected state of one client session.
//!
//! The load generator sends commands to the state machine `bench`. For each session, `bench` keeps a command count and
//! a hash chain (a running hash) of the payloads. The generator computes the same two values from its own commands, and
//! compares them with the outputs.

use margay_resources::bench::next_hash;

/// The hash chain of one session: the number of applied commands, and the running hash of their payloads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Chain {
    count: u64,
    hash: u64,
}

impl Chain {
    /// Extends the chain by one applied command.
    pub(crate) fn advance(&mut self, payload: &[u8]) {
        self.count += 1;
        self.hash = next_hash(self.hash, payload);
    }

    /// Returns the number of applied commands.
    pub(crate) const fn count(self) -> u64 {
        self.count
    }

    /// Returns the running hash of the applied commands' payloads.
    pub(crate) const fn hash(self) -> u64 {
        self.hash
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_depends_on_the_order_of_commands() {
        let (mut forward, mut reversed) = (Chain::default(), Chain::default());
        forward.advance(b"one");
        forward.advance(b"two");
        reversed.advance(b"two");
        reversed.advance(b"one");
        assert_eq!((forward.count(), reversed.count()), (2, 2));
        assert_ne!(forward.hash(), reversed.hash());
    }

    #[test]
    fn the_hash_matches_that_of_the_state_machine() {
        let mut chain = Chain::default();
        chain.advance(b"payload one");
        chain.advance(b"payload two");
        let hash = next_hash(next_hash(0, b"payload one"), b"payload two");
        assert_eq!(chain.hash(), hash);
    }
}
