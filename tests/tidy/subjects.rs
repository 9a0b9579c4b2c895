//! The state of a subject of the shard is private to it, so all that can change it is in one file or folder.
//!
//! Whatever lies directly in a layer of `shard` is a subject, unless [`PARTS`] names it. The compiler
//! enforces visibility; this rule sees to it that nobody widens it, or goes round it with a loose field in one of the
//! [`HOLDERS`].

use crate::source::{Finding, Source, demand_nothing, rust_files};

/// What all subjects use.
const PARTS: [&str; 5] = ["boot", "cold", "facts", "links", "requests"];

/// The structs that hold the state of subjects, and lend it to them.
const HOLDERS: [&str; 7] = [
    "Shard",
    "ShardContext",
    "SystemGroup",
    "Group",
    "Leader",
    "LeaderState",
    "MachineInstance",
];

/// Structs with open fields that are nobody's state: name, and what it is.
const PLAIN_DATA: [(&str, &str); 8] = [
    ("Counts", "what a shard has counted"),
    ("ShardSample", "a copy of a shard's own numbers"),
    ("Inventory", "sums over the replicas of a shard"),
    ("KeyspaceInventory", "the same for one keyspace"),
    ("Notice", "a line for the node's log"),
    ("ReplicaView", "what the simulator sees of a replica"),
    ("NodeStates", "what shard 0 tells all shards of the nodes"),
    ("TimingSettings", "the same for timeouts"),
];

/// Open fields of holders that have no type of their own: they belong to the turn or to the replica as a whole.
const LOOSE_FIELDS: [&str; 8] = [
    "answers",
    "applied_configuration",
    "effects",
    "log_failure",
    "now_ns",
    "pending_ticks",
    "requests",
    "turns",
];

/// How the types begin whose contents anybody can change.
const OPEN_TYPES: [&str; 8] = ["bool", "u", "i", "(", "Option<", "Vec", "BTree", "String"];

/// The rest of a line that begins with a visibility wider than the subject.
fn opened(line: &str, is_root: bool) -> Option<&str> {
    let wide = ["pub ", "pub(crate) ", "pub(in crate::shard) "];
    // For the root of a subject, `super` is the whole layer.
    let mut wide = wide.into_iter().chain(is_root.then_some("pub(super) "));
    wide.find_map(|visibility| line.trim_start().strip_prefix(visibility))
}

fn open_state(source: &Source) -> Vec<Finding> {
    let Some(inside) = source.path.strip_prefix("src/engine/shard/") else {
        return Vec::new();
    };
    // `stored` has only records, and the files of `repair` are one subject.
    let inside = match inside.split_once('/') {
        None | Some(("stored", _)) => return Vec::new(),
        Some(("repair", rest)) if !rest.contains('/') => inside,
        Some((_, rest)) => rest,
    };
    let inside = inside.strip_prefix("pressure/").unwrap_or(inside);
    let (subject, file) = inside.split_once('/').unwrap_or((inside, "mod.rs"));
    if PARTS.contains(&subject.trim_end_matches(".rs")) {
        return Vec::new();
    }
    let (is_root, mut name, mut findings) = (file == "mod.rs", "", Vec::new());
    for (line, code) in source.code_lines() {
        if let Some((_, rest)) = code.split_once("struct ") {
            name = rest.split(['<', '(', ' ', ';']).next().unwrap_or_default();
        }
        // The fields of a tuple struct are on its own line.
        let tuple = code
            .split_once("struct ")
            .and_then(|(_, rest)| rest.split_once('('));
        let mut places = tuple.into_iter().flat_map(|(_, fields)| fields.split(','));
        let field = opened(code, is_root).and_then(|rest| rest.split_once(": "));
        let field = field.filter(|(field, _)| !field.contains([' ', '(']));
        let field = field.or_else(|| places.find_map(|it| Some(("0", opened(it, is_root)?))));
        let Some((field, kind)) = field else { continue };
        if HOLDERS.contains(&name) {
            if OPEN_TYPES.iter().any(|open| kind.starts_with(open))
                && !LOOSE_FIELDS.contains(&field)
            {
                let rule = format!("`{name}::{field}` is state that belongs to no subject");
                findings.push(source.finding(line, rule, "put it into the struct of its subject"));
            }
        } else if PLAIN_DATA.iter().all(|(plain, _)| *plain != name) {
            let rule = format!("`{name}::{field}` is visible outside of `{subject}`");
            findings.push(source.finding(
                line,
                rule,
                "move the code that needs it into the subject",
            ));
        }
    }
    findings
}

#[test]
fn the_state_of_a_subject_is_private_to_it() {
    let findings: Vec<Finding> = rust_files().iter().flat_map(open_state).collect();
    demand_nothing(&findings);
}

#[test]
fn every_struct_that_the_tables_name_is_there() {
    let is_there = |name: &str| {
        let mut sources = rust_files()
            .iter()
            .filter(|it| it.is_in(&["src/engine/shard/"]));
        let declared = [format!("struct {name} "), format!("struct {name}<")];
        sources.any(|source| declared.iter().any(|it| source.code.contains(it)))
    };
    for name in HOLDERS.into_iter().chain(PLAIN_DATA.map(|(name, _)| name)) {
        assert!(is_there(name), "{name}");
    }
}

#[test]
fn open_state_is_found() {
    let found = |path: &str, text: &str| open_state(&Source::new(path, text)).len();
    let with = |visibility: &str| format!("struct Scrub {{\n    {visibility}next_ns: u64,\n}}");
    for visibility in ["pub ", "pub(crate) ", "pub(in crate::shard) "] {
        assert_eq!(
            found(
                "src/engine/shard/replica/cleaning/relocation.rs",
                &with(visibility)
            ),
            1
        );
        assert_eq!(
            found("src/engine/shard/parts/links/peers.rs", &with(visibility)),
            0
        );
    }
    assert_eq!(
        found("src/engine/shard/replica/cleaning/relocation.rs", &with("")),
        0
    );
    assert_eq!(
        found("src/engine/shard/control/audit.rs", &with("pub(super) ")),
        1
    );
    assert_eq!(
        found(
            "src/engine/shard/replica/cleaning/relocation.rs",
            &with("pub(super) ")
        ),
        0
    );
    assert_eq!(
        found(
            "src/engine/shard/replica/cleaning/mod.rs",
            &with("pub(super) ")
        ),
        1
    );
    assert_eq!(
        found(
            "src/engine/shard/replica/new_subject.rs",
            &with("pub(super) ")
        ),
        1
    );
    assert_eq!(
        found(
            "src/engine/shard/replica/pressure/space.rs",
            "struct Free(u8, pub(crate) bool);"
        ),
        1
    );
    assert_eq!(
        found(
            "src/engine/shard/replica/pressure/space.rs",
            "pub(crate) fn check(log: &Log) {}"
        ),
        0
    );
}

#[test]
fn a_loose_field_of_a_holder_is_found() {
    let found = |field: &str| {
        let text = format!("pub struct Shard<S> {{\n    pub(crate) {field},\n}}");
        open_state(&Source::new("src/engine/shard/turn/shard.rs", &text)).len()
    };
    assert_eq!(found("places: Vec<NodeReplacement>"), 1);
    assert_eq!(found("is_draining: bool"), 1);
    assert_eq!(found("repairs: Repairs"), 0);
}
