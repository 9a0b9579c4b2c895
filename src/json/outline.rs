//! Presents JSON schemas to people: as a one-line summary of a type, as an example input, or as a list of documented
//! fields.

use crate::schema::{self, BYTES_FORMAT, Definitions, has_type, strings};
use serde_json::{Map, Value};

/// The maximum nesting depth of an example. Deeper values are `null`. The limit is needed because types may be
/// recursive.
const EXAMPLE_DEPTH_MAX: usize = 8;

/// Formats a JSON schema as one line in the style of TypeScript, such as `{name: string, wait?: Duration | null}`.
/// Named types are not expanded.
#[must_use]
pub fn outline(schema: &Value) -> String {
    if let Some(name) = schema::referenced_name(schema) {
        return name.to_owned();
    }
    if let Some(non_null) = schema::option_inner(schema) {
        return format!("{} | null", outline(non_null));
    }
    let kind = schema::types(schema).next();
    let text = match (kind, schema["format"].as_str()) {
        _ if schema::is_enum(schema) => {
            let variants = schema::variants(schema).into_iter();
            let variants = variants.map(|(name, data)| match data {
                Some(data) => format!("{{{name}: {}}}", outline(data)),
                None => format!("{name:?}"),
            });
            Vec::from_iter(variants).join(" | ")
        }
        (_, Some(BYTES_FORMAT)) => BYTES_FORMAT.to_owned(),
        (Some("integer" | "number"), Some(format)) => format.to_owned(),
        (Some("array"), _) => match schema["prefixItems"].as_array() {
            Some(items) => format!("[{}]", Vec::from_iter(items.iter().map(outline)).join(", ")),
            None => format!("[{}, ..]", outline(&schema["items"])),
        },
        (Some("object"), _) => outline_object(schema),
        (Some(kind), _) => kind.to_owned(),
        (None, _) if *schema == false => "never".to_owned(),
        (None, _) => "any".to_owned(),
    };
    match kind != Some("null") && has_type(schema, "null") {
        true => text + " | null",
        false => text,
    }
}

/// Formats the schema of a struct or a map as one line. Required fields come first.
fn outline_object(schema: &Value) -> String {
    if let Some(values) = schema::map_value_schema(schema) {
        return format!("{{KEY: {}, ..}}", outline(values));
    }
    let required: Vec<&str> = strings(&schema["required"]).collect();
    let all = schema["properties"].as_object().into_iter().flatten();
    let optional = all.filter(|(name, _)| !required.contains(&name.as_str()));
    let optional = optional.map(|(name, inner)| format!("{name}?: {}", outline(inner)));
    let required = required.iter();
    let required = required.map(|name| format!("{name}: {}", outline(&schema["properties"][name])));
    format!(
        "{{{}}}",
        Vec::from_iter(required.chain(optional)).join(", ")
    )
}

/// Builds a small example value for `schema`, which is nested `depth` levels deep. Optional fields are left out.
pub(crate) fn example(definitions: &Definitions, schema: &Value, depth: usize) -> Value {
    let schema = schema::resolve(definitions, schema);
    let inner = |schema| example(definitions, schema, depth + 1);
    if depth > EXAMPLE_DEPTH_MAX || has_type(schema, "null") {
        return Value::Null;
    }
    match schema::variants(schema).first() {
        Some((name, None)) => return (*name).into(),
        Some((name, Some(data))) => return Map::from_iter([((*name).into(), inner(data))]).into(),
        None => {}
    }
    match schema::types(schema).next().unwrap_or_default() {
        "boolean" => false.into(),
        "integer" | "number" => {
            let minimum = schema["minimum"].as_i64().unwrap_or(1).max(1);
            minimum
                .min(schema["maximum"].as_i64().unwrap_or(minimum))
                .into()
        }
        "string" if schema["maxLength"] == 1 => "a".into(),
        "string" => "text".into(),
        "array" => (0..)
            .take_while(|index| schema["minItems"].as_u64() > Some(*index as u64))
            .map(|index| inner(schema::item(schema, index)))
            .collect(),
        "object" => strings(&schema["required"])
            .map(|name| (name, inner(&schema["properties"][name])))
            .collect(),
        _ => Value::Null,
    }
}

/// Returns the name and description of each field or variant that has a description. A field of a variant is named
/// `Variant.field`.
pub(crate) fn documented_parts(schema: &Value) -> Vec<(String, String)> {
    let documented = |name: &str, it: &Value| {
        Some((
            name.to_owned(),
            it["description"].as_str()?.replace('\n', " "),
        ))
    };
    let fields = schema["properties"].as_object().into_iter().flatten();
    let mut all = Vec::from_iter(fields.filter_map(|(name, it)| documented(name, it)));
    for variant in schema::items(&schema["oneOf"]) {
        let name = variant["const"]
            .as_str()
            .or(variant["required"][0].as_str());
        let name = name.unwrap_or_default();
        all.extend(documented(name, variant));
        let inner = documented_parts(&variant["properties"][name]).into_iter();
        all.extend(inner.map(|(field, text)| (format!("{name}.{field}"), text)));
    }
    all
}
