//! The identity that a caller has presented to the etcd proxy: nothing, a token, or a user name.

use margay_resources::kv::{Caller, TokenHash};
use std::sync::Arc;

/// The identity that a caller has presented. This is an owned form of `Caller`.
#[derive(Clone, Debug, Default)]
pub(super) enum Credential {
    #[default]
    Nothing,
    Token(TokenHash),
    /// A user name, taken from a certificate or from a token that was valid when it was checked.
    Name(Arc<str>),
}

impl Credential {
    /// Returns the credential of `caller`, or `None` if the caller is the proxy itself (`Caller::Owner`).
    pub(super) fn of(caller: Caller<'_>) -> Option<Self> {
        match caller {
            Caller::Anonymous => Some(Self::Nothing),
            Caller::Token(token) => Some(Self::Token(token)),
            Caller::User(name) => Some(Self::Name(name.into())),
            Caller::Owner | _ => None,
        }
    }

    pub(super) fn caller(&self) -> Caller<'_> {
        match self {
            Self::Nothing => Caller::Anonymous,
            Self::Token(token) => Caller::Token(*token),
            Self::Name(name) => Caller::User(name),
        }
    }
}
