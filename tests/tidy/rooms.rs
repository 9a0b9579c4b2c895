//! Which room of a module or crate may import which: the order inside, as `layers` has it for the modules.
//!
//! ```text
//!     src/command/verbs/dev/folder.rs        module `command`, room `verbs`
//!                                            module `command/verbs`, room `dev`
//! ```
//!
//! A room is a file or folder directly in the folder of its module. Files of one room may import each other. The
//! module's `mod.rs` is its table of contents: it names every room, and no room names it. Test code may import
//! anything.
//!
//! In the modules of [`WITHOUT_CIRCLES`] no two files import each other either, not even by way of others: a reader can
//! begin with one that imports nothing, and understand each by those before it.

use crate::source::{Finding, Source, demand_nothing, rust_files, words};
use std::collections::{BTreeMap, BTreeSet};

/// One row of the table.
struct Room {
    /// A folder under `src`.
    module: &'static str,
    /// A file or folder in it; `*` for all that have no row of their own.
    room: &'static str,
    /// Other rooms of the module. `*` stands for all under `*`: rooms under it import each other
    /// only if they are named.
    may_import: &'static [&'static str],
}

const fn room(
    module: &'static str,
    room: &'static str,
    may_import: &'static [&'static str],
) -> Room {
    Room {
        module,
        room,
        may_import,
    }
}

