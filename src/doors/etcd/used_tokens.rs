//! Collects the authentication tokens that callers have used. The module `tokens` periodically reports them to the
//! store (the `kv` keyspace), which expires tokens that stay unused.

use margay_resources::kv::{Caller, TokenHash};
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The maximum number of tokens that wait to be reported. A store never has more valid tokens than this.
const USED_MAX: usize = 65_536;

/// The tokens that were used since the last report. The store cannot track their use itself, because queries do not
/// change its state.
#[derive(Default)]
pub(super) struct UsedTokens(Mutex<BTreeSet<TokenHash>>);

impl UsedTokens {
    /// Records that the caller's token was used. Does nothing if the caller has no token, or if `USED_MAX` tokens are
    /// waiting to be reported.
    pub(super) fn note(&self, caller: Caller<'_>) {
        if let Caller::Token(token) = caller {
            let mut all = self.locked();
            if all.len() < USED_MAX {
                all.insert(token);
            }
        }
    }

    /// Removes and returns the tokens that were noted since the last call.
    pub(super) fn take(&self) -> Vec<TokenHash> {
        Vec::from_iter(std::mem::take(&mut *self.locked()))
    }

    fn locked(&self) -> MutexGuard<'_, BTreeSet<TokenHash>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
