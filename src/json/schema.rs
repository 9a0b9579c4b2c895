//! Adapts and inspects the JSON schemas of a state machine's types.
//!
//! `adapt` makes three changes to the schemas that `schemars` generates:
//!
//! * A large integer may be a string of digits, because JavaScript rounds large numbers.
//! * A byte string becomes a string or a base64 object, instead of a list of numbers.
//! * A struct rejects unknown fields.
//!
//! The modules `reading` and `writing` use the adapted schemas, so inputs are validated against the same schemas that
//! are published.

use schemars::Schema;
use serde_json::{Map, Value, json};

/// The greatest integer that a double can distinguish from its neighbours (JavaScript's `Number.MAX_SAFE_INTEGER`).
pub(crate) const SAFE_INTEGER_MAX: i64 = (1 << 53) - 1;

/// The value of `format` in the schema of a byte string.
pub(crate) const BYTES_FORMAT: &str = "bytes";

/// The name of the only field in `{"base64": ".."}`, the representation of bytes that are not UTF-8.
pub(crate) const BASE64: &str = "base64";

/// The schema keyword that marks one field of an input as the routing key. The value of that field selects the Raft
/// group that receives the operation.
pub(crate) const ROUTING_KEY: &str = "x-routing-key";

/// The schema keyword that marks an input as being about the keys of all groups, as that of a list is.
pub(crate) const SPANS_GROUPS: &str = "x-spans-groups";

/// The prefix of a `$ref`, which is followed by the name of a type.
pub(crate) const REF_PREFIX: &str = "#/$defs/";

/// The schemas of a machine's named types, by name.
pub(crate) type Definitions = Map<String, Value>;

/// Makes the changes that the module documentation lists to one schema. Does not recurse into nested schemas.
pub(crate) fn adapt(schema: &mut Schema) {
    let Some(keywords) = schema.as_object_mut() else {
        return;
    };
    let mut value = Value::Object(std::mem::take(keywords));
    if has_type(&value, "integer") {
        adapt_integer(&mut value);
    } else if is_byte_list(&value) {
        value = bytes(&value);
    } else if has_type(&value, "object") && value.get("additionalProperties").is_none() {
        // Reject unknown fields. Otherwise a misspelt optional field would be ignored silently.
        value["additionalProperties"] = false.into();
    }
    if let Value::Object(adapted) = value {
        *keywords = adapted;
    }
}

/// Clamps an integer's `minimum` and `maximum` to `±SAFE_INTEGER_MAX`. If either bound ends up at that limit, the
/// schema also accepts a string of digits, which can express the larger values.
fn adapt_integer(schema: &mut Value) {
    let (min, max) = range(schema);
    let min = i64::try_from(min).map_or(-SAFE_INTEGER_MAX, |it| it.max(-SAFE_INTEGER_MAX));
    let max = i64::try_from(max).map_or(SAFE_INTEGER_MAX, |it| it.min(SAFE_INTEGER_MAX));
    (schema["minimum"], schema["maximum"]) = (min.into(), max.into());
    if min == -SAFE_INTEGER_MAX || max == SAFE_INTEGER_MAX {
        let types: Vec<&str> = types(schema).chain(["string"]).collect();
        schema["type"] = json!(types);
        if schema["default"].as_u64() > Some(SAFE_INTEGER_MAX.cast_unsigned()) {
            schema["default"] = schema["default"].to_string().into();
        }
        schema["pattern"] = json!(if min < 0 { "^-?[0-9]+$" } else { "^[0-9]+$" });
    }
}

/// Returns whether `schema` describes a list of `u8` that should become a byte string. Sets and fixed-length arrays do
/// not: they remain lists of numbers.
fn is_byte_list(schema: &Value) -> bool {
    let is_fixed = schema["maxItems"].is_u64() && schema["maxItems"] == schema["minItems"];
    schema["items"]["format"] == "uint8"
        && schema["items"]["type"] == "integer"
        && !is_fixed
        && schema.get("uniqueItems").is_none()
}

/// Converts the schema of a list of `u8` to the schema of a byte string.
fn bytes(list: &Value) -> Value {
    let null = has_type(list, "null").then_some("null");
    let types: Vec<&str> = ["string", "object"].into_iter().chain(null).collect();
    let mut bytes = json!({
        "type": types,
        "format": BYTES_FORMAT,
        "properties": {BASE64: {"type": "string", "contentEncoding": "base64"}},
        "required": [BASE64],
        "additionalProperties": false,
    });
    for (key, new_key) in [
        ("description", "description"),
        (ROUTING_KEY, ROUTING_KEY),
        ("minItems", "x-minBytes"),
        ("maxItems", "x-maxBytes"),
    ] {
        if let Some(value) = list.get(key) {
            bytes[new_key] = value.clone();
        }
    }
    bytes
}

