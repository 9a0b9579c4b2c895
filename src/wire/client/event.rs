//! The events of a session, and the word by which a client asks for them and acknowledges them.
//!
//! ```text
//!            0            4         8          16      24
//!   Event    │ attachment │ zero    │ number   │ index │ payload ...
//!   Listen   │ attachment │ binding │ received │
//! ```
//!
//! An event answers no request. In the place of a request number, its frame has the count of the events directly before
//! it that are lost.

use super::request::Attachment;
use crate::error::WireError;
use crate::frame::{AnyKind, FrameKind, FrameWriter};
use crate::layout;
use margay_types::Index;
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// What a machine published to a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event<'a> {
    /// The session, as bound to this connection.
    pub attachment: Attachment,
    /// Counts the session's events from 1, without gaps.
    pub number: u64,
    /// The entry whose apply, or whose timers, published it.
    pub index: Index,
    /// The machine's event, encoded.
    pub payload: &'a [u8],
}

/// The bytes, as drawn above.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct Layout {
    attachment: U32,
    zero: U32,
    number: U64,
    index: U64,
}

impl Event<'_> {
    /// Appends the frame.
    pub fn write(&self, out: &mut Vec<u8>) {
        self.write_after(out, 0);
    }

    /// Appends the frame of an event that follows `lost` events which the client will never get.
    pub fn write_after(&self, out: &mut Vec<u8>, lost: u64) {
        let mut frame = FrameWriter::begin(out, FrameKind::Event, lost);
        let layout = Layout {
            attachment: U32::new(self.attachment.0),
            zero: U32::ZERO,
            number: U64::new(self.number),
            index: U64::new(self.index.number()),
        };
        frame.body().extend_from_slice(layout.as_bytes());
        frame.body().extend_from_slice(self.payload);
        frame.finish();
    }
}

/// Reads the body of a [`FrameKind::Event`] frame.
///
/// # Errors
/// When the head is cut off.
pub fn event(body: &[u8]) -> Result<Event<'_>, WireError> {
    let (layout, payload) = layout::take::<Layout>("event", body)?;
    layout::zeros("event", layout.zero.as_bytes())?;
    Ok(Event {
        attachment: Attachment(layout.attachment.get()),
        number: layout.number.get(),
        index: Index::new(layout.index.get()),
        payload,
    })
}

/// A session wants its events through this attachment, and has received some. Only a refusal is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listen {
    /// The session, as bound to this connection.
    pub attachment: Attachment,
    /// Counts the bindings of the session. Events leave through the one with the greatest number.
    pub binding: u32,
    /// The last event that has arrived. A new binding goes on behind it.
    pub received: u64,
}

/// The bytes, as drawn above.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct ListenLayout {
    attachment: U32,
    binding: U32,
    received: U64,
}

impl Listen {
    /// Appends the frame.
    pub fn write(&self, out: &mut Vec<u8>, request: u64) {
        self.write_as(AnyKind::Listen, out, request);
    }

    /// Appends the frame that a replica accepts although it does not lead.
    pub fn write_as_reader(&self, out: &mut Vec<u8>, request: u64) {
        self.write_as(AnyKind::ReaderListen, out, request);
    }

    fn write_as(&self, kind: AnyKind, out: &mut Vec<u8>, request: u64) {
        let mut frame = FrameWriter::begin(out, kind, request);
        let layout = ListenLayout {
            attachment: U32::new(self.attachment.0),
            binding: U32::new(self.binding),
            received: U64::new(self.received),
        };
        frame.body().extend_from_slice(layout.as_bytes());
        frame.finish();
    }
}

/// Reads the body of a [`FrameKind::Listen`] frame.
///
/// # Errors
/// If the body has another length.
pub fn listen(body: &[u8]) -> Result<Listen, WireError> {
    let layout: &ListenLayout = layout::exactly("listen", body)?;
    Ok(Listen {
        attachment: Attachment(layout.attachment.get()),
        binding: layout.binding.get(),
        received: layout.received.get(),
    })
}
