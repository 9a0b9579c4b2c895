//! Builds the errors (`Failure`) with which a subcommand refuses to do what the user asked. Such an error is a list of
//! labelled values. It usually names the subject first, such as a node or a group, and then the reason.

use margay_engine::codes::{Code, Failure};
use std::fmt::Display;

/// A refusal under construction. It lacks the reason, which `because` adds.
pub(crate) struct RefusalBuilder(Failure);

/// Returns a refusal that has only a reason, and no subject.
pub(crate) fn because(reason: impl Display) -> Failure {
    RefusalBuilder(Failure::new(Code::Refused)).because(reason)
}

/// Begins a refusal whose subject is a node.
pub(crate) fn node(node: impl Display) -> RefusalBuilder {
    about("node", node)
}

/// Begins a refusal whose subject is a group.
pub(crate) fn group(group: impl Display) -> RefusalBuilder {
    about("group", group)
}

/// Begins a refusal whose subject is a keyspace.
pub(crate) fn keyspace(keyspace: impl Display) -> RefusalBuilder {
    about("keyspace", keyspace)
}

/// Begins a refusal whose subject is labelled with `kind`, such as `node`.
pub(crate) fn about(kind: &'static str, subject: impl Display) -> RefusalBuilder {
    RefusalBuilder(Failure::new(Code::Refused).with(kind, subject))
}

/// Returns the error for a subcommand that needs `--yes` as confirmation, but was run without it. `action_label` is the
/// label for `subject`, such as "would delete". `consequences` follows with the label "then".
pub(crate) fn without_yes(
    action_label: &'static str,
    subject: impl Display,
    consequences: &str,
) -> Failure {
    let failure = Failure::new(Code::Unconfirmed).with(action_label, subject);
    failure
        .with("then", consequences)
        .remedy("repeat with --yes")
}

impl RefusalBuilder {
    /// Adds a labelled value before the reason.
    pub(crate) fn with(self, key: &'static str, value: impl Display) -> Self {
        Self(self.0.with(key, value))
    }

    /// Adds the reason, which completes the refusal.
    pub(crate) fn because(self, reason: impl Display) -> Failure {
        self.0.with("reason", reason)
    }
}
