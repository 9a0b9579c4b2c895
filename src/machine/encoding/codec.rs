//! Converts a state machine's operations, outputs, options and checkpointed state to bytes and back.
//!
//! There is one trait for each direction: `Encode` and `Decode`. With the feature `postcard` (on by default), every
//! serde type implements both. Other types implement them by hand, or with `fixed_layout!` if their bytes in memory are
//! their format.
//!
//! Bytes that a type has once written must stay readable forever. So do not change the struct of an operation. Add a
//! new operation with a new id instead.

use crate::encoding::pieces::{Arena, DecodeError, Sink, Stream};
use crate::types::flaw::Flaw;
use crate::types::retracing::Trace;
use crate::types::sampling::{Sampler, Stop};
use alloc::vec::Vec;

/// A type that can append its encoding to a buffer.
pub trait Encode {
    /// Appends this value's bytes to `out`. It must not change the bytes that `out` already contains.
    fn encode(&self, out: &mut Vec<u8>);

    /// Writes the same bytes as `encode`, but piece by piece. Implement it for types that may be large, so that the
    /// whole encoding is never in memory at once.
    ///
    /// # Panics
    /// The implementation for serde types panics if the bytes that it has written could decode as a different value.
    /// This keeps such bytes out of checkpoints.
    fn encode_to(&self, sink: &mut dyn Sink) {
        let mut bytes = Vec::new();
        self.encode(&mut bytes);
        sink.put(&bytes);
    }

    /// Appends this value's bytes like [`Self::encode`], after checking that the encoding can represent the value. The
    /// client encodes operations with this method.
    ///
    /// # Errors
    /// Returns a `Flaw` if the encoding cannot represent some part of the value. Nothing is appended in that case.
    fn try_encode(&self, out: &mut Vec<u8>) -> Result<(), Flaw> {
        self.retrace(&mut Trace::default())
            .map(|()| self.encode(out))
    }

    /// Checks that the encoding can represent the value, by visiting all its parts without writing them. Fails at the
    /// first part that cannot be represented. A `Trace` from `Trace::recording` also collects the visited enums and
    /// structs.
    #[doc(hidden)]
    fn retrace(&self, _: &mut Trace) -> Result<(), Flaw> {
        Ok(())
    }
}

/// Returns a `Trace` that lists the enums and structs in `value`. Fails if the encoding cannot represent the value.
pub(crate) fn trace_of(value: &impl Encode) -> Result<Trace, Flaw> {
    let mut trace = Trace::recording();
    value.retrace(&mut trace).map(|()| trace)
}

/// A type that can be decoded from bytes. Decoding must consume all the bytes: trailing bytes are an error.
pub trait Decode<'a>: Sized {
    /// Decodes a value, which may borrow from `bytes`.
    ///
    /// # Errors
    /// Fails if the bytes are not the encoding of exactly one value of this type.
    fn decode(bytes: &'a [u8]) -> Result<Self, DecodeError>;

    /// Decodes a value from the rest of a stream. Bytes that the value borrows are stored in `arena`. The default
    /// implementation first collects all the bytes in memory, so override it for types that may be large.
    ///
    /// # Errors
    /// Fails if the bytes are not the encoding of exactly one value of this type.
    fn decode_from(stream: &'a mut Stream, arena: &'a Arena) -> Result<Self, DecodeError> {
        Self::decode(arena.keep(stream.rest()).0)
    }

    /// Builds a sample value from placeholder data that the `Sampler` supplies. The `Sampler` learns the structure of
    /// the type from the fields and variants that it is asked for. The default implementation returns `None`.
    #[doc(hidden)]
    fn sample(_: &mut Sampler) -> Result<Option<Self>, Stop> {
        Ok(None)
    }

    /// Returns whether the bytes can be decoded within a limit on stack usage. This guards against a stack overflow
    /// from a deeply nested value of a recursive type. The default implementation checks nothing, and returns `true`.
    #[doc(hidden)]
    fn is_shallow(_: &'a [u8]) -> bool {
        true
    }
}