const ROOMS: [Room; 69] = [
    room("command", "build", &[]),
    room("command", "arguments", &["help", "verbs", "terminal"]),
    room("command", "help", &[]),
    room("command", "verbs", &["cluster", "local", "terminal"]),
    room("command", "cluster", &["terminal"]),
    room("command", "local", &["terminal"]),
    room("command", "terminal", &[]),
    // A cluster on one machine is made of what operators do by hand for a real one.
    room(
        "command/verbs",
        "dev",
        &["bootstrap", "etcd", "format", "gateway"],
    ),
    // The check of settings is the first step of a start.
    room("command/verbs", "check", &["run"]),
    // A node can do by itself what operators do by hand.
    room(
        "command/verbs",
        "run",
        &["bootstrap", "etcd", "format", "gateway"],
    ),
    // Units and settings have the options of the verbs that they stand for, and settings are checked against an import.
    room(
        "command/verbs",
        "generate",
        &["backup", "bootstrap", "etcd", "gateway"],
    ),
    // A bundle has what `status` prints.
    room("command/verbs", "debug", &["status"]),
    // A door can set the limit of its keyspace. It waits for its cluster in the same way as a gateway.
    room("command/verbs", "etcd", &["door_start", "keyspace"]),
    room("command/verbs", "gateway", &["door_start"]),
    // A worker's command runs under the guard of `margay lock`.
    room("command/verbs", "queue", &["lock"]),
    // The files of a stopped node are read in one way.
    // A restore can end with other options, and with grants.
    room(
        "command/verbs",
        "backup",
        &["access", "inspect", "keyspace"],
    ),
    room("command/verbs", "*", &[]),
    room(
        "shard",
        "turn",
        &[
            "control", "repair", "replica", "parts", "capacity", "stored",
        ],
    ),
    room(
        "shard",
        "control",
        &["repair", "replica", "parts", "capacity", "stored"],
    ),
    room(
        "shard",
        "repair",
        &["replica", "parts", "capacity", "stored"],
    ),
    room("shard", "replica", &["parts", "capacity", "stored"]),
    room("shard", "parts", &["capacity", "stored"]),
    room("shard", "capacity", &[]),
    room("shard", "stored", &[]),
    room(
        "runtime",
        "cores",
        &["sockets", "cold", "kernel", "host", "*"],
    ),
    room("runtime", "sockets", &["cold", "kernel", "*"]),
    room("runtime", "cold", &["kernel", "host", "*"]),
    room("runtime", "kernel", &["*"]),
    room("runtime", "host", &["*"]),
    // What all of them use, such as the clock and the errors.
    room("runtime", "*", &["*"]),
    // One replica: its messages, its state, and the protocol, in one `impl Replica` block for each part.
    room("raft", "interface", &[]),
    room("raft", "state", &["interface"]),
    room("raft", "replica", &["state", "interface"]),
    room("raft", "*", &["replica", "state", "interface"]),
    room(
        "simulation",
        "run",
        &[
            "world", "plan", "checkers", "users", "node", "faults", "disk", "*",
        ],
    ),
    room(
        "simulation",
        "world",
        &["plan", "checkers", "users", "node", "faults", "disk", "*"],
    ),
    room("simulation", "plan", &["users", "faults", "*"]),
    room("simulation", "checkers", &["users", "node", "faults", "*"]),
    room("simulation", "users", &["faults", "*"]),
    room("simulation", "node", &["faults", "disk", "*"]),
    room("simulation", "faults", &["*"]),
    room("simulation", "disk", &[]),
    room("simulation", "*", &[]),
    // Authors of machines use `interface` and `shared`. The host uses everything except `testing`.
    room(
        "machine",
        "testing",
        &[
            "host",
            "interface",
            "kept",
            "results",
            "entries",
            "encoding",
            "*",
        ],
    ),
    room(
        "machine",
        "host",
        &[
            "encoding",
            "interface",
            "kept",
            "sessions",
            "shared",
            "results",
            "entries",
            "*",
        ],
    ),
    room(
        "machine",
        "interface",
        &[
            "encoding", "kept", "sessions", "shared", "results", "entries", "*",
        ],
    ),
    room("machine", "kept", &["encoding", "shared", "entries", "*"]),
    room(
        "machine",
        "sessions",
        &["encoding", "shared", "results", "entries", "*"],
    ),
    room("machine", "results", &["shared", "entries"]),
    room("machine", "shared", &["encoding", "*"]),
    room("machine", "entries", &[]),
    room("machine", "encoding", &["*"]),
    room("machine", "*", &[]),
    room("storage/recovery", "reading", &[]),
    room("storage/recovery", "analysis", &["reading"]),
    room("storage/recovery", "*", &["analysis", "reading"]),
    room(
        "loadgen",
        "studies",
        &[
            "run", "load", "reports", "servers", "host", "latency", "plan", "options", "*",
        ],
    ),
    room(
        "loadgen",
        "run",
        &[
            "load", "reports", "checks", "servers", "host", "latency", "plan", "options", "*",
        ],
    ),
    room(
        "loadgen",
        "load",
        &[
            "reports", "checks", "servers", "host", "latency", "plan", "options", "*",
        ],
    ),
    room(
        "loadgen",
        "reports",
        &["servers", "host", "latency", "plan", "options", "*"],
    ),
    room(
        "loadgen",
        "etcd",
        &[
            "studies", "run", "load", "reports", "latency", "plan", "options", "*",
        ],
    ),
    room(
        "loadgen",
        "tune",
        &[
            "studies", "run", "reports", "servers", "host", "plan", "options", "*",
        ],
    ),
    room("loadgen", "checks", &["servers", "options", "*"]),
    room("loadgen", "servers", &["plan", "options", "*"]),
    room("loadgen", "host", &["latency", "plan", "options", "*"]),
    room("loadgen", "latency", &["plan"]),
    room("loadgen", "plan", &[]),
    room("loadgen", "options", &["plan"]),
    room("loadgen", "*", &["plan", "options", "*"]),
];

/// Modules in which files import each other in one direction only.
const WITHOUT_CIRCLES: [&str; 12] = [
    "client",
    "command",
    "config",
    "doors",
    "loadgen",
    "machine",
    "raft",
    "resources",
    "runtime",
    "simulation",
    "storage",
    "wire",
];

