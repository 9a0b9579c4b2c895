//! Overwrites the `:authority` header of incoming requests before the HTTP/2 library parses it.
//!
//! etcd's Go clients up to 3.5.0 put a URL or a list of endpoints into that header. etcd accepts such a value, but the
//! library resets the stream. The etcd proxy does not use the value, so this module overwrites it with `X` characters
//! if it is longer than `UNCHANGED_BYTES_MAX`. The header is recognised only if its name is given as an index into
//! HPACK's static table.
//!
//! The value is overwritten in place, one `X` for each byte, so all lengths on the wire stay the same. The decoded
//! value must not get longer. A longer value would take more space in the server's HPACK dynamic table, and could evict
//! an entry that the client still refers to.

use super::pacing::{Pacing, Throttle};
use crate::etcd::limits::READ_BYTES_MAX;
use prometheus_client::metrics::counter::Counter;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
// The HTTP/2 frame types that the scanner looks for.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
// The HTTP/2 frame flags that the scanner looks for.
const END_STREAM: u8 = 0x01;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

/// The index of `:authority` in HPACK's static table.
const AUTHORITY_INDEX: usize = 1;

/// The Huffman code of `X`, which has exactly eight bits.
const HUFFMAN_X: u8 = 0xfc;

/// A value of up to this many bytes on the wire is left unchanged, because an endpoint's URL is almost always longer.
///
/// Overwriting it could even make the decoded value longer. For example, `[::1]` has five characters, but its Huffman
/// encoding has six bytes, which would become six `X` characters.
const UNCHANGED_BYTES_MAX: usize = 8;

/// The counters of the bytes received and sent on all connections. The first bytes of a connection, which show its
/// protocol, are not counted.
#[derive(Clone, Default)]
pub(in crate::etcd) struct Traffic {
    pub(in crate::etcd) received: Counter,
    pub(in crate::etcd) sent: Counter,
}

/// A socket wrapper that overwrites the authority of each request. It sees all traffic anyway, so it has two more jobs:
/// it counts the bytes for the metrics, and it delays reads when `Pacing` asks for that.
pub(in crate::etcd) struct AuthorityRewriter<S> {
    socket: S,
    frames: FrameScanner,
    pacing: Pacing,
    traffic: Traffic,
    /// The first bytes of the connection, buffered until they show which protocol it uses. The library would mistake an
    /// HTTP/2 preface that arrives in pieces for HTTP/1.
    first_bytes: Vec<u8>,
}

