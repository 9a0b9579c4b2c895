//! Writes the outputs, events and options of a state machine as JSON.
//!
//! This takes two steps, because serde presents a `Vec<u8>` as a list of numbers. `write` serialises the value.
//! `Written::finish` then uses the schema to find the lists that are byte strings, and replaces them.

use crate::mistake::Mistake;
use crate::schema::{self, BASE64, BYTES_FORMAT, Definitions, SAFE_INTEGER_MAX};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;
use serde_json::ser::{Formatter, Serializer};
use serde_json::{Value, json};
use std::fmt::Display;
use std::io::{self, Write};

/// JSON text in which each `Vec<u8>` is still a list of numbers. serde does not mark such a list as bytes, so only the
/// schema can identify it.
#[derive(Debug)]
pub struct Written {
    text: String,
    /// Whether `text` contains any list. If not, there is nothing to replace.
    has_list: bool,
}

/// A formatter that writes large integers as strings of digits, and bytes as a string or as `{"base64": ".."}`.
struct JsonFormatter<'a> {
    /// Whether the formatter is between the quotes of a string. serde_json writes the integer key of a map there, and
    /// such an integer needs no further quotes.
    is_in_string: bool,
    /// Set when a list is written.
    has_list: &'a mut bool,
}

/// Serialises `value` as JSON text, in which each `Vec<u8>` is still a list of numbers.
pub(crate) fn write(value: &impl Serialize) -> Result<Written, Mistake> {
    let (mut text, mut has_list) = (Vec::new(), false);
    let formatter = JsonFormatter {
        is_in_string: false,
        has_list: &mut has_list,
    };
    let result = value.serialize(&mut Serializer::with_formatter(&mut text, formatter));
    result.map_err(|error| Mistake::new(format!("it has no JSON form: {error}")))?;
    let text = String::from_utf8(text).map_err(Mistake::new)?;
    Ok(Written { text, has_list })
}

impl Written {
    /// Returns the final JSON text, with the lists that `schema` declares as bytes replaced by byte strings.
    pub(crate) fn finish(
        self,
        definitions: &Definitions,
        schema: &Value,
    ) -> Result<String, Mistake> {
        if !self.has_list {
            return Ok(self.text);
        }
        let mut value = crate::reading::parse(self.text.as_bytes())?;
        // If nothing was replaced, return the original text. It has the fields in the order of the Rust type, which
        // parsing may have lost.
        Ok(match replace_byte_lists(definitions, schema, &mut value) {
            0 => self.text,
            _ => value.to_string(),
        })
    }
}

/// Replaces each list of numbers that the schema declares as bytes by a byte string. Returns the number of replaced
/// lists.
fn replace_byte_lists(definitions: &Definitions, schema: &Value, value: &mut Value) -> usize {
    let schema = schema::resolve(definitions, schema);
    if let Some(non_null) = schema::option_inner(schema) {
        return replace_byte_lists(definitions, non_null, value);
    }
    match value {
        Value::Array(items) if schema["format"] == BYTES_FORMAT => {
            let byte = |item: &Value| u8::try_from(item.as_u64()?).ok();
            *value = bytes(&Vec::from_iter(items.iter().filter_map(byte)));
            1
        }
        Value::Array(items) => {
            let replace_in =
                |(index, item)| replace_byte_lists(definitions, schema::item(schema, index), item);
            items.iter_mut().enumerate().map(replace_in).sum()
        }
        Value::Object(fields) => {
            let variants = schema::variants(schema);
            let replace_in = |(name, field): (&String, &mut Value)| {
                let inner = schema["properties"]
                    .get(name)
                    .or(schema::map_value_schema(schema));
                let inner = inner.or_else(|| variants.iter().find(|it| it.0 == name)?.1);
                inner.map_or(0, |inner| replace_byte_lists(definitions, inner, field))
            };
            fields.iter_mut().map(replace_in).sum()
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => 0,
    }
}

/// Returns the JSON form of bytes: a string if they are UTF-8, and `{"base64": ".."}` otherwise.
fn bytes(bytes: &[u8]) -> Value {
    match str::from_utf8(bytes) {
        Ok(text) => text.into(),
        Err(_) => json!({BASE64: BASE64_STANDARD.encode(bytes)}),
    }
}

impl JsonFormatter<'_> {
    /// Writes an integer, in quotes if JavaScript could round it. `magnitude` is its absolute value.
    fn write_integer<W: Write + ?Sized>(
        &self,
        out: &mut W,
        number: impl Display,
        magnitude: u128,
    ) -> io::Result<()> {
        match self.is_in_string || magnitude <= SAFE_INTEGER_MAX.unsigned_abs().into() {
            true => write!(out, "{number}"),
            false => write!(out, "\"{number}\""),
        }
    }
}

impl Formatter for JsonFormatter<'_> {
    fn write_u64<W: Write + ?Sized>(&mut self, out: &mut W, number: u64) -> io::Result<()> {
        self.write_integer(out, number, number.into())
    }

    fn write_i64<W: Write + ?Sized>(&mut self, out: &mut W, number: i64) -> io::Result<()> {
        self.write_integer(out, number, number.unsigned_abs().into())
    }

    fn write_u128<W: Write + ?Sized>(&mut self, out: &mut W, number: u128) -> io::Result<()> {
        self.write_integer(out, number, number)
    }

    fn write_i128<W: Write + ?Sized>(&mut self, out: &mut W, number: i128) -> io::Result<()> {
        self.write_integer(out, number, number.unsigned_abs())
    }

    fn write_byte_array<W: Write + ?Sized>(&mut self, out: &mut W, value: &[u8]) -> io::Result<()> {
        Ok(serde_json::to_writer(out, &bytes(value))?)
    }

    fn begin_string<W: Write + ?Sized>(&mut self, out: &mut W) -> io::Result<()> {
        self.is_in_string = true;
        out.write_all(b"\"")
    }

    fn end_string<W: Write + ?Sized>(&mut self, out: &mut W) -> io::Result<()> {
        self.is_in_string = false;
        out.write_all(b"\"")
    }

    fn begin_array<W: Write + ?Sized>(&mut self, out: &mut W) -> io::Result<()> {
        *self.has_list = true;
        out.write_all(b"[")
    }
}