/// Files that are one idea, and may import each other: their names under `src`, and the idea.
const ONE_IDEA: [(&str, &str, &str); 6] = [
    (
        "client/drivers/tokio/client",
        "client/drivers/tokio/session",
        "a client opens sessions, and they send through it",
    ),
    (
        "client/handles/client",
        "client/handles/keyspace",
        "a client finds keyspaces, and they call through it",
    ),
    (
        "client/handles/client",
        "client/handles/session",
        "a client finds sessions, and they call through it",
    ),
    (
        "resources/map",
        "resources/map/catch_up",
        "a machine names its queries, and each reads its state",
    ),
    (
        "resources/map",
        "resources/map/list",
        "a machine names its queries, and each reads its state",
    ),
    (
        "resources/map",
        "resources/map/watch",
        "the machine lists its operations, and these read and change its state",
    ),
];

const REMEDY: &str =
    "move what both need into a room below, or change the order in tests/tidy/rooms.rs";

/// An import of one file of `src` by another.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Arrow<'a> {
    from: &'a str,
    line: usize,
    to: &'a str,
}

/// Folders that are crates of their own: there, `crate::` is the folder, and `lib.rs` or `main.rs` its contents.
const CRATES: [&str; 10] = [
    "client",
    "command",
    "doors",
    "loadgen",
    "machine",
    "raft",
    "resources",
    "simulation",
    "types",
    "wire",
];

/// The path of a file's module, under `src`, `src/engine` or `src/node`: `command/verbs/dev` for its `mod.rs`.
fn module_of(path: &str) -> Option<&str> {
    let name = path.strip_suffix(".rs")?;
    let tops = ["src/engine/", "src/node/", "src/"];
    let name = match tops.iter().find_map(|top| name.strip_prefix(top)) {
        Some(name) => name,
        None => name.starts_with("loadgen/").then_some(name)?,
    };
    let is_crate = |folder: &&str| CRATES.contains(folder);
    let contents = ["/lib", "/main"].iter();
    let mut folders = contents.filter_map(|file| name.strip_suffix(file));
    let folder = folders.find(is_crate);
    Some(folder.unwrap_or(name.strip_suffix("/mod").unwrap_or(name)))
}

/// The room of `module` that a file's module belongs to: nothing for what lies elsewhere, and for the `mod.rs`.
fn room_of<'a>(module: &str, file: &'a str) -> Option<&'a str> {
    let inside = file.strip_prefix(module)?.strip_prefix('/')?;
    inside.split('/').next()
}

fn row(module: &str, name: &str) -> Option<&'static Room> {
    let mut rows = ROOMS.iter().filter(|row| row.module == module);
    rows.clone()
        .find(|row| row.room == name)
        .or_else(|| rows.find(|row| row.room == "*"))
}

/// What a file says before its tests.
fn code_of(source: &Source) -> &str {
    let end = source.code.find("\nmod tests {");
    &source.code[..end.unwrap_or(source.code.len())]
}

/// Every path that `code` has after `at`: one, or each of a group in braces, as segments.
fn paths_after(rest: &str) -> Vec<Vec<&str>> {
    let rest = rest.trim_start();
    if let Some(group) = rest.strip_prefix('{') {
        let (mut depth, mut start, mut paths) = (0_usize, 0, Vec::new());
        for (at, letter) in group.char_indices() {
            let is_end = depth == 0 && letter == '}';
            if is_end || depth == 0 && letter == ',' {
                paths.extend(paths_after(&group[start..at]));
                start = at + 1;
            }
            match letter {
                _ if is_end => break,
                '{' => depth += 1,
                '}' => depth -= 1,
                _ => {}
            }
        }
        return paths;
    }
    let end = rest.find(|letter: char| !(letter.is_alphanumeric() || letter == '_'));
    let (name, rest) = rest.split_at(end.unwrap_or(rest.len()));
    if name.is_empty() {
        return Vec::new();
    }
    match rest.strip_prefix("::") {
        Some(rest) => {
            let mut paths = paths_after(rest);
            paths.iter_mut().for_each(|path| path.insert(0, name));
            if paths.is_empty() {
                vec![vec![name]]
            } else {
                paths
            }
        }
        None => vec![vec![name]],
    }
}

