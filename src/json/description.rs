//! Describes the operations, events and options of a state machine, so that a caller can use the machine without
//! knowing its Rust types. A description holds a JSON schema for each type, and functions that convert between JSON and
//! the machine's binary encoding.

use crate::conversion::Conversion;
use crate::mistake::Mistake;
use crate::schema::{self, Definitions};
use crate::tree::Tree;
use crate::{outline, reading};
use margay_machine::{Encode, Machine, OperationId, Operations};
use schemars::transform::{RecursiveTransform, Transform};
use schemars::{Schema, SchemaGenerator};
use serde_json::{Map, Value};
use std::any::Any;

/// The interface of a state machine, for the command line and for programs in other languages. It has the JSON schemas
/// of the machine's operations, events and options, and converts between JSON and their binary encoding.
#[derive(Debug)]
pub struct Description {
    name: Option<&'static str>,
    version: u32,
    operations: Vec<Operation>,
    event: Type,
    options: Type,
    /// Converts encoded options from the given version of the machine to its newest version.
    upgrade_options: fn(u32, &[u8]) -> Option<Vec<u8>>,
    definitions: Definitions,
}

/// Whether an operation may change the machine's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// An operation that may change the state. It goes through the replicated log.
    Command,
    /// An operation that only reads the state.
    Query,
}

/// The description of one command or query of a state machine.
#[derive(Debug)]
pub struct Operation {
    kind: Kind,
    id: OperationId,
    name: String,
    input: Type,
    output: Type,
    holds_for_session: bool,
    is_for_readers: bool,
    grows_state: bool,
}

/// The schema of one Rust type, and the functions that convert its values to and from JSON.
#[derive(Debug)]
struct Type {
    schema: Value,
    conversion: Conversion,
}

impl Kind {
    /// Returns the name of the kind: `command` or `query`.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Command => "command",
            Self::Query => "query",
        }
    }
}

impl Operation {
    /// Returns whether the operation is a command or a query.
    #[must_use]
    pub const fn kind(&self) -> Kind {
        self.kind
    }

    /// Returns the number that identifies the operation on the wire.
    #[must_use]
    pub const fn id(&self) -> OperationId {
        self.id
    }

    /// Returns the operation's name, which is the name of its input type after any `serde(rename)`. If an earlier
    /// operation of the same kind has that name, this operation's id is appended to make it unique.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns whether a client with the role `read` may send the operation. This is true for queries, and for the
    /// commands in [`Machine::COMMANDS_FOR_READERS`].
    #[must_use]
    pub const fn is_for_readers(&self) -> bool {
        self.is_for_readers
    }

    /// Returns whether the operation acquires something, such as a lock, that is held until the client's session ends.
    /// See [`Machine::COMMANDS_THAT_HOLD`].
    #[must_use]
    pub const fn holds_for_session(&self) -> bool {
        self.holds_for_session
    }

    /// Returns whether the operation can add to the state. This is false for queries, and for commands that declare
    /// otherwise with `Apply::GROWS_STATE`, such as deletions.
    #[must_use]
    pub const fn grows_state(&self) -> bool {
        self.grows_state
    }

    /// Returns the JSON schema of the operation's input.
    #[must_use]
    pub const fn input(&self) -> &Value {
        &self.input.schema
    }

    /// Returns the JSON schema of the operation's output.
    #[must_use]
    pub const fn output(&self) -> &Value {
        &self.output.schema
    }
}

impl Description {
    /// Returns the description of the machine `M`, or `None` if its `operations!` macro lacks the line
    /// `described by margay_json;`.
    #[must_use]
    pub fn of<M: Operations>() -> Option<Self> {
        Some(*M::description()?.downcast().ok()?)
    }

