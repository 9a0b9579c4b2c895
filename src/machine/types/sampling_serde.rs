//! Implements serde's `Deserializer` for the [`Sampler`], which builds sample values in order to discover the structure
//! of a type.
//!
//! It supports the same requests as postcard, the real encoding. A request that postcard cannot serve is recorded as a
//! *flaw* of the type.

use crate::types::flaw::{Flaw, FlawCause};
use crate::types::sampling::{BYTE_STRINGS, Sampler, Stop, TEXTS};
use crate::types::shape::{BYTES, ENUM, LIST, MAP, OPTION, STRUCT, TEXT};
use core::any::type_name;
use serde::de::value::U32Deserializer;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor,
};

type Names = &'static [&'static str];

impl serde::de::Error for Stop {
    fn custom<T: core::fmt::Display>(_: T) -> Self {
        Self
    }
}

impl Sampler {
    /// Builds one value for the visitor `V`. `form` is the kind of its type, such as struct or list, and `field_names`
    /// are the names of its fields. `build` receives the index of the variant or sample value that the sampler has
    /// chosen. For an option, a list or a map, that index is also the number of elements: 0 or 1.
    fn value<'de, V: Visitor<'de>>(
        &mut self,
        (form, name): (&'static str, &'static str),
        field_names: Names,
        build: impl FnOnce(&mut Self, usize) -> Result<V::Value, Stop>,
    ) -> Result<V::Value, Stop> {
        let choice = self.enter((form, name, type_name::<V>()), &[])?;
        let result = build(self, choice);
        self.leave(result.is_ok(), field_names);
        result
    }

    fn build_field<'de, T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Stop> {
        self.enter_field(type_name::<T::Value>());
        seed.deserialize(self)
    }

    /// Records a flaw if `collection` is the type name of a standard hash map or hash set, whose order differs between
    /// processes. A name that contains `Hasher` indicates a custom hasher. Such a collection is accepted, because its
    /// order may be the same everywhere.
    fn flag_if_unordered(&mut self, collection: &'static str) {
        if collection.starts_with("std::collections::hash::") && !collection.contains("Hasher") {
            self.record_flaw(Flaw::new(collection, FlawCause::Unordered));
        }
    }
}

/// Implements the `Deserializer` methods for primitive types. Each line gives the method, the visitor's method, the
/// name of the type, and two sample values.
macro_rules! primitives {
    ($($deserialize:ident $visit:ident $form:literal $empty:literal $full:literal;)*) => { $(
        fn $deserialize<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
            self.value::<V>(($form, ""), &[], |_, choice| visitor.$visit([$empty, $full][choice]))
        }
    )* };
}

impl<'de> Deserializer<'de> for &mut Sampler {
    type Error = Stop;

