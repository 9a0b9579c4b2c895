//! A serde `Serializer` that walks through ("retraces") a value without writing anything.
//!
//! It fails at the first *flaw* that serializing reveals. A flaw is a part of the value that Margay's encoding cannot
//! represent. For example, the encoding has no field names, so a field that `skip_serializing_if` omits would shift all
//! later fields. The walk can also record the enums and structs that it passes.

use alloc::vec::Vec;

/// The state of a walk through a value. It can record the value's enums and structs, in the order in which they are
/// serialized.
#[derive(Debug, Default)]
pub struct Trace {
    /// Whether `enums` and `structs` are filled. Without recording, the trace allocates nothing for a value that has no
    /// flaw.
    is_recording: bool,
    /// The name of each enum, with the index and the name of its variant.
    pub(crate) enums: Vec<(&'static str, usize, &'static str)>,
    /// The name of each struct, with the number of its fields. Unit structs and newtype structs are not recorded.
    pub(crate) structs: Vec<(&'static str, usize)>,
    /// Whether a skipped field is tolerated, provided that no value is serialized after it.
    allows_short_end: bool,
    /// The name of the last field that was skipped. Any further value makes the walk fail.
    skipped: Option<&'static str>,
}

impl Trace {
    /// Creates a trace that tolerates skipped fields at the very end of the value. It is used for the state in a
    /// checkpoint. Such fields cannot lead to a wrong state: the decoder runs out of bytes, and either treats the
    /// fields as missing or fails.
    pub(crate) fn allowing_skipped_tail() -> Self {
        Self {
            allows_short_end: true,
            ..Self::default()
        }
    }

    pub(crate) fn recording() -> Self {
        Self {
            is_recording: true,
            ..Self::default()
        }
    }
}

#[cfg(feature = "postcard")]
mod through_serde {
    use super::Trace;
    use crate::types::flaw::{Flaw, FlawCause};
    use alloc::string::ToString;
    use serde::ser::{self, Serialize, Serializer};

    type TraceResult = Result<(), Flaw>;

    impl ser::Error for Flaw {
        fn custom<T: core::fmt::Display>(message: T) -> Self {
            Self::new("", FlawCause::Unwritable(message.to_string()))
        }
    }

    impl Trace {
        /// Walks through a value, or through a part of a value. A flaw that has no type name yet gets the name of `T`.
        #[inline]
        pub(crate) fn follow<T: Serialize + ?Sized>(&mut self, value: &T) -> TraceResult {
            if let Some(field) = self.skipped {
                return Err(Flaw::new("", FlawCause::SkipIf { field }));
            }
            value.serialize(self).map_err(|mut flaw| {
                if flaw.type_name.is_empty() {
                    flaw.type_name = core::any::type_name::<T>();
                }
                flaw
            })
        }

        #[inline]
        fn record_struct(&mut self, name: &'static str, field_count: usize) -> &mut Self {
            if self.is_recording {
                self.structs.push((name, field_count));
            }
            self
        }

        #[inline]
        fn record_enum(
            &mut self,
            name: &'static str,
            index: u32,
            variant: &'static str,
        ) -> &mut Self {
            if self.is_recording {
                self.enums.push((name, index as usize, variant));
            }
            self
        }
    }

    /// Implements the `Serializer` methods for values that have no parts, and so cannot have a flaw.
    macro_rules! accept_primitives {
        ($($serialize:ident $type:ty;)*) => { $(
            #[inline]
            fn $serialize(self, _: $type) -> TraceResult {
                Ok(())
            }
        )* };
    }

    impl Serializer for &mut Trace {
        type Ok = ();
        type Error = Flaw;
        type SerializeSeq = Self;
        type SerializeTuple = Self;
        type SerializeTupleStruct = Self;
        type SerializeTupleVariant = Self;
        type SerializeMap = Self;
        type SerializeStruct = Self;
        type SerializeStructVariant = Self;

        accept_primitives! {
            serialize_bool bool; serialize_char char; serialize_f32 f32; serialize_f64 f64;
            serialize_u8 u8; serialize_u16 u16; serialize_u32 u32;
            serialize_u64 u64; serialize_u128 u128; serialize_i64 i64; serialize_i128 i128;
            serialize_i8 i8; serialize_i16 i16; serialize_i32 i32;
            serialize_str &str; serialize_bytes &[u8]; serialize_unit_struct &'static str;
        }

