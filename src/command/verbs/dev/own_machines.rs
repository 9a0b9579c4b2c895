//! The keyspaces that `dev` makes for the machines of the binary's author, and the calls that it suggests.

use crate::terminal::shell_word;
use margay_json::{Catalog, Kind};

/// The described ones of these machines. Their keyspaces get their names. Scripts that were written for the others
/// create keyspaces with those names themselves, and would be refused.
pub(super) fn machines(catalog: &Catalog) -> Vec<&'static str> {
    let is_described = |name: &&str| catalog.is_own(name) && catalog.get(name).is_some();
    catalog.names().filter(is_described).collect()
}

/// Lines that create keyspaces for the others.
pub(super) fn creations(catalog: &Catalog) -> impl Iterator<Item = String> {
    let others = catalog
        .names()
        .filter(|it| catalog.is_own(it) && catalog.get(it).is_none());
    others.map(|name| format!("  margay keyspace create {name} --machine {name}"))
}

/// Lines with the first command and the first query of a machine, if it is described.
pub(super) fn calls(catalog: &Catalog, name: &str) -> Vec<String> {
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
