//! Builds the failures with which a subcommand reports a refusal. Such a failure usually names its subject first, such
//! as a node or a group, and then the reason.

use margay_engine::codes::{Code, Failure};
use std::fmt::Display;

/// A refusal that has its subject, but not yet its reason.
pub(crate) struct RefusalBuilder(Failure);

/// Returns a refusal that has only a reason, and no subject.
pub(crate) fn because(reason: impl Display) -> Failure {
    RefusalBuilder(Failure::new(Code::Refused)).because(reason)
}

pub(crate) fn node(node: impl Display) -> RefusalBuilder {
    about("node", node)
}

pub(crate) fn group(group: impl Display) -> RefusalBuilder {
    about("group", group)
}

pub(crate) fn keyspace(keyspace: impl Display) -> RefusalBuilder {
    about("keyspace", keyspace)
}

/// Begins a refusal whose subject is labelled with `kind`, such as `node`.
pub(crate) fn about(kind: &'static str, subject: impl Display) -> RefusalBuilder {
    RefusalBuilder(Failure::new(Code::Refused).with(kind, subject))
}

/// Returns the failure of a subcommand that needs `--yes` as confirmation. `would` names the action that it would
/// perform on `subject`, and `then` describes the consequences.
pub(crate) fn without_yes(would: &'static str, subject: impl Display, then: &str) -> Failure {
    let failure = Failure::new(Code::Unconfirmed).with(would, subject);
    failure.with("then", then).remedy("repeat with --yes")
}

impl RefusalBuilder {
    /// Adds a fact before the reason.
    pub(crate) fn with(self, key: &'static str, value: impl Display) -> Self {
        Self(self.0.with(key, value))
    }

    pub(crate) fn because(self, reason: impl Display) -> Failure {
        self.0.with("reason", reason)
    }
}