/// Returns the minimum and maximum of an integer, from its Rust type and from the bounds that the machine's author has
/// set. Ignores the `±SAFE_INTEGER_MAX` bounds that `adapt_integer` adds, because a string of digits may exceed them.
pub(crate) fn range(schema: &Value) -> (i128, u128) {
    let format = schema["format"].as_str().unwrap_or("int64");
    let digits = format.trim_start_matches(char::is_alphabetic);
    let unused_bits = 128 - digits.parse().map_or(64, |bits: u32| bits.clamp(8, 128));
    let (min, max) = match format.starts_with('u') {
        true => (0, u128::MAX >> unused_bits),
        false => (i128::MIN >> unused_bits, u128::MAX >> unused_bits >> 1),
    };
    let minimum = schema["minimum"]
        .as_i64()
        .filter(|it| *it != -SAFE_INTEGER_MAX);
    let maximum = schema["maximum"].as_u64();
    let maximum = maximum.filter(|it| *it != SAFE_INTEGER_MAX.unsigned_abs());
    (
        minimum.map_or(min, |it| min.max(it.into())),
        maximum.map_or(max, |it| max.min(it.into())),
    )
}

/// Returns the elements of a JSON array, or an empty slice for any other value.
pub(crate) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the strings in a JSON array.
pub(crate) fn strings(list: &Value) -> impl Iterator<Item = &str> {
    items(list).iter().filter_map(Value::as_str)
}

/// Returns the names in the schema's `type`, which is either one name or a list of names.
pub(crate) fn types(schema: &Value) -> impl Iterator<Item = &str> {
    let types = &schema["type"];
    types.as_str().into_iter().chain(strings(types))
}

pub(crate) fn has_type(schema: &Value, name: &str) -> bool {
    types(schema).any(|it| it == name)
}

/// Returns the name of the type that the `$ref` of `schema` refers to, or `None` if it is not a reference.
pub(crate) fn referenced_name(schema: &Value) -> Option<&str> {
    schema.get("$ref")?.as_str()?.strip_prefix(REF_PREFIX)
}

/// Follows references until it reaches a schema that is not a reference. The number of steps is limited, so that a
/// cycle of references cannot loop forever.
pub(crate) fn resolve<'a>(definitions: &'a Definitions, mut schema: &'a Value) -> &'a Value {
    for _ in 0..definitions.len() {
        match referenced_name(schema).and_then(|name| definitions.get(name)) {
            Some(next) => schema = next,
            None => break,
        }
    }
    schema
}

/// Returns the schema of `T` if `schema` is `anyOf: [T, null]`, and `None` otherwise. That is one of two ways to
/// describe an `Option<T>`. The other way lists `null` in the schema's `type`, and is not recognized here.
pub(crate) fn option_inner(schema: &Value) -> Option<&Value> {
    match items(schema.get("anyOf")?) {
        [some, none] if none["type"] == "null" => Some(some),
        _ => None,
    }
}

/// Returns the variants of an enum. Each has its name, and the schema of its data if it has data.
pub(crate) fn variants(schema: &Value) -> Vec<(&str, Option<&Value>)> {
    let mut variants = Vec::new();
    for alternative in items(&schema["oneOf"]).iter().chain([schema]) {
        let unit_names = strings(&alternative["enum"]).chain(alternative["const"].as_str());
        variants.extend(unit_names.map(|name| (name, None)));
    }
    for alternative in items(&schema["oneOf"]) {
        let with_data = strings(&alternative["required"]).next();
        variants.extend(with_data.map(|name| (name, Some(&alternative["properties"][name]))));
    }
    variants
}

pub(crate) fn is_enum(schema: &Value) -> bool {
    let keys = ["oneOf", "enum", "const"];
    keys.iter().any(|key| schema.get(key).is_some())
}

/// Returns the schema of the item at `index` of a list or tuple.
pub(crate) fn item(schema: &Value, index: usize) -> &Value {
    let of_tuple = schema["prefixItems"].get(index);
    of_tuple.unwrap_or(&schema["items"])
}

/// Returns the schema of the values of a map, or `None` if `schema` does not describe a map.
pub(crate) fn map_value_schema(schema: &Value) -> Option<&Value> {
    let integer_keyed = schema["patternProperties"].as_object();
    let integer_keyed = integer_keyed.and_then(|it| it.values().next());
    integer_keyed.or(schema
        .get("additionalProperties")
        .filter(|it| **it != false))
}
