//! All that is known of a machine's operations, events and options, without their Rust types.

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

/// A machine as the shell and other languages see it.
#[derive(Debug)]
pub struct Description {
    name: Option<&'static str>,
    version: u32,
    operations: Vec<Operation>,
    event: Type,
    options: Type,
    /// Encodes the options of a version as the newest one does.
    newest_options: fn(u32, &[u8]) -> Option<Vec<u8>>,
    definitions: Definitions,
}

/// Whether an operation changes the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// It may, and it goes through the log.
    Command,
    /// It only looks.
    Query,
}

/// A command or a query.
#[derive(Debug)]
pub struct Operation {
    kind: Kind,
    id: OperationId,
    name: String,
    input: Type,
    output: Type,
    holds_for_session: bool,
    is_for_readers: bool,
}

#[derive(Debug)]
struct Type {
    schema: Value,
    conversion: Conversion,
}

impl Kind {
    /// `command` or `query`.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Command => "command",
            Self::Query => "query",
        }
    }
}

impl Operation {
    /// Whether it is a command or a query.
    #[must_use]
    pub const fn kind(&self) -> Kind {
        self.kind
    }

    /// Its number on the wire.
    #[must_use]
    pub const fn id(&self) -> OperationId {
        self.id
    }

    /// The name of its type, as `serde(rename)` leaves it. A name that an earlier operation has gets the id appended.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether the role `read` is enough: for a query, and for one of [`Machine::COMMANDS_FOR_READERS`].
    #[must_use]
    pub const fn is_for_readers(&self) -> bool {
        self.is_for_readers
    }

    /// Whether it holds something until its session ends: see [`Machine::COMMANDS_THAT_HOLD`].
    #[must_use]
    pub const fn holds_for_session(&self) -> bool {
        self.holds_for_session
    }

    /// The schema of its input.
    #[must_use]
    pub const fn input(&self) -> &Value {
        &self.input.schema
    }

    /// The schema of its output.
    #[must_use]
    pub const fn output(&self) -> &Value {
        &self.output.schema
    }
}

impl Description {
    /// The description of a machine; `None` unless it is `described by margay_json`.
    #[must_use]
    pub fn of<M: Operations>() -> Option<Self> {
        Some(*M::description()?.downcast().ok()?)
    }

