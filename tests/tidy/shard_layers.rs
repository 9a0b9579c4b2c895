//! `rooms` sees to it that imports in the shard point down. A call needs no import if it is that of a method, so the
//! methods of a type stay in its layer. Traits and shared cells could hide such a call, too, and are counted.

use crate::source::{Source, rust_files, words};

/// The layer of each file, and its code without tests.
fn layered(sources: &[Source]) -> impl Iterator<Item = (&str, &str)> {
    sources.iter().filter(|it| !it.is_test()).filter_map(|it| {
        let (layer, _) = it.path.strip_prefix("src/engine/shard/")?.split_once('/')?;
        Some((layer, it.code.split("\nmod tests {").next()?))
    })
}

/// The type to which this line begins to add methods.
fn extended(line: &str) -> Option<&str> {
    let head = line.trim().strip_prefix("impl")?.strip_suffix(" {")?;
    let name = head.split_once("> ").map_or(head, |it| it.1).trim();
    name.split('<').next().filter(|_| !head.contains(" for "))
}

/// The types that have methods in another layer, each with that layer.
fn strays(sources: &[Source]) -> Vec<(&str, &str)> {
    let is_at_home = |name: &str, layer: &str| {
        let declared = ["struct", "enum", "type"].map(|kind| format!("{kind} {name}"));
        let mut files = layered(sources).filter(|it| it.0 == layer);
        files.any(|(_, code)| declared.iter().any(|it| words(code, it).next().is_some()))
    };
    let all = layered(sources)
        .flat_map(|(layer, code)| code.lines().filter_map(extended).map(move |it| (it, layer)));
    all.filter(|(name, layer)| !is_at_home(name, layer))
        .collect()
}

#[test]
fn the_methods_of_a_type_are_in_its_layer() {
    assert_eq!(strays(rust_files()), []);
}

#[test]
fn nothing_new_can_carry_a_call_upwards() {
    let count = |word| {
        layered(rust_files())
            .map(|it| it.1.matches(word).count())
            .sum::<usize>()
    };
    assert_eq!(
        ["trait ", "dyn ", "RefCell<"].map(count),
        [4, 3, 1],
        "return a value to the layer above"
    );
}

#[test]
fn a_method_in_another_layer_is_found() {
    let sources = [
        ("replica/a", "struct Group;\nimpl Group {\n}"),
        (
            "turn/b",
            "struct Groups;\nimpl<S: Environment> Group<S> {\n}\nimpl Task for Group {\n}",
        ),
    ];
    let sources =
        sources.map(|(path, text)| Source::new(&format!("src/engine/shard/{path}.rs"), text));
    assert_eq!(strays(&sources), [("Group", "turn")]);
}
