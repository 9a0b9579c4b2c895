//! Discovers the structure of a type by building sample values of it, without any input bytes.
//!
//! Rust has no reflection, but a type's `Deserialize` asks for its variants and fields one by one. The `Sampler`
//! answers these requests with made-up values, and records each type that it meets as a `Node`. `sampling_serde`
//! connects it to serde.
//!
//! Every compound type is treated like an enum. A struct has one variant. An option, a list or a map has two: empty and
//! non-empty.
//!
//! * A *run* is one attempt to build a sample.
//! * A *choice* is the variant that a run uses for a compound type, or the sample value that it uses for a primitive
//!   type.
//! * A *route* steers a run from the root type to a nested type. It alternates between variant indexes and field
//!   indexes. For example, `[2, 0, 1]` means: take variant 2 of the root, and in its field 0 take variant 1.
//!
//! For a node that is off the route, the sampler normally takes the choice that has worked before. If there is none,
//! repeated runs try the choices one after another. In this way the sampler gets past recursive types, and past types
//! that reject some values.

use crate::types::flaw::{Flaw, FlawCause};
use crate::types::shape::{BYTES, ENUM, LIST, MAP, Node, OPTION, STRUCT, TEXT, Variant};
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

/// The maximum number of values in one sample. A run that exceeds it is abandoned.
const VALUES_MAX: usize = 20_000;

/// The sample strings. They include strings that common types for times, numbers and URLs accept.
pub(crate) const TEXTS: [&str; 6] = ["", "a", "1", "2001-02-03T04:05:06Z", "2001-02-03", "a://b/"];
/// The sample byte strings. They have the lengths that common types for ids and hashes accept.
pub(crate) const BYTE_STRINGS: [&[u8]; 3] = [&[], &[1; 16], &[1; 32]];

/// The error that ends a run without a sample.
#[derive(Debug, thiserror::Error)]
#[error("no sample")]
pub struct Stop;

/// The state of the search for a working choice for one node.
struct NodeChoices {
    /// The number of possible choices: the variants of a compound type, or the sample values of a primitive type.
    choice_count: usize,
    /// The choice that has worked, or else the choice to try next.
    choice: usize,
    has_worked: bool,
    /// The names of an enum's variants as `Deserialize` lists them, which includes their aliases.
    listed: &'static [&'static str],
}

/// Builds sample values, and records the structure of all types that it has met so far.
#[derive(Default)]
pub struct Sampler {
    nodes: Vec<Node>,
    node_choices: Vec<NodeChoices>,
    /// Maps each type to its index in `nodes`. The key has three parts: the type's form (such as struct or list), the
    /// type's name, and the name of its serde visitor type.
    node_indexes: BTreeMap<(&'static str, &'static str, &'static str), usize>,
    pub(crate) exploration: Exploration,
    run: Run,
}

/// The findings of all runs for one root type, such as a command or the state.
#[derive(Default)]
pub(crate) struct Exploration {
    /// The index of each node that was met, with the route to it, in order of discovery.
    pub(crate) routes: Vec<(usize, Vec<usize>)>,
    pub(crate) flaws: Vec<Flaw>,
    /// Whether a type was met inside a value of the same type.
    pub(crate) is_recursive: bool,
}

/// The state of one attempt to build a sample.
#[derive(Default)]
struct Run {
    route: Vec<usize>,
    /// Whether nodes off the route prefer non-empty and non-zero values.
    prefers_nonempty: bool,
    /// The values that are under construction, outermost first, each as (node index, choice, index of the current
    /// field). The field index is `usize::MAX` until the first field begins.
    stack: Vec<(usize, usize, usize)>,
    /// The number of leading items of `stack` that are on the route.
    routed_depth: usize,
    /// The number of values that this run has begun.
    value_count: usize,
    /// Whether a node has moved on to its next choice, because its value could not be built in this run.
    has_new_choice: bool,
    /// The node index and the chosen variant of each enum in the sample.
    enums: Vec<(usize, usize)>,
    /// The type name under which a flaw of the next value is reported; see `Sampler::enter_field`.
    type_name: &'static str,
}

impl Sampler {
    /// Begins a run that follows `route`. `type_name` is the name of the root type.
    pub(crate) fn begin_run(
        &mut self,
        route: &[usize],
        prefers_nonempty: bool,
        type_name: &'static str,
    ) {
        self.run = Run {
            route: route.to_vec(),
            prefers_nonempty,
            type_name,
            ..Run::default()
        };
    }

