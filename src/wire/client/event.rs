//! Encodes and decodes events, and the `Listen` request with which a client asks for events and acknowledges them.
//!
//! An *event* is a notification from a state machine to a session. Both frames identify the session by its
//! *attachment*, the number that the session has on this connection. Their bodies have these fields, at these byte
//! offsets:
//!
//! ```text
//!            0            4         8          16      24
//!   Event    │ attachment │ zero    │ number   │ index │ payload ...
//!   Listen   │ attachment │ binding │ received │
//! ```
//!
//! Every frame header has a field for a request number. An event answers no request, so that field instead holds the
//! number of events that were lost directly before this event.

use super::request::Attachment;
use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};
use crate::layout;
use margay_types::Index;
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// A notification that a state machine has published to a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event<'a> {
    /// The session's number on this connection.
    pub attachment: Attachment,
    /// The event's sequence number. The events of a session are numbered from 1, without gaps.
    pub number: u64,
    /// The index of the log entry that caused the event. The state machine published the event while it applied that
    /// entry, or in a timer that the entry fired.
    pub index: Index,
    /// The event, as the state machine encoded it.
    pub payload: &'a [u8],
}

#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct Layout {
    attachment: U32,
    zero: U32,
    number: U64,
    index: U64,
}

impl Event<'_> {
    /// Appends this event to `out` as a frame.
    pub fn write(&self, out: &mut Vec<u8>) {
        self.write_after(out, 0);
    }

    /// Like `write`, but also reports a gap: the client will never get the last `lost` events before this one.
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

/// Decodes the body of a [`FrameKind::Event`] frame.
///
/// # Errors
/// Fails if the body is too short, or if its reserved bytes are not zero.
pub fn event(body: &[u8]) -> Result<Event<'_>, WireError> {
    let (layout, payload) = layout::take::<Layout>("event", body)?;
    layout::check_zeros("event", layout.zero.as_bytes())?;
    Ok(Event {
        attachment: Attachment(layout.attachment.get()),
        number: layout.number.get(),
        index: Index::new(layout.index.get()),
        payload,
    })
}

/// Asks for a session's events on this connection, and acknowledges the events that have arrived. The server responds
/// only if it refuses the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listen {
    /// The session's number on this connection.
    pub attachment: Attachment,
    /// A counter that the client increases each time that it chooses a connection for the session's events. Such a
    /// choice is called a *binding*. Events are sent on the connection whose binding has the greatest number.
    pub binding: u32,
    /// The number of the last event that the client has received. On a newly chosen connection, delivery continues
    /// after that event.
    pub received: u64,
}

#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct ListenLayout {
    attachment: U32,
    binding: U32,
    received: U64,
}

impl Listen {
    /// Appends this request to `out` as a `Listen` frame, which only the leader accepts.
    pub fn write(&self, out: &mut Vec<u8>, request: u64) {
        self.write_as(FrameKind::Listen, out, request);
    }

    /// Appends this request to `out` as a `ReaderListen` frame, which followers accept too.
    pub fn write_as_reader(&self, out: &mut Vec<u8>, request: u64) {
        self.write_as(FrameKind::ReaderListen, out, request);
    }

    fn write_as(&self, kind: FrameKind, out: &mut Vec<u8>, request: u64) {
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

/// Decodes the body of a [`FrameKind::Listen`] frame.
///
/// # Errors
/// Fails if the body has the wrong length.
pub fn listen(body: &[u8]) -> Result<Listen, WireError> {
    let layout: &ListenLayout = layout::view_exact("listen", body)?;
    Ok(Listen {
        attachment: Attachment(layout.attachment.get()),
        binding: layout.binding.get(),
        received: layout.received.get(),
    })
}
