//! Converts messages to and from the JSON that etcd's gRPC gateway uses:
//!
//! * Byte strings are in base64.
//! * 64-bit integers are written as strings.
//! * An enum value is written as its name.
//! * A field that has its default value is omitted.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use bytes::Bytes;
use serde_json::Value;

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

/// Returns whether a name in a request refers to `field`. Case and underscores are ignored, so `rangeEnd` matches
/// `range_end`.
pub(super) fn is_name_of(given: &str, field: &str) -> bool {
    fn normalized(name: &str) -> impl Iterator<Item = u8> {
        name.bytes()
            .filter(|it| *it != b'_')
            .map(|it| it.to_ascii_lowercase())
    }
    normalized(given).eq(normalized(field))
}

/// Parses an integer from a JSON number or string.
fn number<T: std::str::FromStr>(value: &Value) -> Result<T, String> {
    let text = value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned);
    // Some encoders write every number as a float with 14 significant digits, so accept a float that has an integer
    // value. From 1e14 on, such a float may have been rounded, and is rejected.
    let float = || text.parse::<f64>().ok().filter(|it| it.abs() < 1e14);
    let integer = text
        .parse()
        .ok()
        .or_else(|| float()?.to_string().parse().ok());
    integer.ok_or_else(|| {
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
            None => number(value).map_err(|_| format!("expected one of {}", names.join(", "))),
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
        // Convert to the standard alphabet without padding. This also accepts the URL-safe alphabet, and the line
        // breaks that the program `base64` writes.
        let to_standard = |byte: u8| match byte {
            b'-' => Some(b'+'),
            b'_' => Some(b'/'),
            b'=' | b'\n' | b'\r' => None,
            _ => Some(byte),
        };
        let text = value.as_str().ok_or("expected a string in base64")?;
        let bytes =
            STANDARD_NO_PAD.decode(text.bytes().filter_map(to_standard).collect::<Vec<_>>());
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
