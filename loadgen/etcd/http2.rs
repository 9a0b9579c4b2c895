//! Implements the client side of gRPC on one HTTP/2 connection (RFC 9113).
//!
//! The load generator avoids a general-purpose gRPC library, which would distort the measurement: such a library can
//! spend about as much processor time on a call as the server under test (Margay's etcd proxy).
//!
//! This implementation does no I/O itself. The caller passes in the received bytes, and sends the bytes in
//! `Connection::out`.

use super::hpack::{self, Encoder};
use std::collections::{BTreeMap, VecDeque};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The size of a frame header.
const HEADER_BYTES: usize = 9;
/// The default maximum size of a frame's payload, which both sides accept without negotiation.
const FRAME_BYTES_MAX: usize = 1 << 14;
/// The size that each flow-control window has when a connection starts.
const DEFAULT_WINDOW_BYTES: u32 = 65_535;
/// The receive window of the connection and of each stream. It is replenished whenever more than half has been used.
const WINDOW_BYTES: u32 = 1 << 30;
/// The size of the prefix of each gRPC message: a compression flag and a length.
const PREFIX_BYTES: usize = 5;

// Frame types.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GO_AWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

// Frame flags.
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;
const PADDED: u8 = 8;
/// The identifier of the setting `SETTINGS_INITIAL_WINDOW_SIZE`.
const INITIAL_WINDOW_SIZE: [u8; 2] = [0, 4];

/// The fields of a frame header: the type, the flags and the stream id.
type FrameHeader = (u8, u8, u32);

/// A response or a failure of one call.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum CallEvent<'a> {
    /// The response of a unary call, or the next message of a streaming call.
    Message(&'a [u8]),
    /// A unary call ended without a response, or a streaming call ended. Holds the reason, if it is known.
    Failure(Option<String>),
}

impl CallEvent<'_> {
    /// Decodes the response. Returns the reason as an error if the call failed or the message is malformed.
    pub(super) fn decoded<Answer: prost::Message + Default>(self) -> Result<Answer, String> {
        match self {
            Self::Message(bytes) => Answer::decode(bytes).map_err(|it| it.to_string()),
            Self::Failure(reason) => Err(reason.unwrap_or_default()),
        }
    }
}

/// The HTTP/2 stream of one call. `stays_open` is set for a streaming call.
#[derive(Debug)]
struct Stream<Tag> {
    tag: Tag,
    stays_open: bool,
    received: Vec<u8>,
    consumed_window_bytes: u32,
}

/// The protocol state of one connection. The caller gives each call a `Tag`, which is passed back with the call's
/// events.
#[derive(Debug)]
pub(super) struct Connection<Tag> {
    /// The bytes that the caller must write to the socket.
    pub(super) out: Vec<u8>,
    /// The frames that are held back, in order, until the server enlarges the connection's send window.
    held: VecDeque<Vec<u8>>,
    /// The remaining send window of the connection.
    send_window_bytes: usize,
    /// The bytes of `DATA` frames that were received since the connection's receive window was last replenished.
    consumed_window_bytes: u32,
    /// The received bytes of a frame that is not complete yet.
    partial: Vec<u8>,
    has_server_preface: bool,
    next_id: u32,
    streams: BTreeMap<u32, Stream<Tag>>,
    encoder: Encoder,
    scratch: Vec<u8>,
}

fn write_frame(out: &mut Vec<u8>, (kind, flags, id): FrameHeader, payload: &[u8]) {
    let len = u32::try_from(payload.len()).expect("a frame is small");
    out.extend(&len.to_be_bytes()[1..]);
    out.extend([kind, flags]);
    out.extend(id.to_be_bytes());
    out.extend(payload);
}

/// Counts received bytes against the window of stream `id` (0 for the connection). Sends `WINDOW_UPDATE` once more than
/// half of the window is used.
fn consume_window(consumed_window_bytes: &mut u32, bytes: u32, id: u32, out: &mut Vec<u8>) {
    *consumed_window_bytes += bytes;
    if *consumed_window_bytes > WINDOW_BYTES / 2 {
        write_frame(
            out,
            (WINDOW_UPDATE, 0, id),
            &std::mem::take(consumed_window_bytes).to_be_bytes(),
        );
    }
}

/// Returns the first gRPC message in `bytes` without its prefix, or `None` if the message is incomplete.
fn first_message(bytes: &[u8]) -> Option<&[u8]> {
    let ([_, len @ ..], rest) = bytes.split_first_chunk::<PREFIX_BYTES>()?;
    rest.get(..u32::from_be_bytes(*len) as usize)
}

