//! How operations, outputs, options and residuals become bytes.
//!
//! One trait per direction. With the feature `postcard` (on by default) every serde type has both;
//! a type that is no serde type writes its own, which is how fixed layouts come in
//! (`fixed_layout!`). What a type once wrote must be readable for ever: an operation evolves by a
//! new operation id, never by changing its struct.

use crate::encoding::pieces::{Arena, DecodeError, Sink, Stream};
use crate::types::flaw::Flaw;
use crate::types::retracing::Trace;
use crate::types::sampling::{Sampler, Stop};
use alloc::vec::Vec;

/// A type that can append its encoding to a buffer.
pub trait Encode {
    /// Appends this value's bytes to `out`, and touches nothing before them.
    fn encode(&self, out: &mut Vec<u8>);

    /// Writes the same bytes piece by piece. Implement it for types that may be large, so that the encoding of a state
    /// with a million entries is never in memory as a whole.
    ///
    /// # Panics
    /// After a value whose bytes would be read as something else. So no checkpoint has such bytes.
    fn encode_to(&self, sink: &mut dyn Sink) {
        let mut bytes = Vec::new();
        self.encode(&mut bytes);
        sink.put(&bytes);
    }

    /// Like [`Self::encode`], unless the bytes would be read as something else. Clients send only what passes this.
    ///
    /// # Errors
    /// The value has a part that the encoding cannot carry. Nothing is appended then.
    fn try_encode(&self, out: &mut Vec<u8>) -> Result<(), Flaw> {
        self.retrace(&mut Trace::default())
            .map(|()| self.encode(out))
    }

    #[doc(hidden)]
    fn retrace(&self, _: &mut Trace) -> Result<(), Flaw> {
        Ok(())
    }
}

/// The enums and structs in a value.
pub(crate) fn trace_of(value: &impl Encode) -> Result<Trace, Flaw> {
    let mut trace = Trace::recording();
    value.retrace(&mut trace).map(|()| trace)
}

/// Reads itself from exactly all of the bytes: what is left over is an error.
pub trait Decode<'a>: Sized {
    /// Reads the value; it may borrow from `bytes`.
    ///
    /// # Errors
    /// The bytes are not such a value.
    fn decode(bytes: &'a [u8]) -> Result<Self, DecodeError>;

    /// Reads the value from all that is left of a stream; what it borrows is kept in `arena`. Worth a function of its
    /// own for what may be large.
    ///
    /// # Errors
    /// The bytes are not such a value.
    fn decode_from(stream: &'a mut Stream, arena: &'a Arena) -> Result<Self, DecodeError> {
        Self::decode(arena.keep(stream.rest()).0)
    }

    /// `None` for a type with a codec of its own.
    #[doc(hidden)]
    fn sample(_: &mut Sampler) -> Result<Option<Self>, Stop> {
        Ok(None)
    }

    /// Whether the bytes decode within a part of the stack.
    #[doc(hidden)]
    fn is_shallow(_: &'a [u8]) -> bool {
        true
    }
}

/// Decodes without borrowing.
pub trait DecodeOwned: for<'a> Decode<'a> {}

impl<T> DecodeOwned for T where T: for<'a> Decode<'a> {}

#[cfg(feature = "postcard")]
mod through_serde {
    use super::{
        Arena, Decode, DecodeError, Encode, Flaw, Sampler, Sink, Stop, Stream, Trace, Vec,
    };
    use crate::encoding::trial;
    use postcard::de_flavors;
    use postcard::ser_flavors::Flavor;

    /// Bytes gather up to this size before a sink gets them.
    const BUFFER_BYTES: usize = 4096;

