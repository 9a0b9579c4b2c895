//! Collects the tokens that callers have used, until `tokens` reports them to the store.

use margay_resources::kv::{Caller, TokenHash};
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Tokens that wait for a report. A store has no more valid ones.
const USED_MAX: usize = 65_536;

/// The tokens that were used since the last report. Queries change nothing, so the store cannot see that by itself.
#[derive(Default)]
pub(super) struct UsedTokens(Mutex<BTreeSet<TokenHash>>);

impl UsedTokens {
    /// The store has known this caller.
    pub(super) fn note(&self, caller: Caller<'_>) {
        if let Caller::Token(token) = caller {
            let mut all = self.all();
            if all.len() < USED_MAX {
                all.insert(token);
            }
        }
    }

    /// Returns the tokens that were noted since the last call.
    pub(super) fn take(&self) -> Vec<TokenHash> {
        Vec::from_iter(std::mem::take(&mut *self.all()))
    }

    fn all(&self) -> MutexGuard<'_, BTreeSet<TokenHash>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
