//! Stores the login tokens of the users of a `kv` store. Deadlines refer to the Raft group's replicated clock, so all
//! replicas agree on them.

use super::auth::TokenHash;
use super::bounds::{TOKENS_AT_ONCE_MAX, TOKENS_MAX};
use alloc::string::String;
use alloc::vec::Vec;
use margay_machine::shared;
use serde::{Deserialize, Serialize};

/// The default time after which an unused token expires. It is etcd's five minutes, plus five seconds because the proxy
/// that serves etcd clients reports the use of a token with a delay.
pub(super) const IDLE_TIMEOUT_NS: u64 = 305_000_000_000;

/// The valid tokens, each with its user and its deadline.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Tokens {
    /// The user and the deadline of each token.
    tokens: shared::Map<TokenHash, (String, u64)>,
    /// The tokens in the order of their deadlines.
    deadlines: shared::Map<(u64, TokenHash), ()>,
}

impl Tokens {
    pub(super) fn user_of(&self, token: &TokenHash) -> Option<&str> {
        self.tokens.get(token).map(|(user, _)| user.as_str())
    }

    pub(super) fn first_deadline_ns(&self) -> Option<u64> {
        self.deadlines
            .first()
            .map(|((deadline_ns, _), ())| *deadline_ns)
    }

    /// Adds a token. If there are `TOKENS_MAX` tokens already, the token with the earliest deadline is removed.
    pub(super) fn add(&mut self, token: TokenHash, user: String, deadline_ns: u64) {
        self.remove(&token);
        if self.tokens.len() >= TOKENS_MAX {
            self.expire(u64::MAX, 1);
        }
        self.tokens.insert(token, (user, deadline_ns));
        self.deadlines.insert((deadline_ns, token), ());
    }

    /// Gives these tokens a new deadline. Ignores unknown tokens, and any beyond the first `TOKENS_AT_ONCE_MAX`.
    pub(super) fn renew(&mut self, tokens: &[TokenHash], deadline_ns: u64) {
        for token in tokens.iter().take(TOKENS_AT_ONCE_MAX) {
            if let Some(user) = self.remove(token) {
                self.add(*token, user, deadline_ns);
            }
        }
    }

    /// Removes up to `count` tokens whose deadline has passed.
    pub(super) fn expire(&mut self, now_ns: u64, count: usize) {
        for _ in 0..count {
            let Some((&(_, token), ())) = self.deadlines.first().filter(|(it, ())| it.0 <= now_ns)
            else {
                return;
            };
            self.remove(&token);
        }
    }

    pub(super) fn revoke_all_of(&mut self, user: &str) {
        let user_tokens = self.tokens.iter().filter(|(_, (owner, _))| owner == user);
        for token in user_tokens.map(|(token, _)| *token).collect::<Vec<_>>() {
            self.remove(&token);
        }
    }

    /// Removes a token, and returns the name of its user.
    fn remove(&mut self, token: &TokenHash) -> Option<String> {
        let (user, deadline_ns) = self.tokens.take(token)?;
        self.deadlines.remove(&(deadline_ns, *token));
        Some(user)
    }
}