    primitives! {
        deserialize_bool visit_bool "bool" false true;
        deserialize_u8 visit_u8 "u8" 0 1;
        deserialize_u16 visit_u16 "u16" 0 1;
        deserialize_u32 visit_u32 "u32" 0 1;
        deserialize_u64 visit_u64 "u64" 0 1;
        deserialize_u128 visit_u128 "u128" 0 1;
        deserialize_i8 visit_i8 "i8" 0 1;
        deserialize_i16 visit_i16 "i16" 0 1;
        deserialize_i32 visit_i32 "i32" 0 1;
        deserialize_i64 visit_i64 "i64" 0 1;
        deserialize_i128 visit_i128 "i128" 0 1;
        deserialize_f32 visit_f32 "f32" 0.0 1.0;
        deserialize_f64 visit_f64 "f64" 0.0 1.0;
        deserialize_char visit_char "char" '\0' 'a';
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    /// Records a flaw, because the encoding is not self-describing. The visitor's type name reveals the cause: serde
    /// has private visitors for tagged and for untagged enums.
    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Stop> {
        let cause = match type_name::<V>() {
            name if name.contains("TaggedContentVisitor") => FlawCause::Tag,
            name if name.contains("ContentVisitor") => FlawCause::Untagged,
            _ => FlawCause::AnyValue,
        };
        Err(self.stop_with_flaw(cause))
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_any(visitor)
    }

    /// Records a flaw, because the encoding stores no names. A type calls this to read the name of a field or of a
    /// variant.
    fn deserialize_identifier<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Stop> {
        Err(self.stop_on_identifier())
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.value::<V>((TEXT, ""), &[], |_, choice| {
            visitor.visit_borrowed_str(TEXTS[choice])
        })
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.value::<V>((BYTES, ""), &[], |_, choice| {
            visitor.visit_borrowed_bytes(BYTE_STRINGS[choice])
        })
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.value::<V>((OPTION, ""), &[], |sampler, choice| {
            if choice == 0 {
                return visitor.visit_none();
            }
            sampler.enter_field(type_name::<V::Value>());
            visitor.visit_some(sampler)
        })
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_unit_struct("", visitor)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.value::<V>((STRUCT, name), &[], |_, _| visitor.visit_unit())
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.value::<V>((STRUCT, name), &[], |sampler, _| {
            sampler.enter_field(type_name::<V::Value>());
            visitor.visit_newtype_struct(sampler)
        })
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.flag_if_unordered(type_name::<V::Value>());
        self.value::<V>((LIST, ""), &[], |sampler, count| {
            visitor.visit_seq(ItemSampler::for_visitor::<V>(sampler, count))
        })
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.flag_if_unordered(type_name::<V::Value>());
        self.value::<V>((MAP, ""), &[], |sampler, count| {
            visitor.visit_map(ItemSampler::for_visitor::<V>(sampler, count))
        })
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        count: usize,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.deserialize_tuple_struct("", count, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        count: usize,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.value::<V>((STRUCT, name), &[], |sampler, _| {
            visitor.visit_seq(ItemSampler::for_visitor::<V>(sampler, count))
        })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.value::<V>((STRUCT, name), fields, |sampler, _| {
            visitor.visit_seq(ItemSampler::for_visitor::<V>(sampler, fields.len()))
        })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        let variant = self.enter((ENUM, name, type_name::<V>()), variants)?;
        let mut fields: Names = &[];
        let result = visitor.visit_enum(VariantSampler {
            sampler: self,
            variant,
            fields: &mut fields,
        });
        self.leave(result.is_ok(), fields);
        result
    }
}

/// Supplies the fields of a value, or the items of a collection.
struct ItemSampler<'a> {
    sampler: &'a mut Sampler,
    /// The number of fields or items that are still to be supplied.
    remaining: usize,
    /// The type name of the value or collection that is being built. A flaw in a map's key is reported under this name,
    /// because a struct with `serde(flatten)` reads its field names as map keys.
    owner_type: &'static str,
}

impl<'a> ItemSampler<'a> {
    fn for_visitor<'de, V: Visitor<'de>>(sampler: &'a mut Sampler, remaining: usize) -> Self {
        Self {
            sampler,
            remaining,
            owner_type: type_name::<V::Value>(),
        }
    }

    /// Returns whether another item is to be supplied, and if so counts it.
    fn count_down(&mut self) -> bool {
        let has_next = self.remaining > 0;
        self.remaining -= usize::from(has_next);
        has_next
    }
}

impl<'de> SeqAccess<'de> for ItemSampler<'_> {
    type Error = Stop;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Stop> {
        self.count_down()
            .then(|| self.sampler.build_field(seed))
            .transpose()
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.remaining)
    }
}

impl<'de> MapAccess<'de> for ItemSampler<'_> {
    type Error = Stop;

    fn next_key_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Stop> {
        if !self.count_down() {
            return Ok(None);
        }
        self.sampler.enter_field(self.owner_type);
        seed.deserialize(&mut *self.sampler).map(Some)
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Stop> {
        self.sampler.build_field(seed)
    }
}

/// Supplies the chosen variant of an enum.
struct VariantSampler<'a> {
    sampler: &'a mut Sampler,
    variant: usize,
    /// Receives the names of the variant's fields.
    fields: &'a mut Names,
}

impl<'de> EnumAccess<'de> for VariantSampler<'_> {
    type Error = Stop;
    type Variant = Self;

    fn variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<(T::Value, Self), Stop> {
        let number = U32Deserializer::<Stop>::new(u32::try_from(self.variant).map_err(|_| Stop)?);
        let variant = seed
            .deserialize(number)
            .inspect_err(|_| self.sampler.on_no_variant())?;
        Ok((variant, self))
    }
}

impl<'de> VariantAccess<'de> for VariantSampler<'_> {
    type Error = Stop;

    fn unit_variant(self) -> Result<(), Stop> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Stop> {
        self.sampler.build_field(seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_seq(ItemSampler::for_visitor::<V>(self.sampler, count))
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, Stop> {
        *self.fields = fields;
        self.tuple_variant(fields.len(), visitor)
    }
}
