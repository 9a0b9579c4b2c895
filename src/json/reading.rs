//! Parses a JSON input and validates it against its schema, so that an error can name the faulty field and the cause.
//! The result is a `Tree`, from which serde deserialises the Rust value.

use crate::mistake::{Mistake, abbreviate};
use crate::schema::{self, BASE64, BYTES_FORMAT, Definitions, SAFE_INTEGER_MAX, has_type, strings};
use crate::tree::Tree;
use crate::unique_names::UniqueNames;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Map, Value};

type ReadResult<'a> = Result<Tree<'a>, Mistake>;

/// Parses JSON text. Text that is empty or only whitespace is parsed as `null`.
///
/// # Errors
/// Fails if the text is not valid JSON, is nested more than 127 levels deep, or has an object with a name twice. The
/// error gives the position.
pub fn parse(text: &[u8]) -> Result<Value, Mistake> {
    let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
    if text.trim_ascii().is_empty() {
        return Ok(Value::Null);
    }
    let parsed = serde_json::from_slice(text).map(|UniqueNames(value)| value);
    parsed.map_err(|error| {
        let reason = error.to_string();
        match reason.strip_prefix("recursion limit exceeded") {
            Some(location) => {
                Mistake::new(format!("the JSON is nested more than 127 deep{location}"))
            }
            None if error.is_data() => Mistake::new(reason),
            None => Mistake::new(format!("not JSON: {reason}")),
        }
    })
}

/// Validates `value` against `schema`, and converts it to a `Tree`.
pub(crate) fn read<'a>(
    definitions: &Definitions,
    schema: &Value,
    value: &'a Value,
) -> ReadResult<'a> {
    let schema = schema::resolve(definitions, schema);
    let non_null = schema::option_inner(schema);
    if value.is_null() && (non_null.is_some() || has_type(schema, "null")) {
        return Ok(Tree::Null);
    }
    if let Some(non_null) = non_null {
        return read(definitions, non_null, value);
    }
    if schema["format"] == BYTES_FORMAT {
        return bytes(schema, value);
    }
    if has_type(schema, "integer") {
        return read_integer(schema, value);
    }
    if schema::is_enum(schema) {
        return read_variant(definitions, schema, value);
    }
    let allows_type = |name| schema.get("type").is_none() || has_type(schema, name);
    match value {
        Value::Null if allows_type("null") => Ok(Tree::Null),
        Value::Bool(value) if allows_type("boolean") => Ok(Tree::Bool(*value)),
        Value::Number(_) if allows_type("number") => read_float(schema, value),
        Value::String(text) if allows_type("string") => {
            let bounds = (&schema["minLength"], &schema["maxLength"]);
            check_count(bounds, "characters", text.chars().count())?;
            Ok(Tree::Text(text))
        }
        Value::Array(items) if allows_type("array") => read_list(definitions, schema, items),
        Value::Object(fields) if allows_type("object") => read_object(definitions, schema, fields),
        _ if schema.get("properties").is_some() => {
            let fields = schema["properties"]
                .as_object()
                .into_iter()
                .flat_map(Map::keys);
            let fields = Vec::from_iter(fields.map(String::as_str)).join(", ");
            Err(mismatch(&format!("an object {{{fields}}}"), value))
        }
        Value::Null
        | Value::Bool(_)
        | Value::Number(_)
        | Value::String(_)
        | Value::Array(_)
        | Value::Object(_) => Err(mismatch(
            match schema::types(schema).next().unwrap_or_default() {
                "boolean" => "true or false",
                "number" => "a number",
                "string" => "a string",
                "array" => "a list",
                "object" => "an object",
                _ => "nothing",
            },
            value,
        )),
    }
}

/// Builds the error "expected `what`, found ...", with a short description of `value`.
fn mismatch(what: &str, value: &Value) -> Mistake {
    let found = match value {
        Value::Null | Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::String(text) => format!("the string {:?}", abbreviate(text)),
        Value::Array(_) => "a list".to_owned(),
        Value::Object(_) => "an object".to_owned(),
    };
    Mistake::new(format!("expected {what}, found {found}"))
}

