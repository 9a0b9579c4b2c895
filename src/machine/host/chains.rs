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

    /// Returns the values of the effect chain at the last 16 indexes that are multiples of 4,096, in ascending order.
    pub fn chain_history(&self) -> impl Iterator<Item = (Index, [u8; 16])> {
        self.chain.history().iter().copied()
    }

    /// Returns the values of the effect chain at the last 16 indexes that are multiples of 64, in ascending order. Only
    /// indexes that were applied since this host was created or restored are included.
    pub fn recent_chains(&self) -> impl Iterator<Item = (Index, [u8; 16])> {
        self.chain.recent().iter().copied()
    }
}
