//! Checks whether the types of this binary decode the bytes of older types with their original meaning.
//!
//! The check compares two *shapes*. A shape describes a state machine's types as a graph with one node for each type.
//! Its *roots* are the types that the machine uses directly, each in a *role* such as command, output or state.
//!
//! The encoding identifies fields and variants by position and not by name, so renaming them is harmless. But if a name
//! appears at a different position than before, the field or variant has moved, and old bytes would be misread.

use crate::types::shape::{BYTES, ENUM, LIST, Node, Role, STRUCT, Shape, Variant};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

/// The differences between the types of a state machine in this binary and an older version of these types.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Comparison {
    /// Descriptions of the compatible changes: new operations, and new variants at the end of enums. Old bytes keep
    /// their meaning.
    pub additions: Vec<String>,
    /// Descriptions of the incompatible changes, after which old bytes would be misread or could not be used.
    pub breaks: Vec<String>,
    /// The ids of the commands that the older version lacks.
    pub(crate) new_commands: Vec<u16>,
    /// The name of each enum that has gained variants, with the index of its first new variant.
    pub(crate) new_variants: Vec<(String, usize)>,
}

/// Compares the shape `new` with the older shape `old`. Only those roots of `old` whose role `is_compared` accepts are
/// checked. Pass `None` if the older shape could not be decoded: that is reported as an incompatible change.
pub(crate) fn compare(
    old: Option<&Shape>,
    new: &Shape,
    is_compared: &dyn Fn(Role) -> bool,
) -> Comparison {
    let Some(old) = old.filter(|it| is_well_formed(it)) else {
        let breaks = ["the description of the older types is damaged".to_string()].into();
        return Comparison {
            breaks,
            ..Comparison::default()
        };
    };
    let mut walk = Walk {
        old,
        new,
        role: Role::State,
        seen: BTreeSet::new(),
        pending: Vec::new(),
        result: Comparison::default(),
    };
    let find_root = |shape: &Shape, role| shape.roots.iter().find(|it| it.0 == role).map(|it| it.1);
    for &(role, before) in old.roots.iter().filter(|it| is_compared(it.0)) {
        walk.role = role;
        match (before, find_root(new, role)) {
            (Some(before), Some(Some(now))) => walk.pending.push((before, now, String::new())),
            (_, None) if matches!(role, Role::Command(_)) => {
                walk.result.breaks.push(format!("{role} is gone"))
            }
            _ => {}
        }
        while let Some((before, now, path)) = walk.pending.pop() {
            walk.compare_nodes(before, now, &path);
        }
    }
    for &(role, _) in new.roots.iter().filter(|it| find_root(old, it.0).is_none()) {
        if let Role::Command(id) = role {
            walk.result.new_commands.push(id);
        }
        if matches!(role, Role::Command(_) | Role::Query(_)) {
            walk.result.additions.push(format!("{role} is new"));
        }
    }
    walk.result
}

/// Returns whether all node indexes in `shape` are in range. A shape is read from a disk or a file, so it may be
/// damaged.
fn is_well_formed(shape: &Shape) -> bool {
    let fields = shape
        .nodes
        .iter()
        .flat_map(|it| &it.variants)
        .flat_map(|it| &it.fields);
    let mut indexes = fields
        .map(|it| it.1)
        .chain(shape.roots.iter().map(|it| it.1))
        .flatten();
    indexes.all(|it| it < shape.nodes.len())
}

/// The state of a traversal of both shapes side by side.
struct Walk<'a> {
    old: &'a Shape,
    new: &'a Shape,
    /// The role of the root type that is being compared.
    role: Role,
    /// The pairs of an old and a new node index that were already compared.
    seen: BTreeSet<(usize, usize)>,
    /// The pairs that are still to be compared: the old node index, the new node index, and the field path that
    /// messages show.
    pending: Vec<(usize, usize, String)>,
    result: Comparison,
}

