//! Reads encoded commands, outputs and events without their Rust types.
//!
//! A failing run should show its commands, but a command need not implement `Debug`. So this module decodes the bytes
//! by the *shape* of the machine's types, which serde has revealed. Bytes that do not fit the shape, such as those of
//! a type with its own encoding, are shown in hexadecimal.

use crate::types::shape::{BYTES, ENUM, LIST, MAP, Node, OPTION, Role, STRUCT, Shape, TEXT};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Range;

/// The deepest nesting that is read. It ends the reading of a recursive type that consumes no bytes.
const DEPTH_MAX: usize = 64;

/// The largest number of items that is read from one list or map. Its items may consume no bytes.
const ITEMS_MAX: u128 = 100_000;

/// Reads the values of one machine.
#[derive(Clone, Copy)]
pub(super) struct Values<'a> {
    shape: &'a Shape,
}

/// The position in one encoded value.
struct Reader<'a> {
    shape: &'a Shape,
    bytes: &'a [u8],
    position: usize,
    /// The 64-bit numbers so far, each with the range of its bytes.
    numbers: Vec<(Range<usize>, u64)>,
}

impl<'a> Values<'a> {
    pub(super) const fn new(shape: &'a Shape) -> Self {
        Self { shape }
    }

    /// Returns the value in `bytes` as text, much as `Debug` would print it.
    pub(super) fn text(self, role: Role, bytes: &[u8]) -> String {
        self.read(role, bytes)
            .map_or_else(|| format!("<{}>", hex(bytes)), |(text, _)| text)
    }

    /// Returns `bytes` with `replace` applied to each `u64` in them. Bytes that do not fit the shape are unchanged.
    pub(super) fn with_numbers(
        self,
        role: Role,
        bytes: &[u8],
        replace: impl Fn(u64) -> u64,
    ) -> Vec<u8> {
        let (mut changed, mut copied) = (Vec::new(), 0);
        for (range, number) in self
            .read(role, bytes)
            .into_iter()
            .flat_map(|it| it.1.numbers)
        {
            changed.extend_from_slice(&bytes[copied..range.start]);
            let mut rest = replace(number);
            while rest >= 0x80 {
                changed.push(rest.to_le_bytes()[0] | 0x80);
                rest >>= 7;
            }
            changed.push(rest.to_le_bytes()[0]);
            copied = range.end;
        }
        changed.extend_from_slice(&bytes[copied..]);
        changed
    }

    /// Returns the name of a type, or `None` if it has none or is not known.
    pub(super) fn type_name(self, role: Role) -> Option<&'a str> {
        Some(self.root(role)?.name.as_str()).filter(|it| !it.is_empty())
    }

    /// Returns the names of the variants, or `None` unless the type is known to be an enum.
    pub(super) fn variant_names(self, role: Role) -> Option<Vec<&'a str>> {
        let node = self.root(role).filter(|it| it.form == ENUM)?;
        Some(node.variants.iter().map(|it| it.name.as_str()).collect())
    }

    /// Returns the index of the variant in `bytes`, if they encode an enum. For other types, the result means nothing.
    pub(super) fn variant_index(self, bytes: &[u8]) -> Option<usize> {
        usize::try_from(self.reader(bytes).varint()?).ok()
    }

    fn root(self, role: Role) -> Option<&'a Node> {
        let (_, node) = self.shape.roots.iter().find(|it| it.0 == role)?;
        self.shape.nodes.get((*node)?)
    }

    const fn reader<'b>(self, bytes: &'b [u8]) -> Reader<'b>
    where
        'a: 'b,
    {
        Reader {
            shape: self.shape,
            bytes,
            position: 0,
            numbers: Vec::new(),
        }
    }

    fn read<'b>(self, role: Role, bytes: &'b [u8]) -> Option<(String, Reader<'b>)>
    where
        'a: 'b,
    {
        let mut reader = self.reader(bytes);
        let text = reader.value(self.root(role)?, 0)?;
        (reader.position == bytes.len()).then_some((text, reader))
    }
}