    /// Returns the machine's [`Machine::NAME`].
    #[must_use]
    pub const fn name(&self) -> Option<&'static str> {
        self.name
    }

    /// Returns the machine's [`Machine::VERSION`].
    #[must_use]
    pub const fn version(&self) -> u32 {
        self.version
    }

    /// Returns the commands and queries, in the order in which the machine's `operations!` macro lists them.
    #[must_use]
    pub fn operations(&self) -> &[Operation] {
        &self.operations
    }

    /// Returns the JSON schema of the machine's events. The schema is `false` if the machine has no events.
    #[must_use]
    pub const fn event(&self) -> &Value {
        &self.event.schema
    }

    /// Returns the JSON schema of the machine's options.
    #[must_use]
    pub const fn options(&self) -> &Value {
        &self.options.schema
    }

    /// Returns the schemas of the named types, to which other schemas refer as `#/$defs/NAME`.
    #[must_use]
    pub const fn definitions(&self) -> &Map<String, Value> {
        &self.definitions
    }

    /// Follows the `$ref` of `schema` to the definition of the type. Returns `schema` itself if it is not a reference.
    #[must_use]
    pub fn resolve<'a>(&'a self, schema: &'a Value) -> &'a Value {
        schema::resolve(&self.definitions, schema)
    }

    /// Returns the documentation of the type that `schema` describes. If `schema` has none, follows its `$ref` links
    /// and returns the first documentation found. Returns an empty string if there is none.
    #[must_use]
    pub fn about<'a>(&'a self, schema: &'a Value) -> &'a str {
        let referred = |it: &&'a Value| self.definitions.get(schema::referenced_name(it)?);
        let mut chain =
            std::iter::successors(Some(schema), referred).take(self.definitions.len() + 1);
        chain
            .find_map(|it| it["description"].as_str())
            .unwrap_or_default()
    }

    /// Returns the name and documentation of each documented field or variant of a type. The fields of variants are
    /// included, as `Variant.field`.
    #[must_use]
    pub fn about_parts(&self, schema: &Value) -> Vec<(String, String)> {
        outline::documented_parts(self.resolve(schema))
    }

    /// Finds an operation by its kind and name.
    ///
    /// # Errors
    /// Fails if there is no operation of this kind and name. The error suggests a similar name, if there is one.
    pub fn operation(&self, kind: Kind, name: &str) -> Result<&Operation, Mistake> {
        let of_kind = || self.operations.iter().filter(|it| it.kind == kind);
        of_kind().find(|it| it.name == name).ok_or_else(|| {
            match self.operations.iter().find(|it| it.name == name) {
                Some(other) => {
                    let (actual, wanted) = (other.kind.word(), kind.word());
                    Mistake::new(format!("`{name}` is a {actual}, not a {wanted}"))
                }
                None => Mistake::unknown(kind.word(), name, of_kind().map(Operation::name)),
            }
        })
    }

    /// Converts the JSON input of an operation to the machine's binary encoding. For an operation without required
    /// fields, `null` and `{}` are equivalent.
    ///
    /// # Errors
    /// Fails if `input` is not a valid input of this operation.
    pub fn encode(&self, operation: &Operation, input: &Value) -> Result<Vec<u8>, Mistake> {
        let (empty, kind) = (
            Value::from(Map::new()),
            &self.resolve(operation.input())["type"],
        );
        let input = match kind.as_str() {
            Some("object") if input.is_null() => &empty,
            Some("null") if *input == empty => &Value::Null,
            _ => input,
        };
        self.encode_as(&operation.input, input)
    }

    /// Returns the routing key of `input`, or `None` if it has none. The routing key selects the Raft group that
    /// receives the operation.
    ///
    /// The machine's author marks a text or bytes field as the key with `#[schemars(extend("x-routing-key" = true))]`.
    /// The mark can also be conditional: in place of `true`, write `{"unless": [FIELD, VALUE]}`. The marked field is
    /// then not the key of an input whose `FIELD` equals `VALUE`.
    #[must_use]
    pub fn routing_key(&self, operation: &Operation, input: &Value) -> Option<Vec<u8>> {
        let fields = self.resolve(operation.input())["properties"].as_object()?;
        let is_routing = |mark: &Value| match mark["unless"][0].as_str() {
            Some(other) => input[other] != mark["unless"][1],
            None => *mark == true,
        };
        let (name, field) = fields
            .iter()
            .find(|(_, it)| is_routing(&it[schema::ROUTING_KEY]))?;
        let Ok(Tree::Bytes(key)) = reading::bytes(field, &input[name]) else {
            return None;
        };
        Some(key.into_owned())
    }

    /// Returns whether `input` is about the keys of all groups, so that one group has only a part of the answer.
    ///
    /// The machine's author marks such a type with `#[schemars(extend("x-spans-groups" = true))]`. With
    /// `{"if": [FIELD, VALUE]}` in place of `true`, the mark applies only to an input whose `FIELD` equals `VALUE`.
    #[must_use]
    pub fn spans_groups(&self, operation: &Operation, input: &Value) -> bool {
        let mark = &self.resolve(operation.input())[schema::SPANS_GROUPS];
        match mark["if"][0].as_str() {
            Some(field) => input[field] == mark["if"][1],
            None => *mark == true,
        }
    }

    /// Converts the encoded output of an operation to JSON text.
    ///
    /// # Errors
    /// Fails if the bytes are not an output of this operation, or if JSON cannot represent the output.
    pub fn output_json(&self, operation: &Operation, bytes: &[u8]) -> Result<String, Mistake> {
        self.decode_to_json(&operation.output, bytes)
    }

    /// Converts an encoded event to JSON text.
    ///
    /// # Errors
    /// Fails if the bytes are not an event of this machine, or if JSON cannot represent the event.
    pub fn event_json(&self, bytes: &[u8]) -> Result<String, Mistake> {
        self.decode_to_json(&self.event, bytes)
    }

    /// Converts encoded options to JSON. `version` is the version of the machine that encoded them. Empty `bytes` stand
    /// for the default options.
    ///
    /// # Errors
    /// Fails if `version` is newer than the machine's, if the bytes are not options of that version, or if JSON cannot
    /// represent the options.
    pub fn options_json(&self, version: u32, bytes: &[u8]) -> Result<Value, Mistake> {
        let bytes = (self.upgrade_options)(version, bytes);
        let bytes = bytes.ok_or_else(|| Mistake::new("these are not options of the machine"))?;
        reading::parse(self.decode_to_json(&self.options, &bytes)?.as_bytes())
    }

    /// Encodes JSON options for the newest version of the machine. Fields that `given` omits get their default values.
    ///
    /// # Errors
    /// Fails if `given` does not match the machine's options.
    pub fn encode_options(&self, given: &Value) -> Result<Vec<u8>, Mistake> {
        let mut merged = self.options_json(self.version, &[])?;
        self.merge(self.options(), &mut merged, given);
        self.encode_as(&self.options, &merged)
    }

    /// Merges `given` into `merged`. Structs are merged field by field, at any depth. All other values are replaced.
    fn merge(&self, schema: &Value, merged: &mut Value, given: &Value) {
        let schema = self.resolve(schema);
        let schema = schema::option_inner(schema).map_or(schema, |it| self.resolve(it));
        match (merged, given, schema.get("properties")) {
            (Value::Object(merged), Value::Object(given), Some(fields)) => {
                for (name, value) in given {
                    self.merge(
                        &fields[name],
                        merged.entry(name).or_insert(Value::Null),
                        value,
                    );
                }
            }
            (merged, given, _) => *merged = given.clone(),
        }
    }

    /// Returns an example input for the operation, which is generated from its schema.
    #[must_use]
    pub fn example(&self, operation: &Operation) -> Value {
        outline::example(&self.definitions, operation.input(), 0)
    }

    /// Validates `value` against the schema of the given type, and returns its binary encoding.
    fn encode_as(&self, kind: &Type, value: &Value) -> Result<Vec<u8>, Mistake> {
        let tree = reading::read(&self.definitions, &kind.schema, value)?;
        (kind.conversion.encode)(&tree)
    }

    fn decode_to_json(&self, kind: &Type, bytes: &[u8]) -> Result<String, Mistake> {
        (kind.conversion.decode)(bytes)?.finish(&self.definitions, &kind.schema)
    }
}

