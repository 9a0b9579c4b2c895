//! The house rules that neither rustfmt nor clippy knows, checked by an ordinary test.
//!
//! Each rule is a function from source text to findings; it is run twice: on the tree, where it must find
//! nothing, and on a small bad sample, where it must find something. A finding names file, line, rule and
//! remedy. An exception is a named line in a table of the rule's file, with its reason.
//!
//! * `source` — what is looked at: files of the tree, and their text with comments and literals blanked.
//! * `layers` — who may import whom: the table of the architecture, as data.
//! * `rooms` — the same inside a module: which of its files and folders may import which.
//! * `subjects` — the state of a subject of the shard is private to it.
//! * `shard_layers` — no method or trait hides a call to a higher layer of the shard.
//! * `confined` — words that belong to one folder: sockets, files, clocks, `unsafe`.
//! * `layout` — headers, lengths, columns, leftovers.
//! * `codes` — a code in a message can be looked up.
//! * `manifests` — dependencies have reasons, pure crates stay pure.
//! * `reachable` — no file lies beside the tree of modules.
//! * `limits` — a limit is looked at.
//! * `questions` — what asks changes nothing.
//! * `names` — tests and files that documents and comments name are there.
//! * `headings` — links to headings lead somewhere, and the manual covers the programming model.

#[path = "tidy/source.rs"]
mod source;

#[path = "tidy/layers.rs"]
mod layers;

#[path = "tidy/rooms.rs"]
mod rooms;

#[path = "tidy/subjects.rs"]
mod subjects;

#[path = "tidy/shard_layers.rs"]
mod shard_layers;

#[path = "tidy/confined.rs"]
mod confined;

#[path = "tidy/layout.rs"]
mod layout;

#[path = "tidy/codes.rs"]
mod codes;

#[path = "tidy/manifests.rs"]
mod manifests;

#[path = "tidy/headings.rs"]
mod headings;

#[path = "tidy/reachable.rs"]
mod reachable;

#[path = "tidy/limits.rs"]
mod limits;

#[path = "tidy/questions.rs"]
mod questions;

#[path = "tidy/names.rs"]
mod names;

#[path = "tidy/lanes.rs"]
mod lanes;