        #[inline]
        fn is_human_readable(&self) -> bool {
            false
        }

        fn collect_str<T: core::fmt::Display + ?Sized>(self, _: &T) -> TraceResult {
            Ok(())
        }

        #[inline]
        fn serialize_none(self) -> TraceResult {
            Ok(())
        }

        fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> TraceResult {
            self.follow(value)
        }

        #[inline]
        fn serialize_unit(self) -> TraceResult {
            Ok(())
        }

        #[inline]
        fn serialize_unit_variant(
            self,
            name: &'static str,
            index: u32,
            variant: &'static str,
        ) -> TraceResult {
            self.record_enum(name, index, variant).serialize_unit()
        }

        fn serialize_newtype_struct<T: Serialize + ?Sized>(
            self,
            _: &'static str,
            value: &T,
        ) -> TraceResult {
            self.follow(value)
        }

        fn serialize_newtype_variant<T: Serialize + ?Sized>(
            self,
            name: &'static str,
            index: u32,
            variant: &'static str,
            value: &T,
        ) -> TraceResult {
            self.record_enum(name, index, variant).follow(value)
        }

        /// Fails if the length is unknown, because the encoding writes it first. `serde(flatten)` causes this, by
        /// serializing a struct as a map of unknown length.
        #[inline]
        fn serialize_seq(self, count: Option<usize>) -> Result<Self, Flaw> {
            count.map(|_| self).ok_or(Flaw::new("", FlawCause::Flatten))
        }

        #[inline]
        fn serialize_map(self, count: Option<usize>) -> Result<Self, Flaw> {
            self.serialize_seq(count)
        }

        #[inline]
        fn serialize_tuple(self, _: usize) -> Result<Self, Flaw> {
            Ok(self)
        }

        #[inline]
        fn serialize_tuple_struct(
            self,
            name: &'static str,
            field_count: usize,
        ) -> Result<Self, Flaw> {
            Ok(self.record_struct(name, field_count))
        }

        #[inline]
        fn serialize_struct(self, name: &'static str, field_count: usize) -> Result<Self, Flaw> {
            Ok(self.record_struct(name, field_count))
        }

        #[inline]
        fn serialize_tuple_variant(
            self,
            name: &'static str,
            index: u32,
            variant: &'static str,
            _: usize,
        ) -> Result<Self, Flaw> {
            Ok(self.record_enum(name, index, variant))
        }

        #[inline]
        fn serialize_struct_variant(
            self,
            name: &'static str,
            index: u32,
            variant: &'static str,
            _: usize,
        ) -> Result<Self, Flaw> {
            Ok(self.record_enum(name, index, variant))
        }
    }

    /// Implements serde's traits for compound values, by walking through each element. The method after a `;` is the
    /// one that serde calls for a skipped field.
    macro_rules! impl_compound {
        ($($trait:ident { $($serialize:ident($($key:ty)?)),+ $(; $skip:ident)? })*) => { $(
            impl ser::$trait for &mut Trace {
                type Ok = ();
                type Error = Flaw;

                $( fn $serialize<T: Serialize + ?Sized>(
                    &mut self,
                    $(_: $key,)?
                    value: &T,
                ) -> TraceResult {
                    self.follow(value)
                } )+

                $( fn $skip(&mut self, field: &'static str) -> TraceResult {
                    self.skipped = Some(field);
                    match self.allows_short_end {
                        true => Ok(()),
                        false => Err(Flaw::new("", FlawCause::SkipIf { field })),
                    }
                } )?

                #[inline]
                fn end(self) -> TraceResult {
                    Ok(())
                }
            }
        )* };
    }

    impl_compound! {
        SerializeSeq { serialize_element() }
        SerializeTuple { serialize_element() }
        SerializeTupleStruct { serialize_field() }
        SerializeTupleVariant { serialize_field() }
        SerializeMap { serialize_key(), serialize_value() }
        SerializeStruct { serialize_field(&'static str); skip_field }
        SerializeStructVariant { serialize_field(&'static str); skip_field }
    }
}