/// Checks that `count` is within a schema's minimum and maximum, either of which may be absent. `unit` names the
/// counted things in the error.
fn check_count((min, max): (&Value, &Value), unit: &str, count: usize) -> Result<(), Mistake> {
    let (min, max) = (min.as_u64(), max.as_u64());
    let wanted = match (min, max) {
        (Some(min), _) if Some(min) == max && min != count as u64 => min.to_string(),
        (Some(min), _) if min > count as u64 => format!("at least {min}"),
        (_, Some(max)) if max < count as u64 => format!("at most {max}"),
        _ => return Ok(()),
    };
    Err(Mistake::new(format!(
        "expected {wanted} {unit}, found {count}"
    )))
}

/// Reads an integer, which is a JSON number or, if the schema allows it, a string of digits.
fn read_integer<'a>(schema: &Value, value: &Value) -> ReadResult<'a> {
    let (min, max) = schema::range(schema);
    let out_of_range = || {
        let value = abbreviate(&value.to_string());
        Mistake::new(format!("{value} is out of the range {min} to {max}"))
    };
    let number = value.as_f64().filter(|it| it.fract() == 0.0);
    let tree = match (number, value.as_str()) {
        #[expect(clippy::cast_possible_truncation, reason = "it is whole and small")]
        (Some(number), _) if number.abs() <= SAFE_INTEGER_MAX as f64 => {
            integer_tree(number as i128)
        }
        (Some(number), _) if (min as f64..=max as f64).contains(&number) => {
            let reason = "JavaScript may have rounded a number this large: write it as a string";
            return Err(Mistake::new(reason));
        }
        (Some(_), _) => return Err(out_of_range()),
        (_, Some(text)) if has_type(schema, "string") && is_integer(text) => {
            digits(text).ok_or_else(out_of_range)?
        }
        _ => return Err(mismatch("a whole number", value)),
    };
    let is_in_range = if let Tree::Natural(number) = tree {
        number <= max && i128::try_from(number).map_or(true, |it| it >= min)
    } else {
        matches!(tree, Tree::Negative(number) if number >= min)
    };
    is_in_range.then_some(tree).ok_or_else(out_of_range)
}

fn is_integer(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    !digits.is_empty() && digits.bytes().all(|it| it.is_ascii_digit())
}

/// Parses a decimal integer. Returns `None` if `text` is not one, or does not fit into 128 bits.
fn digits<'a>(text: &str) -> Option<Tree<'a>> {
    let natural = text.parse().map(Tree::Natural);
    natural.or_else(|_| text.parse().map(integer_tree)).ok()
}

fn integer_tree<'a>(number: i128) -> Tree<'a> {
    u128::try_from(number).map_or(Tree::Negative(number), Tree::Natural)
}

/// Reads a floating-point number, and checks it against the schema's bounds.
fn read_float<'a>(schema: &Value, value: &Value) -> ReadResult<'a> {
    let type_max = match schema["format"] == "float" {
        true => f32::MAX.into(),
        false => f64::MAX,
    };
    let min = schema["minimum"].as_f64().unwrap_or(-type_max);
    let max = schema["maximum"].as_f64().unwrap_or(type_max);
    let number = value.as_f64().filter(|it| (min..=max).contains(it));
    let reason = || format!("{value} is out of the range {min:?} to {max:?}");
    number
        .map(Tree::Float)
        .ok_or_else(|| Mistake::new(reason()))
}

