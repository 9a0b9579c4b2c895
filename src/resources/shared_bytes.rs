//! A byte string for keys and values. Short strings are stored inline. Long strings are reference-counted, so cloning
//! the state for a checkpoint does not copy them.
//!
//! Inline storage speeds up lookups. A lookup compares its key with many stored keys, and each key on the heap costs a
//! further memory access. In a large map, such accesses take most of the time of a command.

use crate::key::Key;
use alloc::sync::Arc;
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::fmt;
use margay_machine::shared::{is_on_trial, prefetch};
use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The maximum number of bytes that are stored inline. With their length and the enum's tag, they fill the 24 bytes
/// that the heap variant needs anyway.
const INLINE_BYTES_MAX: usize = 22;

/// A byte string that is cheap to clone.
#[derive(Clone)]
pub struct SharedBytes(Storage);

#[derive(Clone)]
enum Storage {
    Inline {
        len: u8,
        bytes: [u8; INLINE_BYTES_MAX],
    },
    Heap(Arc<[u8]>),
}

const _: () = assert!(size_of::<SharedBytes>() == 24);

impl SharedBytes {
    /// Replaces the bytes with `new`. Reuses the allocation if it has the right size and no clone shares it.
    pub(crate) fn replace(&mut self, new: &[u8]) {
        if let Storage::Heap(shared) = &mut self.0
            && shared.len() == new.len()
            && let Some(unshared) = Arc::get_mut(shared)
        {
            return unshared.copy_from_slice(new);
        }
        *self = new.into();
    }

    /// Prefetches the bytes into the CPU cache, unless they are stored inline.
    pub(crate) fn prefetch(&self) {
        if let Storage::Heap(bytes) = &self.0 {
            prefetch(&**bytes);
        }
    }

    /// Prefetches only the reference counts at the start of the allocation, in preparation for a clone or a drop.
    pub(crate) fn prefetch_counts(&self) {
        if let Storage::Heap(bytes) = &self.0 {
            prefetch(&bytes[..0]);
        }
    }

    fn bytes(&self) -> &[u8] {
        match &self.0 {
            Storage::Inline { len, bytes } => &bytes[..usize::from(*len)],
            Storage::Heap(bytes) => bytes,
        }
    }
}

impl Borrow<[u8]> for SharedBytes {
    fn borrow(&self) -> &[u8] {
        self.bytes()
    }
}

impl Borrow<Key> for SharedBytes {
    #[inline]
    fn borrow(&self) -> &Key {
        Key::of(self.bytes())
    }
}

impl From<&[u8]> for SharedBytes {
    fn from(source: &[u8]) -> Self {
        let mut bytes = [0; INLINE_BYTES_MAX];
        let Some(prefix) = bytes.get_mut(..source.len()) else {
            return Self(Storage::Heap(Arc::from(source)));
        };
        prefix.copy_from_slice(source);
        let len = u8::try_from(source.len()).expect("as many as fit here");
        Self(Storage::Inline { len, bytes })
    }
}

impl PartialEq for SharedBytes {
    fn eq(&self, other: &Self) -> bool {
        self.bytes() == other.bytes()
    }
}

impl Eq for SharedBytes {}

impl PartialOrd for SharedBytes {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for SharedBytes {
    fn cmp(&self, other: &Self) -> Ordering {
        Key::of(self.bytes()).cmp(Key::of(other.bytes()))
    }
}

impl fmt::Debug for SharedBytes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.bytes().escape_ascii())
    }
}

/// Serializes the bytes as one piece, for use with `serialize_with`. By default, serde writes a slice byte by byte,
/// which gives the same encoding but is slower.
pub(crate) fn whole<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

/// Serializes optional bytes, as one piece if they are present.
pub(crate) fn whole_or_none<S: Serializer>(
    bytes: &Option<impl AsRef<[u8]>>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    struct ByteString<'a>(&'a [u8]);

    impl Serialize for ByteString<'_> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            whole(self.0, serializer)
        }
    }

    bytes
        .as_ref()
        .map(|it| ByteString(it.as_ref()))
        .serialize(serializer)
}

impl Serialize for SharedBytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        whole(self.bytes(), serializer)
    }
}

impl<'de> Deserialize<'de> for SharedBytes {
    /// Calls `deserialize_byte_buf` rather than `deserialize_bytes`, although the visitor copies the bytes. To lend out
    /// borrowed bytes, the deserializer would have to keep its own copy of them until the whole state is read.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct BytesVisitor;

        impl Visitor<'_> for BytesVisitor {
            type Value = SharedBytes;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("bytes")
            }

            fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<Self::Value, E> {
                // `is_on_trial` means that a checkpoint is being decoded only to verify it. The value is then dropped
                // at once, so the bytes are not copied.
                Ok(if is_on_trial() { &[] } else { bytes }.into())
            }
        }

        deserializer.deserialize_byte_buf(BytesVisitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    #[test]
    fn replace_does_not_affect_clones() {
        let mut bytes = SharedBytes::from(&[1; 40][..]);
        let frozen = bytes.clone();
        for new in [&[2; 40][..], &[3; 40], &[4; 41], &[5]] {
            bytes.replace(new);
            assert_eq!((bytes.bytes(), frozen.bytes()), (new, &[1; 40][..]));
        }
    }

    #[test]
    fn inline_and_heap_strings_round_trip_and_sort_alike() {
        let all: Vec<u8> = (0..=255).collect();
        let lengths = [
            0,
            1,
            INLINE_BYTES_MAX - 1,
            INLINE_BYTES_MAX,
            INLINE_BYTES_MAX + 1,
            256,
        ];
        for bytes in lengths.map(|len| &all[..len]) {
            let shared = SharedBytes::from(bytes);
            let borrowed: &[u8] = shared.borrow();
            assert_eq!(borrowed, bytes);
            for other in lengths.map(|len| &all[..len]) {
                assert_eq!(shared.cmp(&other.into()), bytes.cmp(other));
            }
        }
        let is_inline = |len| matches!(SharedBytes::from(&all[..len]).0, Storage::Inline { .. });
        assert!(is_inline(INLINE_BYTES_MAX) && !is_inline(INLINE_BYTES_MAX + 1));
    }
}
