//! Chooses the keyspaces that `margay dev` creates for custom state machines, and builds example commands for them.
//!
//! A *custom* machine is one that the author of the binary has registered, as opposed to a built-in one.
//! `Catalog::is_own` tests for this. A machine is *described* if the catalog has a JSON schema for it, so that it can
//! be called from the shell.

use crate::terminal::shell_word;
use margay_json::{Catalog, Kind};

/// Returns the names of the custom machines that are described. `dev` creates a keyspace of the same name for each.
///
/// `dev` creates no keyspace for an undescribed machine. Users' scripts create such keyspaces, and would fail if the
/// name were already taken.
pub(super) fn described_names(catalog: &Catalog) -> Vec<&'static str> {
    let is_described = |name: &&str| catalog.is_own(name) && catalog.get(name).is_some();
    catalog.names().filter(is_described).collect()
}

/// Returns an example `keyspace create` command line for each undescribed custom machine.
pub(super) fn keyspace_create_examples(catalog: &Catalog) -> impl Iterator<Item = String> {
    let undescribed = catalog
        .names()
        .filter(|it| catalog.is_own(it) && catalog.get(it).is_none());
    undescribed.map(|name| format!("  margay keyspace create {name} --machine {name}"))
}

/// Returns example command lines for the machine `name`: `call` with its first command, `query` with its first query,
/// and `machine show`. Returns no lines if the machine is not described.
pub(super) fn call_examples(catalog: &Catalog, name: &str) -> Vec<String> {
    let Some(description) = catalog.get(name) else {
        return Vec::new();
    };
    let call = |(verb, kind)| {
        let operation = description
            .operations()
            .iter()
            .find(|it| it.kind() == kind)?;
        let input = Some(description.example(operation)).filter(|it| !it.is_null());
        let input = input.map(|it| shell_word::quoted(&it.to_string()));
        let (operation, input) = (
            shell_word::quoted(operation.name()),
            input.unwrap_or_default(),
        );
        Some(
            format!("  margay {verb} {name} {operation} {input}")
                .trim_end()
                .to_owned(),
        )
    };
    let calls = [("call", Kind::Command), ("query", Kind::Query)].into_iter();
    let show = format!("  margay machine show {name}");
    calls.filter_map(call).chain([show]).collect()
}