    /// Returns whether the failed run is worth repeating, because a node will make a different choice.
    pub(crate) const fn has_new_choice(&self) -> bool {
        self.run.has_new_choice
    }

    pub(crate) fn node(&self, node_index: usize) -> &Node {
        &self.nodes[node_index]
    }

    /// Returns the name and the variant index of each enum in the last sample.
    pub(crate) fn enums(&self) -> impl Iterator<Item = (&str, usize)> {
        self.run
            .enums
            .iter()
            .map(|(node, variant)| (&*self.nodes[*node].name, *variant))
    }

    /// Records `name` as the name of a variant that the last sample contains. `position` is an index into the sequence
    /// that `enums` returns.
    pub(crate) fn name_variant(&mut self, position: usize, name: &str) {
        let (node, variant) = self.run.enums[position];
        self.nodes[node].variants[variant].name = name.to_string();
    }

    /// Returns the recorded nodes. Fills in an enum's variant names from the list that `Deserialize` gave, unless
    /// aliases make that list longer than the enum.
    pub(crate) fn into_nodes(mut self) -> Vec<Node> {
        for (node, node_choices) in self.nodes.iter_mut().zip(&self.node_choices) {
            if node.variants.len() == node_choices.listed.len() {
                node.variants
                    .iter_mut()
                    .zip(node_choices.listed)
                    .for_each(|(it, name)| it.name = name.to_string());
            }
        }
        self.nodes
    }

    /// Begins a value of the type that `key` identifies (see `node_indexes`), and returns the choice to use for it. For
    /// an enum, `listed` has the variant names.
    ///
    /// Fails if the run would recurse endlessly, if it exceeds `VALUES_MAX`, or if the type does not have the selected
    /// choice.
    pub(crate) fn enter(
        &mut self,
        key: (&'static str, &'static str, &'static str),
        listed: &'static [&'static str],
    ) -> Result<usize, Stop> {
        let node_index = self.find_or_add_node(key, listed);
        let (run, node_choices) = (&mut self.run, &self.node_choices[node_index]);
        if let Some(&(parent, variant, field)) = run.stack.last() {
            self.nodes[parent].variants[variant].fields[field].1 = Some(node_index);
        }
        if self.exploration.routes.iter().all(|it| it.0 != node_index) {
            let route = run.stack.iter().flat_map(|it| [it.1, it.2]);
            self.exploration.routes.push((node_index, route.collect()));
        }
        let depth = run.stack.len();
        let is_routed = run.routed_depth == depth
            && 2 * depth < run.route.len()
            && run
                .stack
                .last()
                .is_none_or(|it| it.2 == run.route[2 * depth - 1]);
        let same_type_ancestor = run.stack.iter().rposition(|it| it.0 == node_index);
        self.exploration.is_recursive |= same_type_ancestor.is_some();
        let choice = match key.0 {
            _ if is_routed => run.route[2 * depth],
            ENUM | STRUCT => node_choices.choice,
            _ if run.prefers_nonempty && same_type_ancestor.is_none() => node_choices.choice.max(1),
            _ => node_choices.choice,
        };
        let is_cycle = !is_routed
            && !node_choices.has_worked
            && same_type_ancestor
                .is_some_and(|at| at >= run.routed_depth && run.stack[at].1 == choice);
        run.value_count += 1;
        if is_cycle || run.value_count > VALUES_MAX || choice >= node_choices.choice_count {
            return Err(Stop);
        }
        run.routed_depth += usize::from(is_routed);
        run.stack.push((node_index, choice, usize::MAX));
        if key.0 == ENUM {
            run.enums.push((node_index, choice));
        }
        Ok(choice)
    }

    /// Begins the next field of the value that is under construction. `type_name` is the name under which a flaw of the
    /// field is reported. It is normally the name of the field's type. For a map's key, or the content of an option or
    /// a newtype struct, it is the name of the enclosing type.
    pub(crate) fn enter_field(&mut self, type_name: &'static str) {
        let (node, variant, field) = self.run.stack.last_mut().expect("a field is in a value");
        *field = field.wrapping_add(1);
        let fields = &mut self.nodes[*node].variants[*variant].fields;
        if fields.len() == *field {
            fields.push((String::new(), None));
        }
        self.run.type_name = type_name;
    }

