//! Writes outputs, events and options as JSON.

use crate::mistake::Mistake;
use crate::schema::{self, BASE64, BYTES, Definitions, SAFE_MAX};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;
use serde_json::ser::{Formatter, Serializer};
use serde_json::{Value, json};
use std::fmt::Display;
use std::io::{self, Write};

/// JSON in which a `Vec<u8>` is still a list of numbers: serde does not say that it is bytes, and only the schema can.
#[derive(Debug)]
pub struct Written {
    text: String,
    has_list: bool,
}

/// Writes large integers and bytes in their forms.
struct JsonFormatter<'a> {
    /// A number that is the key of a map has its quotes already.
    is_in_string: bool,
    has_list: &'a mut bool,
}

pub(crate) fn write(value: &impl Serialize) -> Result<Written, Mistake> {
    let (mut text, mut has_list) = (Vec::new(), false);
    let formatter = JsonFormatter {
        is_in_string: false,
        has_list: &mut has_list,
    };
    let written = value.serialize(&mut Serializer::with_formatter(&mut text, formatter));
    written.map_err(|error| Mistake::new(format!("it has no JSON form: {error}")))?;
    let text = String::from_utf8(text).map_err(Mistake::new)?;
    Ok(Written { text, has_list })
}

impl Written {
    pub(crate) fn finish(
        self,
        definitions: &Definitions,
        schema: &Value,
    ) -> Result<String, Mistake> {
        if !self.has_list {
            return Ok(self.text);
        }
        let mut value = crate::reading::parse(self.text.as_bytes())?;
        // Otherwise the fields keep the order of their type.
        Ok(match join_bytes(definitions, schema, &mut value) {
            0 => self.text,
            _ => value.to_string(),
        })
    }
}

/// Replaces the lists that are bytes, and counts them.
fn join_bytes(definitions: &Definitions, schema: &Value, value: &mut Value) -> usize {
    let schema = schema::resolve(definitions, schema);
    if let Some(some) = schema::optional(schema) {
        return join_bytes(definitions, some, value);
    }
    match value {
        Value::Array(items) if schema["format"] == BYTES => {
            let byte = |item: &Value| u8::try_from(item.as_u64()?).ok();
            *value = bytes(&Vec::from_iter(items.iter().filter_map(byte)));
            1
        }
        Value::Array(items) => {
            let join = |(index, item)| join_bytes(definitions, schema::item(schema, index), item);
            items.iter_mut().enumerate().map(join).sum()
        }
        Value::Object(fields) => {
            let variants = schema::variants(schema);
            let join = |(name, field): (&String, &mut Value)| {
                let inner = schema["properties"].get(name).or(schema::values(schema));
                let inner = inner.or_else(|| variants.iter().find(|it| it.0 == name)?.1);
                inner.map_or(0, |inner| join_bytes(definitions, inner, field))
            };
            fields.iter_mut().map(join).sum()
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => 0,
    }
}

fn bytes(bytes: &[u8]) -> Value {
    match str::from_utf8(bytes) {
        Ok(text) => text.into(),
        Err(_) => json!({BASE64: BASE64_STANDARD.encode(bytes)}),
    }
}

impl JsonFormatter<'_> {
    fn integer<W: Write + ?Sized>(
        &self,
        out: &mut W,
        number: impl Display,
        magnitude: u128,
    ) -> io::Result<()> {
        match self.is_in_string || magnitude <= SAFE_MAX.unsigned_abs().into() {
            true => write!(out, "{number}"),
            false => write!(out, "\"{number}\""),
        }
    }
}

impl Formatter for JsonFormatter<'_> {
    fn write_u64<W: Write + ?Sized>(&mut self, out: &mut W, number: u64) -> io::Result<()> {
        self.integer(out, number, number.into())
    }

    fn write_i64<W: Write + ?Sized>(&mut self, out: &mut W, number: i64) -> io::Result<()> {
        self.integer(out, number, number.unsigned_abs().into())
    }

    fn write_u128<W: Write + ?Sized>(&mut self, out: &mut W, number: u128) -> io::Result<()> {
        self.integer(out, number, number)
    }

    fn write_i128<W: Write + ?Sized>(&mut self, out: &mut W, number: i128) -> io::Result<()> {
        self.integer(out, number, number.unsigned_abs())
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
