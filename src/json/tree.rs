//! Defines `Tree`, which holds a validated JSON input and lets serde deserialise a Rust value from it. Unlike a JSON
//! value, a `Tree` has byte strings and 128-bit integers. The deserialised value may borrow strings and bytes from the
//! tree.

use crate::mistake::Mistake;
use serde::de::value::{
    BorrowedStrDeserializer, MapAccessDeserializer, MapDeserializer, SeqDeserializer,
};
use serde::de::{IntoDeserializer, Visitor};
use serde::{Deserializer, forward_to_deserialize_any};
use std::borrow::Cow;

#[derive(Debug)]
pub enum Tree<'a> {
    Null,
    Bool(bool),
    /// An integer that is 0 or greater.
    Natural(u128),
    /// An integer below 0.
    Negative(i128),
    Float(f64),
    Text(&'a str),
    Bytes(Cow<'a, [u8]>),
    List(Vec<Self>),
    /// The fields of a struct, the entries of a map, or a single pair with the name and data of an enum variant.
    Pairs(Vec<(Self, Self)>),
}

impl<'de> IntoDeserializer<'de, Mistake> for &'de Tree<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for &'de Tree<'de> {
    type Error = Mistake;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mistake> {
        match self {
            Tree::Null => visitor.visit_unit(),
            Tree::Bool(value) => visitor.visit_bool(*value),
            // Use the 64-bit methods where possible, because the visitors of narrower integer types do not implement
            // the 128-bit methods.
            Tree::Natural(wide) => match u64::try_from(*wide) {
                Ok(narrow) => visitor.visit_u64(narrow),
                Err(_) => visitor.visit_u128(*wide),
            },
            Tree::Negative(wide) => match i64::try_from(*wide) {
                Ok(narrow) => visitor.visit_i64(narrow),
                Err(_) => visitor.visit_i128(*wide),
            },
            Tree::Float(value) => visitor.visit_f64(*value),
            Tree::Text(text) => visitor.visit_borrowed_str(text),
            Tree::Bytes(bytes) => visitor.visit_borrowed_bytes(bytes),
            Tree::List(items) => SeqDeserializer::new(items.iter()).deserialize_any(visitor),
            Tree::Pairs(pairs) => {
                MapDeserializer::new(pairs.iter().map(|it| (&it.0, &it.1))).deserialize_any(visitor)
            }
        }
    }

    /// Presents a byte string as a sequence of `u8`, because that is what `Vec<u8>` asks for.
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mistake> {
        if let Tree::Bytes(bytes) = self {
            return SeqDeserializer::new(bytes.iter().copied()).deserialize_any(visitor);
        }
        self.deserialize_any(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mistake> {
        match matches!(self, Tree::Null) {
            true => visitor.visit_none(),
            false => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Mistake> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Mistake> {
        if let Tree::Text(name) = self {
            return visitor.visit_enum(BorrowedStrDeserializer::new(name));
        }
        if let Tree::Pairs(pairs) = self {
            let pairs = MapDeserializer::new(pairs.iter().map(|it| (&it.0, &it.1)));
            return visitor.visit_enum(MapAccessDeserializer::new(pairs));
        }
        self.deserialize_any(visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf
        unit unit_struct tuple tuple_struct map struct identifier ignored_any
    }
}
