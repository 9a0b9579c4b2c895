//! Encodes the options of a *described* state machine, which is a machine with a JSON schema. The user gives the
//! options as `NAME=VALUE` arguments, or in a TOML or JSON file. They are converted to JSON, and then to the machine's
//! own binary encoding.

use crate::terminal::decode_text;
use margay_client::input::size;
use margay_engine::codes::{Code, Failure};
use margay_json::{Description, Mistake};
use serde_json::{Map, Value};
use std::path::Path;

/// Encodes the `NAME=VALUE` pairs in `pairs`. An option that is not named keeps its value from `base`, which holds the
/// previous encoded options. If `base` is empty or cannot be decoded, the option gets its default.
pub(super) fn encode_pairs(
    description: &Description,
    base: &[u8],
    pairs: &[(&str, &str)],
) -> Result<Vec<u8>, Failure> {
    let value = |(name, text): &(&str, &str)| {
        let value = match serde_json::from_str(text) {
            // Prefer the value parsed as JSON. Use the text as a string if it is not JSON, or if the schema accepts
            // only the string. For example, `name=5` may be meant as text, and a very large number must be passed as a
            // string.
            Ok(value) if fits(description, name, &value) => value,
            Ok(value) if !fits(description, name, &Value::from(*text)) => value,
            Ok(_) | Err(_) => Value::from(*text),
        };
        ((*name).to_owned(), value)
    };
    let base = (!base.is_empty())
        .then(|| description.options_json(description.version(), base).ok())
        .flatten();
    let mut given = if let Some(Value::Object(fields)) = base {
        fields
    } else {
        Map::new()
    };
    given.extend(pairs.iter().map(value));
    encode(description, given.into())
        .map_err(|it| refusal(description, Failure::new(Code::ValueRefused), &it))
}

/// Encodes the options in a TOML or JSON file, whose content is `bytes`. Returns `None` if the content is to be used
/// unchanged, as options that are encoded already. The file's extension determines the format. If the extension is not
/// `toml`, `json` or `bin`, the format is guessed from the content.
pub(super) fn encode_file(
    description: &Description,
    file: &Path,
    bytes: &[u8],
) -> Result<Option<Vec<u8>>, Failure> {
    let malformed = || Failure::new(Code::FileMalformed).with("file", file.display());
    let extension = file.extension().unwrap_or_default().to_ascii_lowercase();
    let text =
        decode_text(bytes).filter(|it| it.chars().all(|it| !it.is_control() || it.is_whitespace()));
    let is_encoded = description
        .options_json(description.version(), bytes)
        .is_ok();
    let given = match (extension.to_str(), text.as_deref()) {
        (Some("toml" | "json"), None) => Err(Mistake::new("it is not text in UTF-8 or UTF-16")),
        (Some("bin"), _) | (_, None) => return Ok(None),
        (Some("toml"), Some(text)) => parse_toml(text),
        (Some("json"), Some(text)) => margay_json::parse(text.as_bytes()),
        // A bare number is ambiguous: the text `5` is also the byte 53, which may be an encoded number.
        (_, Some(text)) if text.trim().parse::<f64>().is_ok() => {
            return Err(with_option_list(description, malformed())
                .with("reason", "it has a number, but not the name of an option")
                .remedy(
                    "write NAME = VALUE in it; if it has encoded bytes, let its name end in .bin",
                ));
        }
        (_, Some(text)) => {
            let given = match text.trim_start().starts_with('{') {
                true => margay_json::parse(text.as_bytes()),
                false => parse_toml(text),
            };
            let has_fields = |it: &Value| it.as_object().is_some_and(|it| !it.is_empty());
            match given {
                Err(_) if is_encoded => return Ok(None),
                Ok(given) if is_encoded && !bytes.is_empty() && !has_fields(&given) => {
                    Err(Mistake::new(
                        "it names no option, and could be encoded bytes: let its name end in .toml, .json or .bin",
                    ))
                }
                Ok(_) if bytes.is_empty() => return Ok(None),
                given => given,
            }
        }
    };
    let encoded = given.and_then(|given| encode(description, given)).map(Some);
    encoded.map_err(|mistake| refusal(description, malformed(), &mistake))
}