/// Reads a byte string, which is either a JSON string or `{"base64": ".."}`.
pub(crate) fn bytes<'a>(schema: &Value, value: &'a Value) -> ReadResult<'a> {
    let single_field = value.as_object().filter(|fields| fields.len() == 1);
    let encoded = single_field.and_then(|fields| fields.get(BASE64)?.as_str());
    let bytes: std::borrow::Cow<'a, [u8]> = match (value.as_str(), encoded) {
        (Some(text), _) => text.as_bytes().into(),
        (_, Some(encoded)) => BASE64_STANDARD
            .decode(encoded)
            .map_err(|error| Mistake::new(error).in_field(BASE64))?
            .into(),
        _ => return Err(mismatch(r#"bytes: a string, or {"base64": ".."}"#, value)),
    };
    let bounds = (&schema["x-minBytes"], &schema["x-maxBytes"]);
    check_count(bounds, "bytes", bytes.len())?;
    Ok(Tree::Bytes(bytes))
}

/// Reads a variant of an enum: `"Name"` if it has no data, and `{"Name": data}` otherwise.
fn read_variant<'a>(definitions: &Definitions, schema: &Value, value: &'a Value) -> ReadResult<'a> {
    let variants = schema::variants(schema);
    let names = || variants.iter().map(|(name, _)| *name);
    let single_field = value.as_object().filter(|fields| fields.len() == 1);
    let (name, data) = match (value.as_str(), single_field.and_then(|it| it.iter().next())) {
        (Some(name), _) => (name, None),
        (_, Some((name, data))) => (name.as_str(), Some(data)),
        _ => {
            let names = Vec::from_iter(names()).join(", ");
            return Err(mismatch(&format!("one of the variants {names}"), value));
        }
    };
    let Some((_, inner)) = variants.iter().find(|(known, _)| *known == name) else {
        return Err(Mistake::unknown("variant", name, names()).in_field(name));
    };
    match (inner, data) {
        (None, None) => Ok(Tree::Text(name)),
        (Some(inner), Some(data)) => {
            let data = read(definitions, inner, data).map_err(|it| it.in_field(name))?;
            Ok(Tree::Pairs(vec![(Tree::Text(name), data)]))
        }
        (None, Some(_)) => Err(mismatch(&format!("the string {name:?}"), value)),
        (Some(_), None) => Err(mismatch(&format!("{{{name:?}: ..}}"), value)),
    }
}

/// Reads a list or a tuple.
fn read_list<'a>(definitions: &Definitions, schema: &Value, items: &'a [Value]) -> ReadResult<'a> {
    let bounds = (&schema["minItems"], &schema["maxItems"]);
    check_count(bounds, "items", items.len())?;
    let read = |(index, item)| {
        read(definitions, schema::item(schema, index), item).map_err(|it| it.in_item(index))
    };
    let items: Result<_, _> = items.iter().enumerate().map(read).collect();
    items.map(Tree::List)
}

/// Reads a struct or a map. Fails on an unknown field, and on a missing required field.
fn read_object<'a>(
    definitions: &Definitions,
    schema: &Value,
    fields: &'a Map<String, Value>,
) -> ReadResult<'a> {
    let known = &schema["properties"];
    let read_field = |name: &'a str, value: &'a Value| {
        let Some(inner) = known.get(name).or_else(|| schema::map_value_schema(schema)) else {
            let known = known.as_object().into_iter().flat_map(Map::keys);
            return Err(Mistake::unknown("field", name, known.map(String::as_str)));
        };
        // The keys of a JSON object are always strings, so integer keys have to be parsed. The schema of a map with
        // integer keys has `patternProperties`.
        let key = match schema.get("patternProperties") {
            Some(_) => {
                digits(name).ok_or_else(|| Mistake::new("expected a whole number as key"))?
            }
            None => Tree::Text(name),
        };
        Ok((key, read(definitions, inner, value)?))
    };
    let pairs = fields
        .iter()
        .map(|(name, value)| read_field(name, value).map_err(|it| it.in_field(name)))
        .collect::<Result<_, _>>()?;
    match strings(&schema["required"]).find(|name| !fields.contains_key(*name)) {
        Some(name) => Err(Mistake::new("this field is missing").in_field(name)),
        None => Ok(Tree::Pairs(pairs)),
    }
}