/// A type that can be decoded without borrowing from the bytes.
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

    /// The size up to which bytes are buffered before they are passed to a sink.
    const BUFFER_BYTES: usize = 4096;

    /// A *flavor* (postcard's term for an input or output adapter) that appends to a vector.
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

    /// Passes postcard's output to a `Sink`, and combines small writes in a buffer.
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

    /// Feeds postcard from a `Stream`. Bytes that the decoded value borrows are copied into the arena. All other bytes
    /// are read directly from the stream.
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
            let (stored, next) = self.arena.keep(bytes);
            self.arena = next;
            Ok(stored)
        }

        fn try_take_n_temp<'a>(&'a mut self, count: usize) -> postcard::Result<&'a [u8]>
        where
            'de: 'a,
        {
            let taken = self.stream.take(count);
            taken.map_err(|_| postcard::Error::DeserializeUnexpectedEnd)
        }

        /// Fails if the stream has trailing bytes.
        fn finalize(self) -> postcard::Result<()> {
            match self.stream.is_at_end() {
                true => Ok(()),
                false => Err(postcard::Error::DeserializeBadEncoding),
            }
        }
    }

    /// The stack space that decoding one operation may use: a quarter of Rust's default thread stack of 2 MiB. The rest
    /// is a reserve for the state machine, whose own recursion over the decoded value may need larger stack frames.
    /// Test: `a_command_that_is_nested_too_deeply_is_refused`.
    const NESTING_STACK_BYTES_MAX: usize = 512 << 10;

    /// Feeds postcard from a slice, but fails once the stack has grown by more than `NESTING_STACK_BYTES_MAX`.
    ///
    /// Only `pop`, which reads one byte, checks the stack. That is enough, because each level of a recursive type calls
    /// `pop` to read a variant index, a length or an option tag.
    struct DepthLimitFlavor<'de> {
        bytes: de_flavors::Slice<'de>,
        stack_start: usize,
    }

    /// Returns the address of a local variable, as an approximation of the stack pointer.
    fn stack_address() -> usize {
        let here = 0_u8;
        core::ptr::from_ref(core::hint::black_box(&here)).addr()
    }

    impl<'de> de_flavors::Flavor<'de> for DepthLimitFlavor<'de> {
        type Remainder = ();
        type Source = ();

        fn pop(&mut self) -> postcard::Result<u8> {
            match self.stack_start.abs_diff(stack_address()) <= NESTING_STACK_BYTES_MAX {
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

    const UNWRITABLE_TYPE_MESSAGE: &str =
        "postcard cannot write this type: `serde(flatten)`, for one, has no known length";

    impl<T: serde::Serialize> Encode for T {
        fn encode(&self, out: &mut Vec<u8>) {
            postcard::serialize_with_flavor(self, AppendFlavor(out))
                .expect(UNWRITABLE_TYPE_MESSAGE);
        }

        fn encode_to(&self, sink: &mut dyn Sink) {
            let buffer = Vec::with_capacity(BUFFER_BYTES);
            postcard::serialize_with_flavor(self, SinkFlavor { sink, buffer })
                .expect(UNWRITABLE_TYPE_MESSAGE);
            // Panic if the bytes could decode as a different value. This check comes after the encoding, because the
            // sink may abort a large state early.
            //
            // Each `retrace` walks over all parts of the value. The first walk decides whether to panic. It tolerates
            // fields that serde skips at the very end of the value, which are harmless. If it fails, a strict second
            // walk finds the flaw for the panic message. `trial::run` lets a custom `Serialize` recognize the first
            // walk, through `is_on_trial`.
            if trial::run(|| self.retrace(&mut Trace::allowing_skipped_tail())).is_err()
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
            let flavor = StreamFlavor { stream, arena };
            let mut deserializer = postcard::Deserializer::from_flavor(flavor);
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
                stack_start: stack_address(),
            };
            T::deserialize(&mut postcard::Deserializer::from_flavor(flavor)).is_ok()
        }
    }
}

/// Implements `Encode` and `Decode` for types whose bytes in memory are their encoding. The types must derive
/// zerocopy's traits `FromBytes`, `IntoBytes`, `Immutable` and `KnownLayout`, and use the types of
/// `zerocopy::little_endian` for their fields.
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