    /// Ends a value. `is_built` says whether it could be built. `field_names` are the names of its fields, including
    /// their aliases.
    ///
    /// Until the node has a choice that works, this also updates its choice: a success can settle it, and a failure can
    /// move it on to the next one.
    pub(crate) fn leave(&mut self, is_built: bool, field_names: &[&str]) {
        let run = &mut self.run;
        let (node_index, choice, _) = run.stack.pop().expect("it was entered");
        let is_routed = run.routed_depth > run.stack.len();
        run.routed_depth = run.routed_depth.min(run.stack.len());
        let (node, node_choices) = (
            &mut self.nodes[node_index],
            &mut self.node_choices[node_index],
        );
        if let Some(variant) = node
            .variants
            .get_mut(choice)
            .filter(|it| is_built && !it.is_whole)
        {
            variant.is_whole = true;
            if variant.fields.len() == field_names.len() {
                variant
                    .fields
                    .iter_mut()
                    .zip(field_names)
                    .for_each(|(it, name)| it.0 = name.to_string());
            }
        }
        if node_choices.has_worked {
            return;
        }
        let uses_stored_choice = !is_routed && !run.prefers_nonempty;
        if is_built && (uses_stored_choice || node.form == ENUM) {
            (node_choices.choice, node_choices.has_worked) = (choice, true);
        } else if !is_built
            && uses_stored_choice
            && !run.has_new_choice
            && node_choices.choice + 1 < node_choices.choice_count
        {
            (node_choices.choice, run.has_new_choice) = (node_choices.choice + 1, true);
        }
    }

    /// Records that the enum under construction has no variant with the chosen index. This happens because the number
    /// of variants is estimated from a list of names that includes aliases.
    pub(crate) fn on_no_variant(&mut self) {
        let (node_index, variant, _) = *self.run.stack.last().expect("it is an enum");
        self.nodes[node_index].variants.truncate(variant);
        self.node_choices[node_index].choice_count = variant;
    }

    /// Records a flaw of the current type, and returns the error that ends the run. Called when the type asks for
    /// information that the encoding does not store.
    pub(crate) fn stop_with_flaw(&mut self, cause: FlawCause) -> Stop {
        self.record_flaw(Flaw::new(self.run.type_name, cause));
        Stop
    }

    /// Records a flaw, and returns the error that ends the run. Called when the current type asks for the name of a
    /// field or variant. Two attributes cause that:
    ///
    /// * `serde(tag, content)`: the current type is a helper that serde declares inside the enum's `deserialize`. Its
    ///   name looks like `<impl Deserialize for MyEnum>::deserialize::Helper`, from which the enum's name is extracted.
    /// * `serde(flatten)`: the current type is the struct itself.
    pub(crate) fn stop_on_identifier(&mut self) -> Stop {
        let impl_path = self.run.type_name.rsplit_once(">::deserialize::");
        match impl_path.and_then(|(it, _)| it.split_once(" for ")) {
            Some((_, enum_name)) => self.record_flaw(Flaw::new(enum_name, FlawCause::Tag)),
            None => self.record_flaw(Flaw::new(self.run.type_name, FlawCause::Flatten)),
        }
        Stop
    }

    pub(crate) fn record_flaw(&mut self, flaw: Flaw) {
        if !self.exploration.flaws.contains(&flaw) {
            self.exploration.flaws.push(flaw);
        }
    }

    fn find_or_add_node(
        &mut self,
        key: (&'static str, &'static str, &'static str),
        listed: &'static [&'static str],
    ) -> usize {
        let (form, name, _) = key;
        *self.node_indexes.entry(key).or_insert_with(|| {
            let (variants, choice_count) = match form {
                STRUCT => (1, 1),
                ENUM => (listed.len(), listed.len()),
                OPTION | LIST | MAP => (2, 2),
                TEXT => (0, TEXTS.len()),
                BYTES => (0, BYTE_STRINGS.len()),
                _ => (0, 2),
            };
            let variants = core::iter::repeat_with(Variant::default)
                .take(variants)
                .collect();
            self.nodes.push(Node {
                form: form.to_string(),
                name: name.to_string(),
                variants,
            });
            self.node_choices.push(NodeChoices {
                choice_count,
                choice: 0,
                has_worked: false,
                listed,
            });
            self.nodes.len() - 1
        })
    }
}