impl<S> AuthorityRewriter<S> {
    pub(in crate::etcd) fn new(socket: S, throttle: Throttle, traffic: Traffic) -> Self {
        let frames = FrameScanner::default();
        Self {
            socket,
            frames,
            pacing: Pacing::new(throttle),
            traffic,
            first_bytes: Vec::new(),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for AuthorityRewriter<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.frames.preface_bytes < PREFACE.len() && !self.frames.is_other_protocol {
            let mut bytes = [0; PREFACE.len()];
            let mut piece = ReadBuf::new(&mut bytes[self.frames.preface_bytes..]);
            ready!(Pin::new(&mut self.socket).poll_read(context, &mut piece))?;
            if piece.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
            self.frames.scan(piece.filled_mut());
            self.first_bytes.extend_from_slice(piece.filled());
        }
        if !self.first_bytes.is_empty() {
            let count = self.first_bytes.len().min(buffer.remaining());
            buffer.put_slice(self.first_bytes.drain(..count).as_slice());
            return Poll::Ready(Ok(()));
        }
        let Self {
            socket,
            frames,
            pacing,
            traffic,
            ..
        } = &mut *self;
        ready!(pacing.poll_ready(&mut frames.data_frames, context));
        let filled_before = buffer.filled().len();
        let bytes_max = if frames.is_other_protocol {
            u64::MAX
        } else {
            READ_BYTES_MAX as u64
        };
        ready!(Pin::new(&mut socket.take(bytes_max)).poll_read(context, buffer))?;
        frames.scan(&mut buffer.filled_mut()[filled_before..]);
        traffic
            .received
            .inc_by((buffer.filled().len() - filled_before) as u64);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for AuthorityRewriter<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let count = ready!(Pin::new(&mut self.socket).poll_write(context, bytes))?;
        self.traffic.sent.inc_by(count as u64);
        Poll::Ready(Ok(count))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

/// Parses the HTTP/2 frames from a client just far enough to find their header blocks.
#[derive(Default)]
struct FrameScanner {
    /// The number of bytes of the connection that were compared with `PREFACE`.
    preface_bytes: usize,
    /// Whether the connection does not start with `PREFACE`, and thus is not HTTP/2.
    is_other_protocol: bool,
    /// The number of `DATA` frames without `END_STREAM` since `Pacing` last reset this counter.
    data_frames: usize,
    /// The frame header that is being read.
    frame_header: [u8; 9],
    /// The number of bytes of `frame_header` that have arrived.
    header_filled: usize,
    /// Whether the next byte is the length of the frame's padding.
    expects_pad_length: bool,
    /// The number of bytes left to skip before the frame's header block. They hold the stream's priority.
    priority_left: usize,
    /// The number of bytes left in the frame's header block.
    block: usize,
    /// The number of bytes left to skip before the next frame: the padding after a header block, or the payload of a
    /// frame that has no header block.
    after: usize,
    field: HpackState,
}

impl FrameScanner {
    /// Parses the next bytes of the connection, and overwrites any authority in them.
    fn scan(&mut self, bytes: &mut [u8]) {
        let mut at = 0;
        while let Some(byte) = bytes.get_mut(at).filter(|_| !self.is_other_protocol) {
            at += 1;
            if let Some(expected) = PREFACE.get(self.preface_bytes) {
                self.preface_bytes += 1;
                self.is_other_protocol = byte != expected;
            } else if std::mem::take(&mut self.expects_pad_length) {
                self.after = usize::from(*byte);
                self.block = self.block.saturating_sub(self.after);
            } else if self.priority_left > 0 {
                self.priority_left -= 1;
            } else if self.block > 0 {
                self.block -= 1;
                self.field = self.field.next(byte);
            } else if self.after > 0 {
                let skipped = self.after.min(bytes.len() - at + 1);
                self.after -= skipped;
                at += skipped - 1;
            } else {
                self.on_header_byte(*byte);
            }
        }
    }

    /// Adds a byte to the frame header. When the header is complete, computes the sizes of the parts of the payload.
    fn on_header_byte(&mut self, byte: u8) {
        self.frame_header[self.header_filled] = byte;
        self.header_filled = (self.header_filled + 1) % self.frame_header.len();
        if self.header_filled > 0 {
            return;
        }
        let [a, b, c, kind, flags, ..] = self.frame_header;
        let length = u32::from_be_bytes([0, a, b, c]) as usize;
        self.data_frames += usize::from(kind == DATA && flags & END_STREAM == 0);
        match kind {
            HEADERS => {
                self.expects_pad_length = flags & PADDED != 0;
                self.priority_left = if flags & PRIORITY == 0 { 0 } else { 5 };
                self.block = length
                    .saturating_sub(self.priority_left + usize::from(self.expects_pad_length));
            }
            CONTINUATION => self.block = length,
            _ => self.after = length,
        }
    }
}

/// The meaning of an integer in an HPACK header block.
#[derive(Clone, Copy)]
enum IntegerRole {
    /// The index of a complete header field, or a new table size. No string follows.
    Standalone,
    /// The table index of a header field's name, or 0 if the name follows as a string.
    NameIndex,
    /// The length of a string. Holds the kind of the string, and the *filler*: the byte with which an authority is
    /// overwritten. That is `b'X'`, or `HUFFMAN_X` if the string is Huffman-coded.
    Length(StringKind, u8),
}

/// The kind of a string in a header block. `Authority` is a value that gets overwritten, and `Value` is any other
/// value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StringKind {
    Name,
    Value,
    Authority,
}

/// The state of the HPACK parser: the part of a header field to which the next byte belongs.
#[derive(Clone, Copy, Default)]
enum HpackState {
    #[default]
    Start,
    /// Inside a multi-byte integer. Holds its meaning, its value so far, and the factor for its next seven bits.
    InInteger(IntegerRole, usize, usize),
    /// Before the length of a string.
    BeforeString(StringKind),
    /// Inside a string. Holds its kind, its filler (see `IntegerRole::Length`), and the number of bytes left.
    InString(StringKind, u8, usize),
}

impl HpackState {
    /// Consumes `byte`, and returns the next state. Overwrites `byte` if it is part of an authority.
    ///
    /// The high bits of a field's first byte select its representation (RFC 7541, section 6). The high bit of a
    /// string's first byte says whether it is Huffman-coded. The bits in `mask` hold the start of an integer.
    fn next(self, byte: &mut u8) -> Self {
        let (role, mask) = match (self, *byte) {
            (Self::Start, 0x80..) => (IntegerRole::Standalone, 0x7f),
            (Self::Start, 0x40..) => (IntegerRole::NameIndex, 0x3f),
            (Self::Start, 0x20..) => (IntegerRole::Standalone, 0x1f),
            (Self::Start, _) => (IntegerRole::NameIndex, 0x0f),
            (Self::BeforeString(text), 0x80..) => (IntegerRole::Length(text, HUFFMAN_X), 0x7f),
            (Self::BeforeString(text), _) => (IntegerRole::Length(text, b'X'), 0x7f),
            (Self::InInteger(role, number, weight), bits) => {
                let number = number.saturating_add(weight.saturating_mul((bits & 0x7f).into()));
                return match bits < 0x80 {
                    true => Self::after(role, number),
                    false => Self::InInteger(role, number, weight.saturating_mul(0x80)),
                };
            }
            (Self::InString(text, filler, left), _) => {
                if text == StringKind::Authority {
                    *byte = filler;
                }
                return Self::in_string(text, filler, left - 1);
            }
        };
        match *byte & mask {
            bits if bits == mask => Self::InInteger(role, bits.into(), 1),
            bits => Self::after(role, bits.into()),
        }
    }

    /// Returns the state that follows a complete integer.
    const fn after(role: IntegerRole, number: usize) -> Self {
        match (role, number) {
            (IntegerRole::Standalone, _) => Self::Start,
            (IntegerRole::NameIndex, 0) => Self::BeforeString(StringKind::Name),
            (IntegerRole::NameIndex, AUTHORITY_INDEX) => Self::BeforeString(StringKind::Authority),
            (IntegerRole::NameIndex, _) => Self::BeforeString(StringKind::Value),
            (IntegerRole::Length(StringKind::Authority, filler), ..=UNCHANGED_BYTES_MAX) => {
                Self::in_string(StringKind::Value, filler, number)
            }
            (IntegerRole::Length(text, filler), _) => Self::in_string(text, filler, number),
        }
    }

    /// Returns the state for a string with `left` bytes to go. If none are left, returns the state after the string.
    const fn in_string(text: StringKind, filler: u8, left: usize) -> Self {
        match (text, left) {
            (StringKind::Name, 0) => Self::BeforeString(StringKind::Value),
            (_, 0) => Self::Start,
            _ => Self::InString(text, filler, left),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
        [&length[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
    }

    /// Returns the bytes of a connection with two long authorities: `plain`, and the Huffman-coded `huffman`. Most
    /// other bytes are 0x41, which a parser that has lost its position would take for the start of an authority.
    fn client_bytes(plain: &[u8; 13], huffman: &[u8; 10]) -> Vec<u8> {
        let block = [
            &[0x3f, 0xe1, 0x1f, 0x83, 0xff, 0x41][..],
            &[0x40, 2, 0x41, 0x41, 0x7f, 0xc9, 0],
            &[0x41; 200],
            &[0x41, 13],
            plain,
            &[0x1f, 0x41, 0, 0x01, 2, 0x41, 0x41, 0x01, 0x8a],
            huffman,
        ]
        .concat();
        let padded = [&[3][..], &[0x41; 5], &block[..220], &[0x41; 3]].concat();
        let frames = [
            PREFACE.to_vec(),
            frame(4, 0, &[]),
            frame(HEADERS, PADDED | PRIORITY, &padded),
            frame(CONTINUATION, 4, &block[220..]),
            frame(0, 1, &[0x41; 300]),
            frame(HEADERS, 4, &block),
        ];
        frames.concat()
    }

    #[test]
    fn only_authorities_change_however_the_input_is_split() {
        for piece_bytes in 1..900 {
            let (mut frames, mut bytes) = (
                FrameScanner::default(),
                client_bytes(b"http://a:2379", &[7; 10]),
            );
            for piece in bytes.chunks_mut(piece_bytes) {
                frames.scan(piece);
            }
            assert_eq!(bytes, client_bytes(&[b'X'; 13], &[HUFFMAN_X; 10]));
        }
    }

    #[test]
    fn another_protocol_is_left_alone() {
        let mut bytes = client_bytes(b"http://a:2379", &[7; 10]);
        bytes[1] = b'O';
        let sent = bytes.clone();
        FrameScanner::default().scan(&mut bytes);
        assert_eq!(bytes, sent);
    }
}