impl Walk<'_> {
    /// Compares the old node at index `before` with the new node at index `now`. `path` is the field path for messages.
    /// Adding or removing a single-field wrapper struct is compatible.
    fn compare_nodes(&mut self, before: usize, now: usize, path: &str) {
        let (old, new) = (&self.old.nodes[before], &self.new.nodes[now]);
        let is_named = !old.name.is_empty() && !new.name.is_empty();
        // Compare each pair of compound types only once. A primitive type is compared every time, so that a change is
        // reported for each field that has it.
        if !old.variants.is_empty() && !self.seen.insert((before, now)) {
            return;
        }
        let path = if is_named { &new.name } else { path };
        let (old_inner, new_inner) = (only_field(old), only_field(new));
        if old.form == new.form
            && (old.form != STRUCT || old_inner.is_some() == new_inner.is_some())
        {
            self.compare_variants(old, new, path);
        } else if let Some(inner) = old_inner.filter(|_| may_unwrap(old, new)) {
            self.pending.push((inner, now, path.to_string()));
        } else if let Some(inner) = new_inner.filter(|_| may_unwrap(new, old)) {
            self.pending.push((before, inner, path.to_string()));
        } else if old.form == new.form {
            self.compare_variants(old, new, path);
        } else if !(is_byte_sequence(self.old, old) && is_byte_sequence(self.new, new)) {
            self.report_break(path, &format!("was {}, and is {}", old.form, new.form));
        }
    }

    /// Compares the variants of two nodes of the same kind. A struct counts as one variant. Appending variants is
    /// compatible, unless an existing variant has also changed its name.
    fn compare_variants(&mut self, old: &Node, new: &Node, path: &str) {
        let names = |node: &Node| Vec::from_iter(node.variants.iter().map(|it| it.name.clone()));
        let (old_names, new_names) = (names(old), names(new));
        if let Some(moved) = find_moved(&old_names, &new_names, "variant") {
            return self.report_break(path, &moved);
        }
        let counts = (old_names.len(), new_names.len());
        let is_renamed = old_names
            .iter()
            .zip(&new_names)
            .any(|(old, new)| old != new && !old.is_empty() && !new.is_empty());
        if counts.1 < counts.0 || (counts.1 > counts.0 && is_renamed) {
            return self.report_break(
                path,
                &format!(
                    "had the variants {}, and has {}",
                    old_names.join(", "),
                    new_names.join(", ")
                ),
            );
        }
        if counts.1 > counts.0 {
            self.result.additions.push(format!(
                "`{}` has more variants: {}",
                new.name,
                new_names[counts.0..].join(", ")
            ));
            self.result.new_variants.push((new.name.clone(), counts.0));
        }
        for (before, now) in old.variants.iter().zip(&new.variants) {
            match new.form == ENUM {
                true => self.compare_fields(before, now, &format!("{path}::{}", now.name)),
                false => self.compare_fields(before, now, path),
            }
        }
    }

    /// Compares the fields of two variants, and queues their types for comparison. A field list may be incomplete, so
    /// different lengths are a break only if the shorter list is known to be complete (`is_whole`).
    fn compare_fields(&mut self, old: &Variant, new: &Variant, path: &str) {
        let names =
            |variant: &Variant| Vec::from_iter(variant.fields.iter().map(|it| it.0.clone()));
        let counts = (old.fields.len(), new.fields.len());
        if (old.is_whole && counts.1 > counts.0) || (new.is_whole && counts.1 < counts.0) {
            return self.report_break(
                path,
                &format!("had {} fields, and has {}", counts.0, counts.1),
            );
        }
        if let Some(moved) = find_moved(&names(old), &names(new), "field") {
            return self.report_break(path, &moved);
        }
        for ((_, before), (name, now)) in old.fields.iter().zip(&new.fields).rev() {
            let path = if name.is_empty() {
                path.to_string()
            } else {
                format!("{path}.{name}")
            };
            self.pending
                .extend(before.zip(*now).map(|(before, now)| (before, now, path)));
        }
    }

    fn report_break(&mut self, path: &str, change: &str) {
        let text = match path {
            "" => format!("{} {change}", self.role),
            _ => format!("in {}, `{path}` {change}", self.role),
        };
        if !self.result.breaks.contains(&text) {
            self.result.breaks.push(text);
        }
    }
}

/// Returns the node of the only field, if `node` is a struct with exactly one field. Such a struct is encoded like its
/// field.
fn only_field(node: &Node) -> Option<usize> {
    match &node.variants[..] {
        [
            Variant {
                fields,
                is_whole: true,
                ..
            },
        ] if node.form == STRUCT && fields.len() == 1 => fields[0].1,
        _ => None,
    }
}

/// Returns whether the single-field struct `wrapper` may be treated as a wrapper around `other`. Returns `false` if
/// `other` is a struct with the same name, because that is the same struct with fields added or removed.
fn may_unwrap(wrapper: &Node, other: &Node) -> bool {
    other.form != STRUCT || wrapper.name != other.name
}

/// Returns whether `node` is a byte string or a list of `u8`. Both have the same encoding. A list's node holds the
/// element type in its second variant.
fn is_byte_sequence(shape: &Shape, node: &Node) -> bool {
    let item = || node.variants.get(1)?.fields.first()?.1;
    node.form == BYTES
        || (node.form == LIST && item().is_some_and(|it| shape.nodes[it].form == "u8"))
}

/// Describes the first name that occurs in both lists but at different positions, if there is one. `noun` is the word
/// for the message: "field" or "variant".
fn find_moved(old: &[String], new: &[String], noun: &str) -> Option<String> {
    old.iter()
        .enumerate()
        .filter(|it| !it.1.is_empty())
        .find_map(|(before, name)| {
            let now = new
                .iter()
                .position(|it| it == name)
                .filter(|it| *it != before)?;
            Some(format!(
                "had the {noun} `{name}` at place {}, and has it at place {}",
                before + 1,
                now + 1
            ))
        })
}