/// Parses TOML text, and converts it to JSON.
fn parse_toml(text: &str) -> Result<Value, Mistake> {
    let table: toml::Value = toml::from_str(text).map_err(|error| {
        let before = text.get(..error.span().map_or(0, |it| it.start));
        let line = before.unwrap_or_default().split('\n').count();
        Mistake::new(format!("line {line} is not TOML: {}", error.message()))
    })?;
    Ok(toml_to_json(table))
}

fn toml_to_json(value: toml::Value) -> Value {
    match value {
        // Margay's JSON writes an integer beyond 53 bits as a string, so convert such an integer to one.
        toml::Value::Integer(number) if number.unsigned_abs() >> 53 > 0 => {
            number.to_string().into()
        }
        toml::Value::Integer(number) => number.into(),
        toml::Value::String(text) => text.into(),
        toml::Value::Float(number) if !number.is_finite() => number.to_string().into(),
        toml::Value::Float(number) => number.into(),
        toml::Value::Boolean(value) => value.into(),
        toml::Value::Datetime(time) => time.to_string().into(),
        toml::Value::Array(items) => items.into_iter().map(toml_to_json).collect(),
        toml::Value::Table(fields) => fields
            .into_iter()
            .map(|(key, it)| (key, toml_to_json(it)))
            .collect(),
    }
}

/// Returns whether the schema accepts `value` for the option `name`.
fn fits(description: &Description, name: &str, value: &Value) -> bool {
    let given = Map::from_iter([(name.to_owned(), value.clone())]);
    description.encode_options(&given.into()).is_ok()
}

/// Encodes options that are given as JSON. An option that needs a number also accepts a size such as `64MiB`.
fn encode(description: &Description, mut given: Value) -> Result<Vec<u8>, Mistake> {
    for (name, value) in given.as_object_mut().into_iter().flatten() {
        let bytes = value.as_str().and_then(|it| size(it).ok()).map(Value::from);
        if let Some(bytes) =
            bytes.filter(|it| !fits(description, name, value) && fits(description, name, it))
        {
            *value = bytes;
        }
    }
    description.encode_options(&given)
}

/// Adds the details of `mistake` and a list of the valid options to `failure`.
fn refusal(description: &Description, failure: Failure, mistake: &Mistake) -> Failure {
    let failure = match mistake.field.as_str() {
        "" => failure,
        field => failure.with("option", field),
    };
    with_option_list(description, failure.with("reason", &mistake.reason))
}

/// Adds advice to `failure` that lists the machine's options with their defaults.
fn with_option_list(description: &Description, failure: Failure) -> Failure {
    let defaults = description.options_json(description.version(), &[]);
    match defaults.unwrap_or_default() {
        Value::Null => failure.remedy("leave --options out: the machine has none"),
        defaults @ Value::Object(_) => {
            let lines = lines(description, &defaults).join("\n");
            failure.remedy(format!("its options, with their defaults:\n{lines}"))
        }
        default @ (Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_)) => {
            failure.remedy(format!(
                "its options are one value, by default {default}: give a file that ends in .json"
            ))
        }
    }
}

/// Formats each option as a line with `NAME=VALUE`, followed by the first line of the option's documentation.
pub(super) fn lines(description: &Description, options: &Value) -> Vec<String> {
    let Some(fields) = options.as_object() else {
        return Vec::from_iter((!options.is_null()).then(|| options.to_string()));
    };
    let properties = &description.resolve(description.options())["properties"];
    let line = |(name, value): (&String, &Value)| {
        let about = properties[name]["description"].as_str().unwrap_or_default();
        let about = about.lines().next().unwrap_or_default();
        format!("{name}={value}   {about}").trim_end().to_owned()
    };
    fields.iter().map(line).collect()
}