impl<Tag: Copy> Connection<Tag> {
    pub(super) fn new() -> Self {
        let mut out = PREFACE.to_vec();
        write_frame(
            &mut out,
            (SETTINGS, 0, 0),
            &[&INITIAL_WINDOW_SIZE[..], &WINDOW_BYTES.to_be_bytes()].concat(),
        );
        write_frame(
            &mut out,
            (WINDOW_UPDATE, 0, 0),
            &(WINDOW_BYTES - DEFAULT_WINDOW_BYTES).to_be_bytes(),
        );
        Self {
            out,
            held: VecDeque::new(),
            send_window_bytes: DEFAULT_WINDOW_BYTES as usize,
            consumed_window_bytes: 0,
            partial: Vec::new(),
            has_server_preface: false,
            next_id: 1,
            streams: BTreeMap::new(),
            encoder: Encoder::default(),
            scratch: Vec::new(),
        }
    }

    /// Sets the authentication token that is sent with all later calls.
    pub(super) fn set_token(&mut self, token: String) {
        self.encoder.token = Some(token);
    }

    pub(super) const fn use_https(&mut self) {
        self.encoder.is_https = true;
    }

    /// Returns whether the server has sent its first `SETTINGS` frame, which shows that it speaks HTTP/2.
    pub(super) const fn has_server_preface(&self) -> bool {
        self.has_server_preface
    }

    /// Begins a call and queues its only request. `stays_open` makes it a streaming call: the stream is not closed
    /// after the request, and each response is delivered as it arrives.
    pub(super) fn call(
        &mut self,
        path: &'static str,
        request: &impl prost::Message,
        tag: Tag,
        stays_open: bool,
    ) {
        let (id, mut bytes) = (self.next_id, std::mem::take(&mut self.scratch));
        self.next_id += 2;
        self.streams.insert(
            id,
            Stream {
                tag,
                stays_open,
                received: Vec::new(),
                consumed_window_bytes: 0,
            },
        );
        bytes.clear();
        self.encoder.write_request(path, &mut bytes);
        self.send((HEADERS, END_HEADERS, id), &bytes);
        bytes.clear();
        bytes.push(0);
        bytes.extend(
            u32::try_from(request.encoded_len())
                .expect("a request is small")
                .to_be_bytes(),
        );
        request.encode(&mut bytes).expect("a vector grows");
        let mut pieces = bytes.chunks(FRAME_BYTES_MAX).peekable();
        while let Some(piece) = pieces.next() {
            let is_last = pieces.peek().is_none() && !stays_open;
            self.send((DATA, END_STREAM * u8::from(is_last), id), piece);
        }
        self.scratch = bytes;
    }

    /// Appends a frame to `out`. Appends it to `held` instead if it exceeds the send window, or if earlier frames are
    /// held.
    fn send(&mut self, head: FrameHeader, payload: &[u8]) {
        let cost_bytes = if head.0 == DATA { payload.len() } else { 0 };
        if self.held.is_empty() && cost_bytes <= self.send_window_bytes {
            self.send_window_bytes -= cost_bytes;
            return write_frame(&mut self.out, head, payload);
        }
        write_frame(
            self.held
                .push_back_mut(Vec::with_capacity(HEADER_BYTES + payload.len())),
            head,
            payload,
        );
    }

    /// Enlarges the connection's send window by `bytes`, and releases the held frames that then fit.
    fn on_window_update(&mut self, bytes: u32) {
        self.send_window_bytes += bytes as usize;
        let cost_bytes = |frame: &[u8]| {
            if frame[3] == DATA {
                frame.len() - HEADER_BYTES
            } else {
                0
            }
        };
        while let Some(frame) = self
            .held
            .pop_front_if(|it| cost_bytes(it) <= self.send_window_bytes)
        {
            self.send_window_bytes -= cost_bytes(&frame);
            self.out.extend(frame);
        }
    }

