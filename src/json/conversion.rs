//! Converts the values of a Rust type between JSON and the binary encoding that the state machine uses.

use crate::mistake::Mistake;
use crate::tree::Tree;
use crate::writing::{self, Written};
use margay_machine::{Decode, Encode, Never};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

/// A type that can be represented in JSON. A value is first converted to its *form*, which is a type that serde can
/// read and write. A type that derives `Serialize`, `Deserialize` and `JsonSchema` implements this trait automatically,
/// and is its own form.
///
/// Implement `Json<'a, ByHand>` for a type that has a custom codec and does not use serde. The parameter `By` is only a
/// marker, which keeps such an implementation from overlapping with the automatic one.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no JSON form",
    note = "the types of a described machine need `#[derive(Serialize, Deserialize, JsonSchema)]`"
)]
pub trait Json<'a, By>: Sized {
    /// The type that represents `Self` in JSON.
    type Form: Serialize + Deserialize<'a> + JsonSchema;

    /// Converts the JSON form to the value that it represents.
    fn from_form(form: Self::Form) -> Self;

    /// Converts this value to its JSON form.
    fn into_form(self) -> Self::Form;
}

/// Marks the automatic implementation of [`Json`], for types that derive `Serialize`, `Deserialize` and `JsonSchema`.
#[derive(Debug)]
#[non_exhaustive]
pub struct BySerde;

/// Marks a manual implementation of [`Json`].
#[derive(Debug)]
#[non_exhaustive]
pub struct ByHand;

impl<'a, T: Serialize + Deserialize<'a> + JsonSchema> Json<'a, BySerde> for T {
    type Form = Self;

    fn from_form(form: Self) -> Self {
        form
    }

    fn into_form(self) -> Self {
        self
    }
}

/// The JSON form of [`Never`]. It has no values, so its schema is `false`.
#[derive(Debug, Serialize, Deserialize)]
pub enum NoValue {}

impl JsonSchema for NoValue {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Never".into()
    }

    fn inline_schema() -> bool {
        true
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        false.into()
    }
}

impl Json<'_, ByHand> for Never {
    type Form = NoValue;

    fn from_form(form: NoValue) -> Self {
        match form {}
    }

    fn into_form(self) -> NoValue {
        match self {}
    }
}

/// The functions `name`, `schema`, `encode` and `decode`, instantiated for one type.
///
/// The macro `describe!` builds this struct. A generic constructor would not work: a type such as `Put<'a>` borrows
/// from its input, and one type parameter cannot stand for it at every lifetime.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct Conversion {
    pub name: fn() -> String,
    pub schema: fn(&mut SchemaGenerator) -> Schema,
    pub encode: for<'a> fn(&'a Tree<'a>) -> Result<Vec<u8>, Mistake>,
    pub decode: fn(&[u8]) -> Result<Written, Mistake>,
}

#[doc(hidden)]
pub fn name<'a, T: Json<'a, By>, By>() -> String {
    T::Form::schema_name().into_owned()
}

#[doc(hidden)]
pub fn schema<'a, T: Json<'a, By>, By>(generator: &mut SchemaGenerator) -> Schema {
    generator.subschema_for::<T::Form>()
}

#[doc(hidden)]
pub fn encode<'a, T: Json<'a, By> + Encode, By>(tree: &'a Tree<'a>) -> Result<Vec<u8>, Mistake> {
    let mut bytes = Vec::new();
    T::from_form(T::Form::deserialize(tree)?)
        .try_encode(&mut bytes)
        .map_err(Mistake::new)?;
    Ok(bytes)
}

#[doc(hidden)]
pub fn decode<'a, T: Json<'a, By> + Decode<'a>, By>(bytes: &'a [u8]) -> Result<Written, Mistake> {
    let reason = "the bytes do not decode: this binary and the nodes have different types, or the type has an \
                  attribute of serde that only JSON can carry";
    let value = T::decode(bytes).map_err(|_| Mistake::new(reason))?;
    writing::write(&value.into_form())
}