impl<'a> Reader<'a> {
    /// Reads one value in postcard's format, and returns its text.
    fn value(&mut self, node: &Node, depth: usize) -> Option<String> {
        if depth > DEPTH_MAX {
            return None;
        }
        match node.form.as_str() {
            STRUCT => self.variant(node, 0, &node.name, depth),
            ENUM => {
                let index = usize::try_from(self.varint()?).ok()?;
                self.variant(node, index, &node.variants.get(index)?.name, depth)
            }
            OPTION if self.take(1)? == [0] => Some("None".to_string()),
            OPTION => self.variant(node, 1, "Some", depth),
            LIST | MAP => {
                let count = self.varint().filter(|it| *it <= ITEMS_MAX)?;
                let items = (0..count).map(|_| Some(self.fields(node, 1, depth)?.join(": ")));
                let items = items.collect::<Option<Vec<_>>>()?.join(", ");
                Some(if node.form == LIST {
                    format!("[{items}]")
                } else {
                    format!("{{{items}}}")
                })
            }
            form => self.primitive(form),
        }
    }

    /// Reads the fields of a struct or a variant, and returns them after its `name`.
    fn variant(&mut self, node: &Node, index: usize, name: &str, depth: usize) -> Option<String> {
        let fields = self.fields(node, index, depth)?.join(", ");
        Some(match node.variants[index].fields.first() {
            None if !name.is_empty() => name.to_string(),
            Some((field_name, _)) if !field_name.is_empty() => format!("{name} {{ {fields} }}"),
            Some(_) | None => format!("{name}({fields})"),
        })
    }

    fn fields(&mut self, node: &Node, index: usize, depth: usize) -> Option<Vec<String>> {
        let (shape, variant) = (
            self.shape,
            node.variants.get(index).filter(|it| it.is_whole)?,
        );
        let read = |(name, field): &(String, Option<usize>)| {
            let value = self.value(shape.nodes.get((*field)?)?, depth + 1)?;
            Some(if name.is_empty() {
                value
            } else {
                format!("{name}: {value}")
            })
        };
        variant.fields.iter().map(read).collect()
    }

    fn primitive(&mut self, form: &str) -> Option<String> {
        let start = self.position;
        Some(match form {
            "bool" => (self.take(1)? != [0]).to_string(),
            "u8" => self.take(1)?[0].to_string(),
            "i8" => self.take(1)?[0].cast_signed().to_string(),
            "u16" | "u32" | "u128" => self.varint()?.to_string(),
            "u64" => {
                let number = u64::try_from(self.varint()?).ok()?;
                self.numbers.push((start..self.position, number));
                number.to_string()
            }
            // Signed numbers have the zigzag encoding.
            "i16" | "i32" | "i64" | "i128" => {
                let number = self.varint()?;
                ((number >> 1).cast_signed() ^ -(number & 1).cast_signed()).to_string()
            }
            "f32" => format!("{:?}", f32::from_le_bytes(self.take(4)?.try_into().ok()?)),
            "f64" => format!("{:?}", f64::from_le_bytes(self.take(8)?.try_into().ok()?)),
            TEXT | "char" => format!("{:?}", str::from_utf8(self.with_length()?).ok()?),
            BYTES => format!("b\"{}\"", self.with_length()?.escape_ascii()),
            _ => return None,
        })
    }

    fn with_length(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.varint()?).ok()?;
        self.take(length)
    }

    fn varint(&mut self) -> Option<u128> {
        let mut number = 0;
        for shift in (0..u128::BITS).step_by(7) {
            let byte = self.take(1)?[0];
            number |= u128::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let taken = self.bytes[self.position..].get(..count)?;
        self.position += count;
        Some(taken)
    }
}

/// Formats bytes as hexadecimal digits, without spaces.
pub(super) fn hex(bytes: &[u8]) -> String {
    bytes
        .iter()
        .flat_map(|byte| [byte >> 4, byte & 15])
        .filter_map(|it| char::from_digit(it.into(), 16))
        .collect()
}