/// Builds a [`Description`] from the operations of a machine. Used by the macro `describe!`.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct Builder {
    generator: SchemaGenerator,
    operations: Vec<Operation>,
}

#[doc(hidden)]
impl Builder {
    #[must_use]
    pub fn add(mut self, (kind, id): (Kind, u16), input: Conversion, output: Conversion) -> Self {
        let mut name = (input.name)();
        while self
            .operations
            .iter()
            .any(|it| it.kind == kind && it.name == name)
        {
            name += &id.to_string();
        }
        let (input, output) = (self.build_type(input), self.build_type(output));
        self.operations.push(Operation {
            kind,
            id: OperationId::new(id),
            name,
            input,
            output,
            holds_for_session: false,
            is_for_readers: false,
            grows_state: false,
        });
        self
    }

    #[must_use]
    pub fn finish<M>(mut self, event: Conversion, options: Conversion) -> Option<Box<dyn Any>>
    where
        M: Operations<Options: Encode>,
    {
        let (event, options) = (self.build_type(event), self.build_type(options));
        for it in &mut self.operations {
            it.is_for_readers =
                it.kind == Kind::Query || M::COMMANDS_FOR_READERS.contains(&it.id.number());
            it.grows_state = it.kind == Kind::Command && M::grows_state(it.id);
            it.holds_for_session =
                it.kind == Kind::Command && M::COMMANDS_THAT_HOLD.contains(&it.id.number());
        }
        let mut definitions = self.generator.take_definitions(false);
        for definition in definitions.values_mut() {
            adapt_recursively(definition);
        }
        Some(Box::new(Description {
            name: M::NAME,
            version: M::VERSION,
            operations: self.operations,
            event,
            options,
            upgrade_options: upgrade_options::<M>,
            definitions,
        }))
    }

    fn build_type(&mut self, conversion: Conversion) -> Type {
        let mut schema = (conversion.schema)(&mut self.generator).to_value();
        adapt_recursively(&mut schema);
        Type { schema, conversion }
    }
}

/// Applies `schema::adapt` to `schema` and to the schemas nested in it.
fn adapt_recursively(schema: &mut Value) {
    if let Ok(schema) = <&mut Schema>::try_from(schema) {
        RecursiveTransform(schema::adapt).transform(schema);
    }
}

/// Converts options that `version` of the machine encoded to the newest version's encoding. Empty `bytes` stand for the
/// default options. Returns `None` if `version` is too new, or if older options do not decode.
fn upgrade_options<M: Machine<Options: Encode>>(version: u32, bytes: &[u8]) -> Option<Vec<u8>> {
    let options = match bytes {
        _ if version > M::VERSION => return None,
        [] => M::Options::default(),
        _ if version == M::VERSION => return Some(bytes.to_vec()),
        _ => M::options_of(version, bytes).ok()?,
    };
    let mut newest = Vec::new();
    options.encode(&mut newest);
    Some(newest)
}
