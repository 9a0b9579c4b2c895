//! The effect chain of a host, for replicas that compare theirs.

use super::host::Host;
use margay_types::Index;

impl Host {
    /// The effect chain at the applied index.
    #[must_use]
    pub fn chain(&self) -> [u8; 16] {
        self.chain.value()
    }

    /// The effect chain at the last 16 multiples of 4,096, ascending.
    pub fn chain_history(&self) -> impl Iterator<Item = (Index, [u8; 16])> {
        self.chain.history().iter().copied()
    }

    /// The same at the last 16 multiples of 64, as far as they were applied since the host was built.
    pub fn recent_chains(&self) -> impl Iterator<Item = (Index, [u8; 16])> {
        self.chain.recent().iter().copied()
    }
}
