//! The decoders of what comes from a network, each with the memory that it may take.
//!
//! `seeded.rs` and `guided.rs` give them bytes. No bytes may make a decoder panic, or exceed its [`Bound`].
//!
//! A new kind of frame, a new request of an operator and a new operation of a ready machine are found here without a
//! change. A new answer, output or event needs a row in the file of its family.

mod allocator;
pub(crate) mod frames;
pub(crate) mod machines;
pub(crate) mod mutation;
pub(crate) mod operators;

use margay_wire::{FRAME_BYTES_MAX, WireError};

/// The most bytes that a decoder may hold at once: `fixed_bytes + factor * length of its input`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bound {
    pub(crate) fixed_bytes: usize,
    pub(crate) factor: usize,
}

/// Fixed layouts are viewed in place.
pub(crate) const IN_PLACE: Bound = Bound {
    fixed_bytes: 0,
    factor: 0,
};

/// What is copied into lists as it is read. A list that doubles holds three times its items for a moment.
pub(crate) const COPIED: Bound = Bound {
    fixed_bytes: 512,
    factor: 16,
};

/// The splitter of a peer reserves the length that a header announces, and may still hold the frame before it.
pub(crate) const TRUSTED: Bound = Bound {
    fixed_bytes: 2 * FRAME_BYTES_MAX,
    ..COPIED
};

/// Postcard believes the length of a list if at least one byte is left for each item, and serde then reserves the
/// items, up to 1 MiB for a list. The largest items have nearly 200 bytes. The factor has room for the lists in them,
/// and for the doubling of a list that is longer than what was reserved.
pub(crate) const POSTCARD: Bound = Bound {
    fixed_bytes: 1024,
    factor: 512,
};

/// What a decoder says about bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Accepted,
    /// It would accept them without so many at their end.
    Trailing(usize),
    Refused,
}

impl From<bool> for Verdict {
    fn from(is_accepted: bool) -> Self {
        match is_accepted {
            true => Self::Accepted,
            false => Self::Refused,
        }
    }
}

impl<T> From<Result<T, WireError>> for Verdict {
    fn from(decoded: Result<T, WireError>) -> Self {
        if let Err(WireError::Trailing { bytes, .. }) = decoded {
            return Self::Trailing(bytes);
        }
        // An optimiser may leave out an allocation that nobody looks at.
        std::hint::black_box(decoded).is_ok().into()
    }
}

type Read = dyn Fn(&[u8]) -> Verdict + Send + Sync;

/// One way to read bytes.
pub(crate) struct Decoder {
    pub(crate) name: String,
    bound: Bound,
    read: Box<Read>,
    /// Puts right the checksums, behind which changed bytes would never get.
    seal: fn(&mut Vec<u8>),
    /// A valid input, where chance does not find one.
    sample: Vec<u8>,
}

impl Decoder {
    pub(crate) fn new(
        name: impl Into<String>,
        bound: Bound,
        read: impl Fn(&[u8]) -> Verdict + Send + Sync + 'static,
    ) -> Self {
        Self {
            name: name.into(),
            bound,
            read: Box::new(read),
            seal: |_| {},
            sample: Vec::new(),
        }
    }

    pub(crate) fn with_seal(self, seal: fn(&mut Vec<u8>)) -> Self {
        Self { seal, ..self }
    }

    pub(crate) fn with_sample(self, sample: impl Into<Vec<u8>>) -> Self {
        let sample = sample.into();
        Self { sample, ..self }
    }

    /// Reads the bytes as they are, and with right checksums. Panics if the decoder does, or exceeds its bound.
    pub(crate) fn drive(&self, bytes: &[u8]) -> Verdict {
        let mut sealed = bytes.to_vec();
        (self.seal)(&mut sealed);
        if sealed != bytes {
            self.measure(bytes);
        }
        self.measure(&sealed)
    }

    fn measure(&self, bytes: &[u8]) -> Verdict {
        let _witness = Witness(&self.name, bytes);
        let (verdict, peak_bytes) = allocator::peak_bytes(|| (self.read)(bytes));
        let (name, bound, length) = (&self.name, self.bound, bytes.len());
        assert!(
            peak_bytes <= bound.fixed_bytes + bound.factor * length,
            "{name} held {peak_bytes} bytes for an input of {length}, which is beyond {bound:?}"
        );
        verdict
    }
}

/// Names the decoder and the input of a panic.
struct Witness<'a>(&'a str, &'a [u8]);

impl Drop for Witness<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{} was given b\"{}\"", self.0, self.1.escape_ascii());
        }
    }
}
