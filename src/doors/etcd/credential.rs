//! The identity that a caller has presented to the door: nothing, a token, or a name.

use margay_resources::kv::{Caller, TokenHash};
use std::sync::Arc;

/// What a call has shown.
#[derive(Clone, Debug, Default)]
pub(super) enum Credential {
    #[default]
    Nothing,
    Token(TokenHash),
    /// From a certificate, or from a token that was valid a moment ago.
    Name(Arc<str>),
}

impl Credential {
    /// `None` for the door itself.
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
