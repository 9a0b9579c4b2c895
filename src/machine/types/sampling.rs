//! Makes values of a type without any bytes: it answers what the type's `Deserialize` asks, and notes the questions.
//!
//! Each run follows a *route* to one variant of one type. Beside the route it takes what has worked before, or else
//! tries one variant after the other. So it gets past recursion, and past types that refuse some values.

use crate::types::flaw::{Flaw, FlawCause};
use crate::types::shape::{BYTES, ENUM, LIST, MAP, Node, OPTION, STRUCT, TEXT, Variant};
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

/// The values in one sample. Beyond this a run is given up.
const VALUES_MAX: usize = 20_000;

/// Texts that the usual types of times, numbers and addresses take.
pub(crate) const TEXTS: [&str; 6] = ["", "a", "1", "2001-02-03T04:05:06Z", "2001-02-03", "a://b/"];
/// The same for ids and hashes.
pub(crate) const BYTE_STRINGS: [&[u8]; 3] = [&[], &[1; 16], &[1; 32]];

/// Ends a run.
#[derive(Debug, thiserror::Error)]
#[error("no sample")]
pub struct Stop;

/// What is known of a node beside its shape.
struct NodeChoices {
    /// The number of variants, or of the samples of a number or a text.
    choices: usize,
    /// The choice that is tried next, until one has worked.
    choice: usize,
    has_worked: bool,
    /// The names of the variants, as `Deserialize` lists them: with their aliases.
    listed: &'static [&'static str],
}

/// The types that were met so far.
#[derive(Default)]
pub struct Sampler {
    nodes: Vec<Node>,
    node_choices: Vec<NodeChoices>,
    /// The nodes, by their form and the type of their visitor.
    numbers: BTreeMap<(&'static str, &'static str, &'static str), usize>,
    pub(crate) exploration: Exploration,
    run: Run,
}

/// What the runs for one role have found.
#[derive(Default)]
pub(crate) struct Exploration {
    /// The nodes in the order in which they were met, each with its route: a variant, a field, a variant, and so on.
    pub(crate) routes: Vec<(usize, Vec<usize>)>,
    pub(crate) flaws: Vec<Flaw>,
    pub(crate) is_recursive: bool,
}

#[derive(Default)]
struct Run {
    route: Vec<usize>,
    /// Beside the route, it makes values that are not empty or zero.
    is_full: bool,
    /// The node, variant and field of each value that is being made, outermost first.
    open: Vec<(usize, usize, usize)>,
    /// How many of those follow the route.
    on_route: usize,
    values: usize,
    /// A node will choose otherwise in the next run.
    has_learned: bool,
    /// The node and the variant of each enum.
    enums: Vec<(usize, usize)>,
    /// The type whose value is asked for next.
    type_name: &'static str,
}

impl Sampler {
    pub(crate) fn begin(&mut self, route: &[usize], is_full: bool, type_name: &'static str) {
        self.run = Run {
            route: route.to_vec(),
            is_full,
            type_name,
            ..Run::default()
        };
    }

    /// Whether the run that has failed is worth repeating.
    pub(crate) const fn has_learned(&self) -> bool {
        self.run.has_learned
    }

    pub(crate) fn node(&self, number: usize) -> &Node {
        &self.nodes[number]
    }

    /// The name and the variant of each enum in the last sample.
    pub(crate) fn enums(&self) -> impl Iterator<Item = (&str, usize)> {
        self.run
            .enums
            .iter()
            .map(|(node, variant)| (&*self.nodes[*node].name, *variant))
    }

    /// `Serialize` has told the name of the variant of this enum in the last sample.
    pub(crate) fn name_variant(&mut self, position: usize, name: &str) {
        let (node, variant) = self.run.enums[position];
        self.nodes[node].variants[variant].name = name.to_string();
    }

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

