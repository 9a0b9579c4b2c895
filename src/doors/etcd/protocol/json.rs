//! Converts messages to and from the JSON that etcd's gRPC gateway uses:
//!
//! * Byte strings are in base64.
//! * 64-bit integers are written as strings.
//! * An enum value is written as its name.
//! * A field that has its default value is omitted.

use super::oneof::Fields;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD_INDIFFERENT, STANDARD};
use base64::{Engine, alphabet};
use bytes::Bytes;
use serde_json::{Number, Value};
use std::iter::once;

/// Decodes base64 with or without padding. Like etcd, it ignores the spare bits of the last character.
const DECODER: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    NO_PAD_INDIFFERENT.with_decode_allow_trailing_bits(true),
);

/// A field or message that has a JSON form. `write` converts it to JSON, and `read` converts it back. An error of
/// `read` says what was expected.
pub(in crate::etcd) trait Json: Default + PartialEq {
    fn write(&self) -> Value;
    fn read(value: &Value) -> Result<Self, String>;

    /// Like `write`, but writes an enum value as its name. The slice has the names of the enum's values, in the order
    /// of their numbers. It is empty if the field is not an enum.
    fn write_named(&self, _: &[&str]) -> Value {
        self.write()
    }

    /// Like `read`, but also accepts an enum value by its name. The slice has the same meaning as in `write_named`.
    fn read_named(value: &Value, _: &[&str]) -> Result<Self, String> {
        Self::read(value)
    }
}

/// Returns whether a name in a request refers to `field`. As in etcd, that is the field's own name or its lower camel
/// case, such as `range_end` or `rangeEnd`.
pub(super) fn is_name_of(given: &str, field: &str) -> bool {
    let after_underscore = once(false).chain(field.bytes().map(|it| it == b'_'));
    let camel_case = field
        .bytes()
        .zip(after_underscore)
        .filter_map(|it| match it {
            (b'_', _) => None,
            (byte, true) => Some(byte.to_ascii_uppercase()),
            (byte, false) => Some(byte),
        });
    given == field || given.bytes().eq(camel_case)
}

/// The fields that an object of a request has named so far.
#[derive(Default)]
pub(super) struct SeenFields {
    /// One bit for each tag.
    tags: u128,
    has_alternative: bool,
}

impl SeenFields {
    /// Records a field of the message `M`, and returns whether it has a value. Fails if the object has the field under
    /// both its names, or has two alternatives of a `oneof`. One of the two values would have to be ignored.
    pub(super) fn insert<M: Fields>(&mut self, tag: u32, value: &Value) -> Result<bool, String> {
        if self.tags & (1 << tag) != 0 {
            return Err("the field is given twice".to_owned());
        }
        self.tags |= 1 << tag;
        if !value.is_null()
            && M::ALTERNATIVES.contains(&tag)
            && std::mem::replace(&mut self.has_alternative, true)
        {
            return Err("the object already has an alternative to this field".to_owned());
        }
        Ok(!value.is_null())
    }
}

/// Parses an integer from a JSON number, or from a string that contains one.
fn number<T: std::str::FromStr>(value: &Value) -> Result<T, String> {
    let parse = |number: Number| {
        // Some encoders write every number as a float with 14 significant digits, so accept a float that has an integer
        // value. From 1e14 on, such a float may have been rounded, and is rejected. Adding zero turns -0 into 0.
        let float = || number.as_f64().filter(|it| it.abs() < 1e14);
        let integer = number.to_string().parse().ok();
        integer.or_else(|| (float()? + 0.0).to_string().parse().ok())
    };
    let number = match value.as_str() {
        Some(text) => text.parse().ok(),
        None => value.as_number().cloned(),
    };
    number.and_then(parse).ok_or_else(|| {
        "expected a whole number; write one of more than 14 digits in full".to_owned()
    })
}

macro_rules! json_as_string {
    ($($number:ty),*) => {$(
        impl Json for $number {
            fn write(&self) -> Value {
                self.to_string().into()
            }

            fn read(value: &Value) -> Result<Self, String> {
                number(value)
            }
        }
    )*};
}

json_as_string!(i64, u64);

impl Json for i32 {
    fn write(&self) -> Value {
        (*self).into()
    }

    fn read(value: &Value) -> Result<Self, String> {
        number(value)
    }

    fn write_named(&self, names: &[&str]) -> Value {
        let name = usize::try_from(*self).ok().and_then(|at| names.get(at));
        name.map_or_else(|| self.write(), |name| (*name).into())
    }

    fn read_named(value: &Value, names: &[&str]) -> Result<Self, String> {
        match (0..).zip(names).find(|(_, name)| value == **name) {
            Some((number, _)) => Ok(number),
            None if names.is_empty() || value.is_number() => number(value),
            None => Err(format!("expected one of {}", names.join(", "))),
        }
    }
}

impl Json for bool {
    fn write(&self) -> Value {
        (*self).into()
    }

    fn read(value: &Value) -> Result<Self, String> {
        value
            .as_bool()
            .ok_or_else(|| "expected true or false".to_owned())
    }
}

impl Json for String {
    fn write(&self) -> Value {
        self.as_str().into()
    }

    fn read(value: &Value) -> Result<Self, String> {
        Ok(value.as_str().ok_or("expected a string")?.to_owned())
    }
}

impl Json for Bytes {
    fn write(&self) -> Value {
        STANDARD.encode(self).into()
    }

    fn read(value: &Value) -> Result<Self, String> {
        // Also accept the URL-safe alphabet, and the line breaks that the program `base64` writes.
        let to_standard = |byte: u8| match byte {
            b'-' => Some(b'+'),
            b'_' => Some(b'/'),
            b'\n' | b'\r' => None,
            _ => Some(byte),
        };
        let text = value.as_str().ok_or("expected a string in base64")?;
        let bytes = DECODER.decode(text.bytes().filter_map(to_standard).collect::<Vec<_>>());
        Ok(bytes.map_err(|_| "expected a string in base64")?.into())
    }
}

impl<T: Json> Json for Vec<T> {
    fn write(&self) -> Value {
        self.write_named(&[])
    }

    fn read(value: &Value) -> Result<Self, String> {
        Self::read_named(value, &[])
    }

    fn write_named(&self, names: &[&str]) -> Value {
        self.iter().map(|it| it.write_named(names)).collect()
    }

    fn read_named(value: &Value, names: &[&str]) -> Result<Self, String> {
        let items = value.as_array().ok_or("expected a list")?;
        items.iter().map(|it| T::read_named(it, names)).collect()
    }
}

impl<T: Json> Json for Option<T> {
    fn write(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::write)
    }

    fn read(value: &Value) -> Result<Self, String> {
        T::read(value).map(Some)
    }
}

impl<T: Json> Json for Box<T> {
    fn write(&self) -> Value {
        T::write(self)
    }

    fn read(value: &Value) -> Result<Self, String> {
        T::read(value).map(Box::new)
    }
}
