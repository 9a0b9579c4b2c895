//! The schemas of a machine. `schemars` makes them; here they get the forms that survive JavaScript. Reading and
//! writing go by the result, so what is published is what is checked.

use schemars::Schema;
use serde_json::{Map, Value, json};

/// The greatest integer that a double tells from its neighbours.
pub(crate) const SAFE_MAX: i64 = (1 << 53) - 1;

/// The `format` of byte strings.
pub(crate) const BYTES: &str = "bytes";

/// The only field of bytes that are not text.
pub(crate) const BASE64: &str = "base64";

/// Marks the field of an input that chooses the group.
pub(crate) const ROUTING_KEY: &str = "x-routing-key";

/// What a reference has before the name of its type.
pub(crate) const DEFINITIONS: &str = "#/$defs/";

/// The named types of a machine.
pub(crate) type Definitions = Map<String, Value>;

/// Changes one schema, but not those in it.
pub(crate) fn adapt(schema: &mut Schema) {
    let Some(own) = schema.as_object_mut() else {
        return;
    };
    let mut value = Value::Object(std::mem::take(own));
    if has_type(&value, "integer") {
        adapt_integer(&mut value);
    } else if is_byte_list(&value) {
        value = bytes(&value);
    } else if has_type(&value, "object") && value.get("additionalProperties").is_none() {
        // A misspelt field that is optional would be lost without a word.
        value["additionalProperties"] = false.into();
    }
    if let Value::Object(adapted) = value {
        *own = adapted;
    }
}

fn adapt_integer(schema: &mut Value) {
    let (least, most) = range(schema);
    let least = i64::try_from(least).map_or(-SAFE_MAX, |it| it.max(-SAFE_MAX));
    let most = i64::try_from(most).map_or(SAFE_MAX, |it| it.min(SAFE_MAX));
    (schema["minimum"], schema["maximum"]) = (least.into(), most.into());
    if least == -SAFE_MAX || most == SAFE_MAX {
        let types: Vec<&str> = types(schema).chain(["string"]).collect();
        schema["type"] = json!(types);
        if schema["default"].as_u64() > Some(SAFE_MAX.cast_unsigned()) {
            schema["default"] = schema["default"].to_string().into();
        }
        schema["pattern"] = json!(if least < 0 { "^-?[0-9]+$" } else { "^[0-9]+$" });
    }
}

/// Arrays of a fixed length and sets stay lists of numbers.
fn is_byte_list(schema: &Value) -> bool {
    let is_fixed = schema["maxItems"].is_u64() && schema["maxItems"] == schema["minItems"];
    schema["items"]["format"] == "uint8"
        && schema["items"]["type"] == "integer"
        && !is_fixed
        && schema.get("uniqueItems").is_none()
}

fn bytes(list: &Value) -> Value {
    let null = has_type(list, "null").then_some("null");
    let types: Vec<&str> = ["string", "object"].into_iter().chain(null).collect();
    let mut bytes = json!({
        "type": types,
        "format": BYTES,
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

/// The least and the greatest integer, by the type and by the author's bounds. The bounds of JavaScript do not count.
pub(crate) fn range(schema: &Value) -> (i128, u128) {
    let format = schema["format"].as_str().unwrap_or("int64");
    let digits = format.trim_start_matches(char::is_alphabetic);
    let unused_bits = 128 - digits.parse().map_or(64, |bits: u32| bits.clamp(8, 128));
    let (least, most) = match format.starts_with('u') {
        true => (0, u128::MAX >> unused_bits),
        false => (i128::MIN >> unused_bits, u128::MAX >> unused_bits >> 1),
    };
    let minimum = schema["minimum"].as_i64().filter(|it| *it != -SAFE_MAX);
    let maximum = schema["maximum"].as_u64();
    let maximum = maximum.filter(|it| *it != SAFE_MAX.unsigned_abs());
    (
        minimum.map_or(least, |it| least.max(it.into())),
        maximum.map_or(most, |it| most.min(it.into())),
    )
}

pub(crate) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

pub(crate) fn names(list: &Value) -> impl Iterator<Item = &str> {
    items(list).iter().filter_map(Value::as_str)
}

pub(crate) fn types(schema: &Value) -> impl Iterator<Item = &str> {
    let types = &schema["type"];
    types.as_str().into_iter().chain(names(types))
}

pub(crate) fn has_type(schema: &Value, name: &str) -> bool {
    types(schema).any(|it| it == name)
}

/// The name of the type that a schema refers to.
pub(crate) fn referred(schema: &Value) -> Option<&str> {
    schema.get("$ref")?.as_str()?.strip_prefix(DEFINITIONS)
}

/// Follows references. There are at most as many steps as names, unless a type is defined as itself.
pub(crate) fn resolve<'a>(definitions: &'a Definitions, mut schema: &'a Value) -> &'a Value {
    for _ in 0..definitions.len() {
        match referred(schema).and_then(|name| definitions.get(name)) {
            Some(next) => schema = next,
            None => break,
        }
    }
    schema
}

/// The `T` of an `Option<T>`, where null is an alternative and not one of the schema's types.
pub(crate) fn optional(schema: &Value) -> Option<&Value> {
    match items(schema.get("anyOf")?) {
        [some, none] if none["type"] == "null" => Some(some),
        _ => None,
    }
}

/// The variants of an enum. Those with data have the schema of that.
pub(crate) fn variants(schema: &Value) -> Vec<(&str, Option<&Value>)> {
    let mut variants = Vec::new();
    for one in items(&schema["oneOf"]).iter().chain([schema]) {
        let plain = names(&one["enum"]).chain(one["const"].as_str());
        variants.extend(plain.map(|name| (name, None)));
    }
    for one in items(&schema["oneOf"]) {
        let with_data = names(&one["required"]).next();
        variants.extend(with_data.map(|name| (name, Some(&one["properties"][name]))));
    }
    variants
}

pub(crate) fn is_enum(schema: &Value) -> bool {
    let keys = ["oneOf", "enum", "const"];
    keys.iter().any(|key| schema.get(key).is_some())
}

/// The schema of an item of a list or a tuple.
pub(crate) fn item(schema: &Value, index: usize) -> &Value {
    let of_tuple = schema["prefixItems"].get(index);
    of_tuple.unwrap_or(&schema["items"])
}

/// The schema of the values of a map.
pub(crate) fn values(schema: &Value) -> Option<&Value> {
    let by_number = schema["patternProperties"].as_object();
    let by_number = by_number.and_then(|it| it.values().next());
    by_number.or(schema
        .get("additionalProperties")
        .filter(|it| **it != false))
}