    /// Begins a value. Returns its variant, or the number of its sample.
    pub(crate) fn enter(
        &mut self,
        key: (&'static str, &'static str, &'static str),
        listed: &'static [&'static str],
    ) -> Result<usize, Stop> {
        let number = self.number_of(key, listed);
        let (run, node_choices) = (&mut self.run, &self.node_choices[number]);
        if let Some(&(parent, variant, field)) = run.open.last() {
            self.nodes[parent].variants[variant].fields[field].1 = Some(number);
        }
        if self.exploration.routes.iter().all(|it| it.0 != number) {
            let route = run.open.iter().flat_map(|it| [it.1, it.2]);
            self.exploration.routes.push((number, route.collect()));
        }
        let depth = run.open.len();
        let is_routed = run.on_route == depth
            && 2 * depth < run.route.len()
            && run
                .open
                .last()
                .is_none_or(|it| it.2 == run.route[2 * depth - 1]);
        let outer = run.open.iter().rposition(|it| it.0 == number);
        self.exploration.is_recursive |= outer.is_some();
        let choice = match key.0 {
            _ if is_routed => run.route[2 * depth],
            ENUM | STRUCT => node_choices.choice,
            _ if run.is_full && outer.is_none() => node_choices.choice.max(1),
            _ => node_choices.choice,
        };
        let is_cycle = !is_routed
            && !node_choices.has_worked
            && outer.is_some_and(|at| at >= run.on_route && run.open[at].1 == choice);
        run.values += 1;
        if is_cycle || run.values > VALUES_MAX || choice >= node_choices.choices {
            return Err(Stop);
        }
        run.on_route += usize::from(is_routed);
        run.open.push((number, choice, usize::MAX));
        if key.0 == ENUM {
            run.enums.push((number, choice));
        }
        Ok(choice)
    }

    /// The next field of the value that is being made has this type.
    pub(crate) fn enter_field(&mut self, type_name: &'static str) {
        let (node, variant, field) = self.run.open.last_mut().expect("a field is in a value");
        *field = field.wrapping_add(1);
        let fields = &mut self.nodes[*node].variants[*variant].fields;
        if fields.len() == *field {
            fields.push((String::new(), None));
        }
        self.run.type_name = type_name;
    }

    /// Ends a value. `names` are those of its fields, with their aliases.
    pub(crate) fn leave(&mut self, is_made: bool, names: &[&str]) {
        let run = &mut self.run;
        let (number, choice, _) = run.open.pop().expect("it was entered");
        let is_routed = run.on_route > run.open.len();
        run.on_route = run.on_route.min(run.open.len());
        let (node, node_choices) = (&mut self.nodes[number], &mut self.node_choices[number]);
        if let Some(variant) = node
            .variants
            .get_mut(choice)
            .filter(|it| is_made && !it.is_whole)
        {
            variant.is_whole = true;
            if variant.fields.len() == names.len() {
                variant
                    .fields
                    .iter_mut()
                    .zip(names)
                    .for_each(|(it, name)| it.0 = name.to_string());
            }
        }
        if node_choices.has_worked {
            return;
        }
        let is_plain = !is_routed && !run.is_full;
        if is_made && (is_plain || node.form == ENUM) {
            (node_choices.choice, node_choices.has_worked) = (choice, true);
        } else if !is_made
            && is_plain
            && !run.has_learned
            && node_choices.choice + 1 < node_choices.choices
        {
            (node_choices.choice, run.has_learned) = (node_choices.choice + 1, true);
        }
    }

    /// The enum that is being made has no such variant: its list of names has aliases.
    pub(crate) fn on_no_variant(&mut self) {
        let (number, variant, _) = *self.run.open.last().expect("it is an enum");
        self.nodes[number].variants.truncate(variant);
        self.node_choices[number].choices = variant;
    }

    /// The type that is being made has asked for what bytes without names cannot tell.
    pub(crate) fn refuse(&mut self, cause: FlawCause) -> Stop {
        self.note(Flaw::new(self.run.type_name, cause));
        Stop
    }

    /// It has asked for a name. For `serde(tag, content)`, that goes to a type which serde declares in the enum's
    /// `deserialize`. For `serde(flatten)`, the type is that of the struct.
    pub(crate) fn refuse_name(&mut self) -> Stop {
        let implementation = self.run.type_name.rsplit_once(">::deserialize::");
        match implementation.and_then(|(it, _)| it.split_once(" for ")) {
            Some((_, tagged)) => self.note(Flaw::new(tagged, FlawCause::Tag)),
            None => self.note(Flaw::new(self.run.type_name, FlawCause::Flatten)),
        }
        Stop
    }

    pub(crate) fn note(&mut self, flaw: Flaw) {
        if !self.exploration.flaws.contains(&flaw) {
            self.exploration.flaws.push(flaw);
        }
    }

    fn number_of(
        &mut self,
        key: (&'static str, &'static str, &'static str),
        listed: &'static [&'static str],
    ) -> usize {
        let (form, name, _) = key;
        *self.numbers.entry(key).or_insert_with(|| {
            let (variants, choices) = match form {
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
                choices,
                choice: 0,
                has_worked: false,
                listed,
            });
            self.nodes.len() - 1
        })
    }
}
