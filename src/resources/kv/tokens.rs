//! The tokens of users who have logged in. Times are log times.

use super::auth::TokenHash;
use super::bounds::{TOKENS_AT_ONCE_MAX, TOKENS_MAX};
use alloc::string::String;
use alloc::vec::Vec;
use margay_machine::shared;
use serde::{Deserialize, Serialize};

/// How long an idle token is valid. It is etcd's five minutes, and the time in which a door tells of a use.
pub(super) const IDLE_NS: u64 = 305_000_000_000;

/// Each token has its user, and the time at which it ends.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Tokens {
    tokens: shared::Map<TokenHash, (String, u64)>,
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

    pub(super) fn add(&mut self, token: TokenHash, user: String, deadline_ns: u64) {
        self.remove(&token);
        if self.tokens.len() >= TOKENS_MAX {
            self.expire(u64::MAX, 1);
        }
        self.tokens.insert(token, (user, deadline_ns));
        self.deadlines.insert((deadline_ns, token), ());
    }

    pub(super) fn keep(&mut self, tokens: &[TokenHash], deadline_ns: u64) {
        for token in tokens.iter().take(TOKENS_AT_ONCE_MAX) {
            if let Some(user) = self.remove(token) {
                self.add(*token, user, deadline_ns);
            }
        }
    }

    /// Ends up to `count` tokens whose time is over.
    pub(super) fn expire(&mut self, now_ns: u64, count: usize) {
        for _ in 0..count {
            let Some((&(_, token), ())) = self.deadlines.first().filter(|(it, ())| it.0 <= now_ns)
            else {
                return;
            };
            self.remove(&token);
        }
    }

    pub(super) fn end_all_of(&mut self, user: &str) {
        let own = self.tokens.iter().filter(|(_, (of, _))| of == user);
        for token in own.map(|(token, _)| *token).collect::<Vec<_>>() {
            self.remove(&token);
        }
    }

    fn remove(&mut self, token: &TokenHash) -> Option<String> {
        let (user, deadline_ns) = self.tokens.take(token)?;
        self.deadlines.remove(&(deadline_ns, *token));
        Some(user)
    }
}