/// The file that a path from `module` leads to: the deepest one that there is.
fn target<'a>(module: &str, path: &[&str], files: &BTreeSet<&'a str>) -> Option<&'a str> {
    let mut place: Vec<&str> = module.split('/').collect();
    for name in path {
        match *name {
            "crate" => place.truncate(usize::from(CRATES.contains(&place[0]))),
            "super" => drop(place.pop()),
            "self" => {}
            name => place.push(name),
        }
    }
    while !place.is_empty() {
        if let Some(file) = files.get(place.join("/").as_str()) {
            return Some(file);
        }
        place.pop();
    }
    None
}

/// How many modules written as `mod x { .. }` are open at the end of `code`.
fn inline_modules(code: &str) -> usize {
    let mut open = Vec::new();
    for (at, letter) in code.char_indices() {
        match letter {
            '{' => {
                let line = code[..at].rsplit('\n').next().unwrap_or_default();
                open.push(line.split_whitespace().any(|word| word == "mod"));
            }
            '}' => drop(open.pop()),
            _ => {}
        }
    }
    open.into_iter().filter(|is_module| *is_module).count()
}

/// Which files a file imports. `files` are the modules of the library.
fn arrows<'a>(source: &'a Source, files: &BTreeSet<&'a str>) -> Vec<Arrow<'a>> {
    let Some(from) = module_of(&source.path).filter(|_| !source.is_test()) else {
        return Vec::new();
    };
    let code = code_of(source);
    let is_start = |at: &usize| {
        let before = code[..*at].trim_end();
        // `super::super::x` begins once, and `pub(in crate::x)` imports nothing. `$crate` is the crate of a caller.
        !["::", "(in", "$"].iter().any(|end| before.ends_with(end))
    };
    let roots = ["crate::", "super::", "self::"].into_iter();
    let mut starts: Vec<usize> = roots.flat_map(|root| words(code, root)).collect();
    // A child is named without a root.
    let children = files.iter().filter_map(|file| {
        let (parent, name) = file.rsplit_once('/')?;
        (parent == from).then(|| format!("{name}::"))
    });
    for child in children {
        starts.extend(words(code, &child));
    }
    let mut found = BTreeSet::new();
    for at in starts.into_iter().filter(is_start) {
        let inline = inline_modules(&code[..at]);
        for mut path in paths_after(&code[at..]) {
            let ups = path.iter().take_while(|name| **name == "super").count();
            path.drain(..ups.min(inline));
            if let Some(to) = target(from, &path, files).filter(|to| *to != from) {
                let line = code[..at].matches('\n').count() + 1;
                found.insert(Arrow { from, line, to });
            }
        }
    }
    found.into_iter().collect()
}

fn against_the_table(source: &Source, files: &BTreeSet<&str>) -> Vec<Finding> {
    let mut modules: Vec<&str> = ROOMS.iter().map(|row| row.module).collect();
    modules.dedup();
    let mut findings = Vec::new();
    for module in modules {
        let Some(name) = module_of(&source.path).and_then(|file| room_of(module, file)) else {
            continue;
        };
        let Some(row) = row(module, name) else {
            let rule = format!("room `{name}` of `{module}` is not in the table");
            findings.push(source.finding(1, rule, "give it a row in tests/tidy/rooms.rs"));
            continue;
        };
        for arrow in arrows(source, files) {
            let is_contents = arrow.to == module;
            let other = room_of(module, arrow.to).filter(|other| *other != name);
            let may_import = |other: &str| {
                let known = self::row(module, other).map_or(other, |row| row.room);
                row.may_import.contains(&other) || row.may_import.contains(&known)
            };
            if is_contents || other.is_some_and(|other| !may_import(other)) {
                let rule = format!("`{module}/{name}` may not import `{}`", arrow.to);
                findings.push(source.finding(arrow.line, rule, REMEDY));
            }
        }
    }
    findings
}

