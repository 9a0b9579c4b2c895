//! Exposes the *effect chain*, a running hash of the outputs, events and other effects of all applied entries. Replicas
//! compare their chains to detect a state machine that behaves differently on one of them.

use super::host::Host;
use margay_types::Index;

impl Host {
    /// Returns the effect chain (the running hash of the effects of all applied entries) at the applied index.
    #[must_use]
    pub fn chain(&self) -> [u8; 16] {
        self.chain.value()
    }

    /// Returns long-term samples of the effect chain, oldest first. A sample is taken at every 4,096th index, and the
    /// last 16 are kept.
    pub fn chain_history(&self) -> impl Iterator<Item = (Index, [u8; 16])> {
        self.chain.history().iter().copied()
    }

    /// Returns short-term samples of the effect chain, oldest first. A sample is taken at every 64th index, and the
    /// last 16 are kept. A newly created or restored host has none.
    pub fn recent_chains(&self) -> impl Iterator<Item = (Index, [u8; 16])> {
        self.chain.recent().iter().copied()
    }
}