    /// See [`Machine::NAME`].
    #[must_use]
    pub const fn name(&self) -> Option<&'static str> {
        self.name
    }

    /// See [`Machine::VERSION`].
    #[must_use]
    pub const fn version(&self) -> u32 {
        self.version
    }

    /// The commands and queries, as they are listed.
    #[must_use]
    pub fn operations(&self) -> &[Operation] {
        &self.operations
    }

    /// The schema of the events; `false` if there are none.
    #[must_use]
    pub const fn event(&self) -> &Value {
        &self.event.schema
    }

    /// The schema of the options.
    #[must_use]
    pub const fn options(&self) -> &Value {
        &self.options.schema
    }

    /// The types that schemas refer to as `#/$defs/NAME`.
    #[must_use]
    pub const fn definitions(&self) -> &Map<String, Value> {
        &self.definitions
    }

    /// The schema itself, or the one that it refers to.
    #[must_use]
    pub fn resolve<'a>(&'a self, schema: &'a Value) -> &'a Value {
        schema::resolve(&self.definitions, schema)
    }

    /// What the author says about a type; empty if nothing. A wrapper speaks before the type in it.
    #[must_use]
    pub fn about<'a>(&'a self, schema: &'a Value) -> &'a str {
        let referred = |it: &&'a Value| self.definitions.get(schema::referred(it)?);
        let mut chain =
            std::iter::successors(Some(schema), referred).take(self.definitions.len() + 1);
        chain
            .find_map(|it| it["description"].as_str())
            .unwrap_or_default()
    }

    /// What the author says about each field or variant of a type, and about the fields of the variants.
    #[must_use]
    pub fn about_parts(&self, schema: &Value) -> Vec<(String, String)> {
        outline::parts(self.resolve(schema))
    }

    /// Finds an operation.
    ///
    /// # Errors
    /// There is none of this kind and name. The reason has the nearest name.
    pub fn operation(&self, kind: Kind, name: &str) -> Result<&Operation, Mistake> {
        let of_kind = || self.operations.iter().filter(|it| it.kind == kind);
        of_kind().find(|it| it.name == name).ok_or_else(|| {
            match self.operations.iter().find(|it| it.name == name) {
                Some(other) => {
                    let (is, asked) = (other.kind.word(), kind.word());
                    Mistake::new(format!("`{name}` is a {is}, not a {asked}"))
                }
                None => Mistake::unknown(kind.word(), name, of_kind().map(Operation::name)),
            }
        })
    }

    /// Encodes an operation. For one that needs no fields, `null` and `{}` are the same.
    ///
    /// # Errors
    /// The input is not one of this operation.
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

    /// The key that chooses the group for this input, if the author has marked a field of text or bytes with
    /// `#[schemars(extend("x-routing-key" = true))]`.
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

    /// The JSON of an operation's output.
    ///
    /// # Errors
    /// The bytes are not such an output, or JSON cannot express it.
    pub fn output_json(&self, operation: &Operation, bytes: &[u8]) -> Result<String, Mistake> {
        self.json_of(&operation.output, bytes)
    }

    /// The JSON of an event.
    ///
    /// # Errors
    /// As [`Self::output_json`].
    pub fn event_json(&self, bytes: &[u8]) -> Result<String, Mistake> {
        self.json_of(&self.event, bytes)
    }

    /// The JSON of options that this version of the machine wrote. No bytes stand for the defaults.
    ///
    /// # Errors
    /// As [`Self::output_json`].
    pub fn options_json(&self, version: u32, bytes: &[u8]) -> Result<Value, Mistake> {
        let bytes = (self.newest_options)(version, bytes);
        let bytes = bytes.ok_or_else(|| Mistake::new("these are not options of the machine"))?;
        reading::parse(self.json_of(&self.options, &bytes)?.as_bytes())
    }

    /// Encodes options for the newest version. Fields that are not given get their defaults.
    ///
    /// # Errors
    /// These are not options of the machine.
    pub fn encode_options(&self, given: &Value) -> Result<Vec<u8>, Mistake> {
        let mut whole = self.options_json(self.version, &[])?;
        self.merge(self.options(), &mut whole, given);
        self.encode_as(&self.options, &whole)
    }

    /// Structs are merged field by field, at any depth. Everything else is replaced.
    fn merge(&self, schema: &Value, whole: &mut Value, given: &Value) {
        let schema = self.resolve(schema);
        let schema = schema::optional(schema).map_or(schema, |it| self.resolve(it));
        match (whole, given, schema.get("properties")) {
            (Value::Object(whole), Value::Object(given), Some(fields)) => {
                for (name, value) in given {
                    self.merge(
                        &fields[name],
                        whole.entry(name).or_insert(Value::Null),
                        value,
                    );
                }
            }
            (whole, given, _) => *whole = given.clone(),
        }
    }

    /// An input that the operation's schema allows.
    #[must_use]
    pub fn example(&self, operation: &Operation) -> Value {
        outline::example(&self.definitions, operation.input(), 0)
    }

    fn encode_as(&self, kind: &Type, value: &Value) -> Result<Vec<u8>, Mistake> {
        let tree = reading::read(&self.definitions, &kind.schema, value)?;
        (kind.conversion.encode)(&tree)
    }

    fn json_of(&self, kind: &Type, bytes: &[u8]) -> Result<String, Mistake> {
        (kind.conversion.decode)(bytes)?.finish(&self.definitions, &kind.schema)
    }
}

/// Collects the operations of a machine.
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
        let (input, output) = (self.type_of(input), self.type_of(output));
        self.operations.push(Operation {
            kind,
            id: OperationId::new(id),
            name,
            input,
            output,
            holds_for_session: false,
            is_for_readers: false,
        });
        self
    }

    #[must_use]
    pub fn finish<M>(mut self, event: Conversion, options: Conversion) -> Option<Box<dyn Any>>
    where
        M: Machine<Options: Encode>,
    {
        let (event, options) = (self.type_of(event), self.type_of(options));
        for it in &mut self.operations {
            it.is_for_readers =
                it.kind == Kind::Query || M::COMMANDS_FOR_READERS.contains(&it.id.number());
            it.holds_for_session =
                it.kind == Kind::Command && M::COMMANDS_THAT_HOLD.contains(&it.id.number());
        }
        let mut definitions = self.generator.take_definitions(false);
        for definition in definitions.values_mut() {
            adapt(definition);
        }
        Some(Box::new(Description {
            name: M::NAME,
            version: M::VERSION,
            operations: self.operations,
            event,
            options,
            newest_options: newest_options::<M>,
            definitions,
        }))
    }

    fn type_of(&mut self, conversion: Conversion) -> Type {
        let mut schema = (conversion.schema)(&mut self.generator).to_value();
        adapt(&mut schema);
        Type { schema, conversion }
    }
}

fn adapt(schema: &mut Value) {
    if let Ok(schema) = <&mut Schema>::try_from(schema) {
        RecursiveTransform(schema::adapt).transform(schema);
    }
}

fn newest_options<M: Machine<Options: Encode>>(version: u32, bytes: &[u8]) -> Option<Vec<u8>> {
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