    struct AppendFlavor<'a>(&'a mut Vec<u8>);

    impl Flavor for AppendFlavor<'_> {
        type Output = ();

        #[inline]
        fn try_extend(&mut self, data: &[u8]) -> postcard::Result<()> {
            self.0.extend_from_slice(data);
            Ok(())
        }

        #[inline]
        fn try_push(&mut self, data: u8) -> postcard::Result<()> {
            self.0.push(data);
            Ok(())
        }

        fn finalize(self) -> postcard::Result<()> {
            Ok(())
        }
    }

    struct SinkFlavor<'a> {
        sink: &'a mut dyn Sink,
        buffer: Vec<u8>,
    }

    impl Flavor for SinkFlavor<'_> {
        type Output = ();

        fn try_extend(&mut self, data: &[u8]) -> postcard::Result<()> {
            if self.buffer.len() + data.len() > BUFFER_BYTES {
                self.sink.put(&self.buffer);
                self.buffer.clear();
            }
            if data.len() > BUFFER_BYTES {
                self.sink.put(data);
            } else {
                self.buffer.extend_from_slice(data);
            }
            Ok(())
        }

        fn try_push(&mut self, data: u8) -> postcard::Result<()> {
            self.try_extend(&[data])
        }

        fn finalize(self) -> postcard::Result<()> {
            self.sink.put(&self.buffer);
            Ok(())
        }
    }

    /// Lends what a type borrows from an arena, and all else from the piece at hand.
    struct StreamFlavor<'de> {
        stream: &'de mut Stream,
        arena: &'de Arena,
    }

    impl<'de> de_flavors::Flavor<'de> for StreamFlavor<'de> {
        type Remainder = ();
        type Source = ();

        #[inline]
        fn pop(&mut self) -> postcard::Result<u8> {
            let byte = self.stream.byte();
            byte.map_err(|_| postcard::Error::DeserializeUnexpectedEnd)
        }

        fn try_take_n(&mut self, count: usize) -> postcard::Result<&'de [u8]> {
            let bytes = self.try_take_n_temp(count)?.to_vec();
            let (kept, next) = self.arena.keep(bytes);
            self.arena = next;
            Ok(kept)
        }

        fn try_take_n_temp<'a>(&'a mut self, count: usize) -> postcard::Result<&'a [u8]>
        where
            'de: 'a,
        {
            let taken = self.stream.take(count);
            taken.map_err(|_| postcard::Error::DeserializeUnexpectedEnd)
        }

        /// Nothing may be left.
        fn finalize(self) -> postcard::Result<()> {
            match self.stream.is_at_end() {
                true => Ok(()),
                false => Err(postcard::Error::DeserializeBadEncoding),
            }
        }
    }

    /// The stack that decoding one operation may take: a quarter of a thread's. The rest is for a machine that walks
    /// the value with larger frames. Test: `a_command_that_is_nested_too_deeply_is_refused`.
    const NESTING_STACK_BYTES_MAX: usize = 512 << 10;

    /// Gives no bytes beyond that. Each level of a recursive type begins with a byte: a variant, a length or an option.
    struct DepthLimitFlavor<'de> {
        bytes: de_flavors::Slice<'de>,
        stack_top: usize,
    }

    fn stack_address() -> usize {
        let here = 0_u8;
        core::ptr::from_ref(core::hint::black_box(&here)).addr()
    }

    impl<'de> de_flavors::Flavor<'de> for DepthLimitFlavor<'de> {
        type Remainder = ();
        type Source = ();

        fn pop(&mut self) -> postcard::Result<u8> {
            match self.stack_top.abs_diff(stack_address()) <= NESTING_STACK_BYTES_MAX {
                true => self.bytes.pop(),
                false => Err(postcard::Error::DeserializeBadEncoding),
            }
        }

        fn try_take_n(&mut self, count: usize) -> postcard::Result<&'de [u8]> {
            self.bytes.try_take_n(count)
        }

        fn finalize(self) -> postcard::Result<()> {
            Ok(())
        }
    }

    const FAILED: &str =
        "postcard cannot write this type: `serde(flatten)`, for one, has no known length";

    impl<T: serde::Serialize> Encode for T {
        fn encode(&self, out: &mut Vec<u8>) {
            postcard::serialize_with_flavor(self, AppendFlavor(out)).expect(FAILED);
        }

        fn encode_to(&self, sink: &mut dyn Sink) {
            let buffer = Vec::with_capacity(BUFFER_BYTES);
            postcard::serialize_with_flavor(self, SinkFlavor { sink, buffer }).expect(FAILED);
            // Such bytes may read back as another state. This comes last: a sink may give up early on a large one.
            if trial::run(|| self.retrace(&mut Trace::allowing_short_end())).is_err()
                && let Err(flaw) = self.retrace(&mut Trace::default())
            {
                panic!("{flaw}");
            }
        }

        #[inline]
        fn retrace(&self, trace: &mut Trace) -> Result<(), Flaw> {
            trace.follow(self)
        }
    }

    impl<'a, T: serde::Deserialize<'a>> Decode<'a> for T {
        fn decode(bytes: &'a [u8]) -> Result<Self, DecodeError> {
            match postcard::take_from_bytes(bytes) {
                Ok((value, [])) => Ok(value),
                Ok(_) | Err(_) => Err(DecodeError),
            }
        }

        fn decode_from(stream: &'a mut Stream, arena: &'a Arena) -> Result<Self, DecodeError> {
            let pieces = StreamFlavor { stream, arena };
            let mut deserializer = postcard::Deserializer::from_flavor(pieces);
            let value = T::deserialize(&mut deserializer).map_err(|_| DecodeError)?;
            deserializer.finalize().map_err(|_| DecodeError)?;
            Ok(value)
        }

        fn sample(sampler: &mut Sampler) -> Result<Option<Self>, Stop> {
            T::deserialize(sampler).map(Some)
        }

        fn is_shallow(bytes: &'a [u8]) -> bool {
            let flavor = DepthLimitFlavor {
                bytes: de_flavors::Slice::new(bytes),
                stack_top: stack_address(),
            };
            T::deserialize(&mut postcard::Deserializer::from_flavor(flavor)).is_ok()
        }
    }
}

/// Implements `Encode` and `Decode` for types whose bytes in memory are their format. They derive
/// the traits `FromBytes`, `IntoBytes`, `Immutable` and `KnownLayout` of zerocopy, with fields of
/// `zerocopy::little_endian`.
#[macro_export]
macro_rules! fixed_layout {
    ($($name:ty),+ $(,)?) => { $(
        impl $crate::Encode for $name {
            fn encode(&self, out: &mut $crate::macros::Vec<u8>) {
                out.extend_from_slice($crate::macros::zerocopy::IntoBytes::as_bytes(self));
            }
        }

        impl<'a> $crate::Decode<'a> for $name {
            fn decode(bytes: &'a [u8]) -> ::core::result::Result<Self, $crate::DecodeError> {
                <Self as $crate::macros::zerocopy::FromBytes>::read_from_bytes(bytes)
                    .map_err(|_| $crate::DecodeError)
            }
        }
    )+ };
}