    /// Processes bytes from the server, and passes the events of calls to `deliver`. An error gives the reason why the
    /// connection cannot be used any more.
    pub(super) fn receive(
        &mut self,
        bytes: &[u8],
        mut deliver: impl FnMut(Tag, CallEvent<'_>),
    ) -> Result<(), String> {
        let mut all = std::mem::take(&mut self.partial);
        all.extend(bytes);
        let mut rest = &all[..];
        while let Some((&[a, b, c, kind, flags, ref id @ ..], tail)) =
            rest.split_first_chunk::<HEADER_BYTES>()
        {
            let len = u32::from_be_bytes([0, a, b, c]);
            if len as usize > FRAME_BYTES_MAX || (!self.has_server_preface && kind != SETTINGS) {
                return Err("it does not speak gRPC".to_owned());
            }
            let Some((payload, tail)) = tail.split_at_checked(len as usize) else {
                break;
            };
            (rest, self.has_server_preface) = (tail, true);
            match u32::from_be_bytes(*id) {
                0 => self.on_connection_frame(kind, flags, payload)?,
                id => self.on_stream_frame((kind, flags, id), payload, &mut deliver),
            }
            consume_window(
                &mut self.consumed_window_bytes,
                len * u32::from(kind == DATA),
                0,
                &mut self.out,
            );
        }
        all.drain(..all.len() - rest.len());
        self.partial = all;
        // Stream ids must stay below 2^31, which equals `WINDOW_BYTES * 2`. Fail a little before they run out.
        match self.next_id < WINDOW_BYTES * 2 - (1 << 20) {
            true => Ok(()),
            false => {
                Err("a connection has made a billion calls: take more --connections".to_owned())
            }
        }
    }

    fn on_connection_frame(&mut self, kind: u8, flags: u8, payload: &[u8]) -> Result<(), String> {
        match kind {
            SETTINGS if flags & ACK == 0 => write_frame(&mut self.out, (SETTINGS, ACK, 0), &[]),
            PING if flags & ACK == 0 => write_frame(&mut self.out, (PING, ACK, 0), payload),
            WINDOW_UPDATE => self.on_window_update(
                payload
                    .first_chunk()
                    .map_or(0, |it| u32::from_be_bytes(*it)),
            ),
            GO_AWAY => {
                let debug_text = String::from_utf8_lossy(payload.get(8..).unwrap_or_default());
                return Err(format!("it has ended the connection {debug_text}")
                    .trim_end()
                    .to_owned());
            }
            _ => {}
        }
        Ok(())
    }

    fn on_stream_frame(
        &mut self,
        (kind, flags, id): FrameHeader,
        mut payload: &[u8],
        deliver: &mut impl FnMut(Tag, CallEvent<'_>),
    ) {
        let Some(stream) = self
            .streams
            .get_mut(&id)
            .filter(|_| matches!(kind, DATA | HEADERS | RESET))
        else {
            return;
        };
        let len = u32::try_from(payload.len()).expect("a frame is small");
        if kind != RESET && flags & PADDED != 0 {
            let padding = payload.split_off_first().map_or(0, |it| usize::from(*it));
            payload = &payload[..payload.len().saturating_sub(padding)];
        }
        if kind == DATA {
            stream.received.extend(payload);
            consume_window(&mut stream.consumed_window_bytes, len, id, &mut self.out);
            while stream.stays_open
                && let Some(message) = first_message(&stream.received)
            {
                deliver(stream.tag, CallEvent::Message(message));
                stream.received.drain(..PREFIX_BYTES + message.len());
            }
        }
        if kind == RESET || flags & END_STREAM != 0 {
            let event = match first_message(&stream.received) {
                Some(message) => CallEvent::Message(message),
                None if kind == HEADERS => CallEvent::Failure(hpack::literal_values(payload)),
                None => CallEvent::Failure(Some("the call was cut off".to_owned())),
            };
            deliver(stream.tag, event);
            self.streams.remove(&id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frames(all: &[(FrameHeader, &[u8])]) -> Vec<u8> {
        let mut out = Vec::new();
        for (head, payload) in all {
            write_frame(&mut out, *head, payload);
        }
        out
    }

    #[test]
    fn events_arrive_however_the_bytes_are_split() {
        let bytes = frames(&[
            ((SETTINGS, 0, 0), b""),
            ((DATA, 0, 1), b"\0\0\0\0\x02a"),
            ((DATA, PADDED, 5), b"\x01\0\0\0\0\x01x\0\0\0\0\x01y\0"),
            ((DATA, 0, 1), b"b"),
            ((HEADERS, END_STREAM, 3), b"\0\x01m\x04full"),
            ((HEADERS, END_STREAM, 1), b"\xbe"),
        ]);
        for piece_bytes in 1..bytes.len() {
            let (mut connection, mut seen) = (Connection::new(), Vec::new());
            for tag in 0..3 {
                connection.call("/a", &(), tag, tag == 2);
            }
            for piece in bytes.chunks(piece_bytes) {
                connection
                    .receive(piece, |tag, it| seen.push(format!("{tag} {it:?}")))
                    .unwrap();
            }
            assert_eq!(
                seen,
                [
                    "2 Message([120])",
                    "2 Message([121])",
                    "1 Failure(Some(\"full\"))",
                    "0 Message([97, 98])"
                ]
            );
        }
    }

    #[test]
    fn requests_wait_for_the_window() {
        let mut connection = Connection::new();
        (0..2).for_each(|_| connection.call("/a", &vec![0_u8; 60_000], (), false));
        assert!(connection.out.len() < 65_535);
        let update = frames(&[
            ((SETTINGS, 0, 0), b""),
            ((WINDOW_UPDATE, 0, 0), &60_000_u32.to_be_bytes()),
        ]);
        connection.receive(&update, |(), _| {}).unwrap();
        assert!(connection.out.len() > 120_000 && connection.held.is_empty());
    }

    #[test]
    fn a_server_that_is_not_grpc_is_reported() {
        let debug_text = Connection::<()>::new().receive(b"HTTP/1.1 400 Bad Request", |(), _| {});
        assert!(debug_text.unwrap_err().contains("does not speak gRPC"));
    }
}