/// Files that import each other, directly or by way of others, each with all that it is in a circle with.
fn circles<'a>(arrows: &[Arrow<'a>]) -> BTreeSet<Vec<&'a str>> {
    let mut reached: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let is_one_idea = |arrow: &Arrow<'_>| {
        let pair = |(one, other, _): &(&str, &str, &str)| {
            (*one, *other) == (arrow.from, arrow.to) || (*other, *one) == (arrow.from, arrow.to)
        };
        ONE_IDEA.iter().any(pair)
    };
    for arrow in arrows.iter().filter(|arrow| !is_one_idea(arrow)) {
        reached.entry(arrow.from).or_default().insert(arrow.to);
    }
    let starts: Vec<&str> = reached.keys().copied().collect();
    for by_way_of in &starts {
        let further = reached[by_way_of].clone();
        for known in reached.values_mut() {
            if known.contains(by_way_of) {
                known.extend(&further);
            }
        }
    }
    let circle = |start: &&'a str| {
        let known = &reached[start];
        let is_back = |other: &&&str| reached.get(**other).is_some_and(|it| it.contains(start));
        let circle: Vec<&str> = known.iter().filter(is_back).copied().collect();
        (!circle.is_empty()).then_some(circle)
    };
    starts.iter().filter_map(circle).collect()
}

/// The modules of the library, by their paths under `src`.
fn modules(sources: &[Source]) -> BTreeSet<&str> {
    sources
        .iter()
        .filter_map(|source| module_of(&source.path))
        .collect()
}

#[test]
fn rooms_import_only_those_below_them() {
    let files = modules(rust_files());
    let sources = rust_files().iter();
    let findings: Vec<Finding> = sources
        .flat_map(|source| against_the_table(source, &files))
        .collect();
    demand_nothing(&findings);
}

#[test]
fn files_import_each_other_in_one_direction_only() {
    let files = modules(rust_files());
    for module in WITHOUT_CIRCLES {
        let folder = format!("{module}/");
        let is_inside =
            |it: &&Source| module_of(&it.path).is_some_and(|it| it.starts_with(&folder));
        let sources = rust_files().iter().filter(is_inside);
        let arrows: Vec<Arrow<'_>> = sources.flat_map(|source| arrows(source, &files)).collect();
        let circles = circles(&arrows);
        assert!(!arrows.is_empty(), "`{module}` has no files");
        assert!(circles.is_empty(), "import each other: {circles:#?}");
    }
    assert!(ONE_IDEA.iter().all(|(_, _, idea)| !idea.is_empty()));
}

#[test]
fn an_import_against_the_order_is_found_however_it_is_written() {
    let files = BTreeSet::from([
        "command",
        "command/terminal",
        "command/terminal/table",
        "command/verbs",
        "command/verbs/dev",
        "command/verbs/format",
    ]);
    let found = |path, text| against_the_table(&Source::new(path, text), &files).len();
    for text in [
        "use crate::verbs::dev::Dev;",
        "use crate::{terminal::{self, table}, verbs::Verb};",
        "use super::super::verbs::Verb;",
        "fn f() { crate::verbs::go() }",
        "use crate::Program;",
    ] {
        assert_eq!(found("src/command/terminal/table.rs", text), 1, "{text}");
    }
    let good = "use crate::terminal::table; pub(in crate::verbs) mod a;";
    assert_eq!(found("src/command/verbs/dev/mod.rs", good), 0);
    assert_eq!(
        found("src/command/verbs/dev/mod.rs", "use super::format::F;"),
        0
    );
    assert_eq!(
        found("src/command/verbs/format.rs", "use super::dev::Dev;"),
        1
    );
    let test = "\nmod tests {\nuse crate::verbs::Verb;\n}";
    assert_eq!(found("src/command/terminal/table.rs", test), 0);
    assert_eq!(found("src/command/attic.rs", ""), 1, "a room without a row");
}

#[test]
fn a_circle_is_found_by_way_of_others() {
    let arrow = |from, to| Arrow { from, line: 1, to };
    let line = [arrow("a", "b"), arrow("b", "c"), arrow("a", "c")];
    assert!(circles(&line).is_empty());
    let circle = [
        arrow("a", "b"),
        arrow("b", "c"),
        arrow("c", "a"),
        arrow("d", "a"),
    ];
    assert_eq!(circles(&circle), BTreeSet::from([vec!["a", "b", "c"]]));
}
