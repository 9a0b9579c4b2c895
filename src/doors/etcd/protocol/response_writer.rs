//! Writes the response messages and the final status of an etcd call, in gRPC or JSON.
//!
//! A client that stops reading must not tie up the memory of a large message. A message that is larger than
//! `SMALL_BYTES_MAX` is therefore copied to the connection in small pieces. If the client stalls, the unsent part can
//! be dropped.
//!
//! A JSON stream is the exception, because it must hand each message to the connection in one piece. The memory of such
//! a message can be reclaimed from a stalled client only by closing the connection.

use super::dialect::{Encoding, Message, PREFIX_BYTES};
use super::messages::RangeResponse;
use super::unread_counter::UnreadCounter;
use crate::etcd::failure::{Failure, GONE, Result, TIMED_OUT};
use crate::etcd::limits::{CONTENDED_STALL_TIMEOUT, SMALL_BYTES_MAX, STALL_TIMEOUT};
use crate::listening::CallGuard;
use crate::memory_pool::{MemoryPool, Reservation};
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use hyper::{Response, StatusCode};
use prost::encoding::{WireType, encode_key, encode_varint};
use serde_json::{Value, json};
use std::any::Any;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::sync::{Notify, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

const GRPC: &str = "application/grpc";
const JSON: &str = "application/json";
const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");

/// A message that is larger than this is encoded on another thread, so that it does not delay other calls. A gRPC
/// `RangeResponse` is an exception (see `send_pair_by_pair`).
const INLINE_ENCODE_BYTES_MAX: usize = 1 << 20;

/// The maximum size of a frame that combines small messages. The limit is low because no memory reservation covers
/// these frames, and a stream whose client does not read holds a few of them.
const QUEUED_BYTES_MAX: usize = 8 << 10;

/// Scales the stall timeout for a large message of a JSON stream. The client gets `CONTENDED_STALL_TIMEOUT` for every
/// this many bytes of the message.
const BYTES_PER_STALL_TIMEOUT: usize = 4 << 20;

/// The body of a response.
#[derive(Default)]
pub(in crate::etcd) struct Body {
    /// The whole body, if it is not sent incrementally.
    data: Option<Bytes>,
    /// Whether the gRPC trailers of a successful call follow `data`.
    has_trailers: bool,
    /// The frames of a body that is sent incrementally. The sender ends the body by sending `None`. If the sender is
    /// dropped before that, the body fails, so that the client does not take a truncated body for a complete one.
    rest: Option<Receiver<Option<Frame<Bytes>>>>,
    call_guard: Option<CallGuard>,
}

impl Body {
    /// Accounts for the body on its connection. `call_guard` marks the connection as busy until the body is dropped.
    /// `unread` tracks `data` until it is sent.
    pub(in crate::etcd) fn attach(&mut self, call_guard: CallGuard, unread: &UnreadCounter) {
        self.data = self.data.take().map(|it| unread.track(it));
        self.call_guard = Some(call_guard);
    }
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if let Some(rest) = &mut self.rest {
            let frame = ready!(rest.poll_recv(context));
            return Poll::Ready(
                frame
                    .ok_or_else(|| io::ErrorKind::TimedOut.into())
                    .transpose(),
            );
        }
        let data = self.data.take().map(Frame::data);
        let end =
            || std::mem::take(&mut self.has_trailers).then(|| Frame::trailers(trailers(None)));
        Poll::Ready(data.or_else(end).map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.data.is_none() && !self.has_trailers && self.rest.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        match (&self.data, self.has_trailers) {
            (Some(data), false) => SizeHint::with_exact(data.len() as u64),
            _ => SizeHint::new(),
        }
    }
}

fn response(status: StatusCode, content_type: &'static str, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Builds a response whose body is `text`.
pub(in crate::etcd) fn plain_response(
    status: StatusCode,
    content_type: &'static str,
    text: impl Into<Bytes>,
) -> Response<Body> {
    let body = Body {
        data: Some(text.into()),
        ..Body::default()
    };
    response(status, content_type, body)
}

/// Builds the response of a call that failed before it sent any message.
pub(in crate::etcd) fn failure_response(encoding: Encoding, failure: &Failure) -> Response<Body> {
    if encoding == Encoding::Json {
        let mut body = error_json(failure);
        // Clients that were written for etcd 3.4 read only the field `error`.
        body["error"] = body["message"].clone();
        return plain_response(failure.code.http_status(), JSON, body.to_string());
    }
    let mut response = response(StatusCode::OK, GRPC, Body::default());
    response.headers_mut().extend(trailers(Some(failure)));
    // A client whose compressed message was refused learns the supported encodings from this header.
    response
        .headers_mut()
        .insert("grpc-accept-encoding", HeaderValue::from_static("identity"));
    response
}

/// Builds the response of a unary call. `reservation` covers the memory of `message`. A large message is sent by a
/// separate task, which keeps the reservation until sending ends.
pub(in crate::etcd) fn unary_response<M: Message>(
    encoding: Encoding,
    message: M,
    reservation: Reservation,
) -> Response<Body> {
    if message.encoded_len() > SMALL_BYTES_MAX {
        let (mut writer, response) = open_writer(encoding, reservation.pool(), None);
        tokio::spawn(async move {
            let sent = writer.send(message).await;
            drop(reservation);
            writer.end(sent).await;
        });
        return response;
    }
    let data = encode(encoding, &message, false);
    match encoding {
        Encoding::Json => plain_response(StatusCode::OK, JSON, data),
        Encoding::Grpc => {
            let mut response = plain_response(StatusCode::OK, GRPC, data);
            response.body_mut().has_trailers = true;
            response
        }
    }
}

/// Builds the response of a streaming call, and the writer for its messages.
///
/// The writer abandons a large message if the client stalls while another call lacks memory in `pool`. The writer
/// notifies `hang_up` if the call's connection must be closed.
pub(in crate::etcd) fn stream_response(
    encoding: Encoding,
    pool: &MemoryPool,
    hang_up: Arc<Notify>,
) -> (ResponseWriter, Response<Body>) {
    open_writer(encoding, pool, Some(hang_up))
}

/// Builds a response whose body is sent incrementally, and the writer that fills it. `hang_up` is `None` for a unary
/// call.
fn open_writer(
    encoding: Encoding,
    pool: &MemoryPool,
    hang_up: Option<Arc<Notify>>,
) -> (ResponseWriter, Response<Body>) {
    let (sender, receiver) = channel(2);
    let body = Body {
        rest: Some(receiver),
        ..Body::default()
    };
    let writer = ResponseWriter {
        sender,
        encoding,
        pool: pool.clone(),
        hang_up,
        is_mid_message: false,
        queued: Vec::new(),
    };
    let content_type = if encoding == Encoding::Grpc {
        GRPC
    } else {
        JSON
    };
    (writer, response(StatusCode::OK, content_type, body))
}

/// Sends messages into the body of a response.
pub(in crate::etcd) struct ResponseWriter {
    sender: Sender<Option<Frame<Bytes>>>,
    encoding: Encoding,
    pool: MemoryPool,
    /// Closes the connection when notified. It is `None` for a unary call.
    hang_up: Option<Arc<Notify>>,
    /// Whether a large message is only partly sent.
    is_mid_message: bool,
    /// Small messages that wait for [`Self::flush`].
    queued: Vec<u8>,
}

/// A buffer whose release can be awaited. When the connection drops the buffer, dropping `_held` wakes the receiver.
struct TrackedBytes {
    bytes: Vec<u8>,
    _held: oneshot::Sender<()>,
}

impl AsRef<[u8]> for TrackedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl ResponseWriter {
    /// Sends a message, and waits until all of it is handed to the connection. For a large message of a JSON stream,
    /// also waits until the connection has dropped the message.
    ///
    /// Sending a large message can fail if the client stalls (see `with_stall_timeout`). Sending a small message has no
    /// timeout.
    pub(in crate::etcd) async fn send<M: Message>(&mut self, mut message: M) -> Result<()> {
        self.flush().await?;
        let (encoding, is_stream, bytes) =
            (self.encoding, self.hang_up.is_some(), message.encoded_len());
        if encoding == Encoding::Grpc
            && bytes > SMALL_BYTES_MAX
            && let Some(range) = (&mut message as &mut dyn Any).downcast_mut::<RangeResponse>()
        {
            return Box::pin(self.send_pair_by_pair(std::mem::take(range), bytes)).await;
        }
        let encoded = move || encode(encoding, &message, is_stream);
        if bytes <= SMALL_BYTES_MAX {
            return self.send_frame(Frame::data(encoded().into())).await;
        }
        self.is_mid_message = true;
        let encoded = match bytes > INLINE_ENCODE_BYTES_MAX {
            true => spawn_blocking(encoded).await.map_err(|_| TIMED_OUT)?,
            false => encoded(),
        };
        match encoding {
            // Some JSON clients treat each HTTP chunk of a stream as one message, so the message must not be split.
            Encoding::Json if is_stream => self.send_in_one_frame(encoded).await?,
            Encoding::Json | Encoding::Grpc => self.send_in_pieces(&encoded).await?,
        }
        self.is_mid_message = false;
        Ok(())
    }

    /// Queues a small gRPC message until the next `flush`, so that several messages share a frame. Each frame costs a
    /// write and a wakeup of the connection's task. Sends a larger message or a JSON message immediately.
    pub(in crate::etcd) async fn queue<M: Message>(&mut self, message: M) -> Result<()> {
        let bytes = message.encoded_len();
        if self.encoding == Encoding::Json || bytes > QUEUED_BYTES_MAX {
            return self.send(message).await;
        }
        if self.queued.len() + PREFIX_BYTES + bytes > QUEUED_BYTES_MAX {
            self.flush().await?;
        }
        self.queued.extend(grpc_prefix(bytes, 0));
        message.encode_raw(&mut self.queued);
        Ok(())
    }

    /// Sends the queued messages. After `queue`, call this before waiting for more work, or the client would not get
    /// them.
    pub(in crate::etcd) async fn flush(&mut self) -> Result<()> {
        match self.take_queued() {
            Some(frame) => self.send_frame(frame).await,
            None => Ok(()),
        }
    }

    fn take_queued(&mut self) -> Option<Frame<Bytes>> {
        self.queued.shrink_to_fit();
        (!self.queued.is_empty()).then(|| Frame::data(std::mem::take(&mut self.queued).into()))
    }

    /// Encodes and sends a range response one key-value pair at a time. `bytes` is its total encoded size. A range may
    /// contain most of the keyspace, and encoding it at once would need a second copy in memory.
    ///
    /// Protobuf allows fields in any order. So the pairs are sent after the other fields of the response, and each
    /// value after the other fields of its pair.
    async fn send_pair_by_pair(&mut self, mut range: RangeResponse, bytes: usize) -> Result<()> {
        const KVS_TAG: u32 = 2;
        const VALUE_TAG: u32 = 5;
        let (pairs, mut piece) = (
            std::mem::take(&mut range.kvs),
            grpc_prefix(bytes, SMALL_BYTES_MAX),
        );
        prost::Message::encode(&range, &mut piece).expect("a vector grows");
        self.is_mid_message = true;
        let mut before_value = Vec::new();
        for mut pair in pairs {
            before_value.clear();
            begin_field(
                KVS_TAG,
                prost::Message::encoded_len(&pair),
                &mut before_value,
            );
            let value = std::mem::take(&mut pair.value);
            prost::Message::encode_raw(&pair, &mut before_value);
            if !value.is_empty() {
                begin_field(VALUE_TAG, value.len(), &mut before_value);
            }
            for mut rest in [&before_value[..], &value] {
                while rest.len() > SMALL_BYTES_MAX - piece.len() {
                    let (fitting, remainder) = rest.split_at(SMALL_BYTES_MAX - piece.len());
                    piece.extend_from_slice(fitting);
                    self.send_piece(std::mem::replace(
                        &mut piece,
                        Vec::with_capacity(SMALL_BYTES_MAX),
                    ))
                    .await?;
                    rest = remainder;
                }
                piece.extend_from_slice(rest);
            }
        }
        self.send_piece(piece).await?;
        self.is_mid_message = false;
        Ok(())
    }

    async fn send_in_pieces(&self, bytes: &[u8]) -> Result<()> {
        for piece in bytes.chunks(SMALL_BYTES_MAX) {
            self.send_piece(piece.to_vec()).await?;
        }
        Ok(())
    }

    async fn send_piece(&self, piece: Vec<u8>) -> Result<()> {
        self.with_stall_timeout(1, self.send_frame(Frame::data(piece.into())))
            .await
    }

    /// Sends `bytes` as a single frame, and waits until the connection has dropped them.
    async fn send_in_one_frame(&self, bytes: Vec<u8>) -> Result<()> {
        let timeout_factor = u32::try_from(bytes.len().div_ceil(BYTES_PER_STALL_TIMEOUT))
            .expect("answers have a limit");
        let (held, released) = oneshot::channel();
        let frame = Frame::data(Bytes::from_owner(TrackedBytes { bytes, _held: held }));
        self.with_stall_timeout(timeout_factor, async {
            self.send_frame(frame).await?;
            let _ = released.await;
            Ok(())
        })
        .await
    }

    /// Waits for the future `sent`, but fails if the client stalls. There are two timeouts:
    ///
    /// * The first is `CONTENDED_STALL_TIMEOUT` multiplied by `timeout_factor`. Once it has passed, the wait fails as
    ///   soon as another call lacks memory in the pool.
    /// * The second is `STALL_TIMEOUT`, after which the wait fails regardless of memory. It applies only to unary
    ///   calls.
    async fn with_stall_timeout(
        &self,
        timeout_factor: u32,
        sent: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let contended = async {
            sleep(CONTENDED_STALL_TIMEOUT * timeout_factor).await;
            self.pool.await_contention().await;
        };
        tokio::select! {
            biased;
            result = sent => result,
            () = contended => Err(GONE),
            () = sleep(STALL_TIMEOUT), if self.hang_up.is_none() => Err(GONE),
        }
    }

    pub(in crate::etcd) const fn encoding(&self) -> Encoding {
        self.encoding
    }

    /// Waits until the client has gone.
    pub(in crate::etcd) fn closed(&self) -> impl Future<Output = ()> + use<> {
        let sender = self.sender.clone();
        async move { sender.closed().await }
    }

    /// Ends the response with the call's final status. If a message was only partly sent, aborts the response instead.
    pub(in crate::etcd) async fn end(mut self, result: Result<()>) {
        if self.is_mid_message {
            // In a JSON stream, the connection may still hold the whole message. Close the connection to free that
            // memory.
            if let (Encoding::Json, Some(hang_up)) = (self.encoding, self.hang_up) {
                hang_up.notify_one();
            }
            return;
        }
        let status_frame = match (self.encoding, result.err()) {
            (Encoding::Grpc, failure) => Some(Frame::trailers(trailers(failure.as_ref()))),
            (Encoding::Json, failure) => failure
                .map(|it| Frame::data(format!("{}\n", json!({"error": error_json(&it)})).into())),
        };
        let queued = self.take_queued();
        for frame in queued
            .into_iter()
            .chain(status_frame)
            .map(Some)
            .chain([None])
        {
            if !matches!(
                timeout(STALL_TIMEOUT, self.sender.send(frame)).await,
                Ok(Ok(()))
            ) {
                return;
            }
        }
    }

    async fn send_frame(&self, frame: Frame<Bytes>) -> Result<()> {
        self.sender.send(Some(frame)).await.map_err(|_| GONE)
    }
}

fn encode<M: Message>(encoding: Encoding, message: &M, is_stream: bool) -> Vec<u8> {
    match encoding {
        Encoding::Json if is_stream => format!("{{\"result\":{}}}\n", message.write()).into_bytes(),
        Encoding::Json => message.write().to_string().into_bytes(),
        Encoding::Grpc => {
            let bytes = message.encoded_len();
            let mut frame = grpc_prefix(bytes, bytes);
            message.encode(&mut frame).expect("a vector grows");
            frame
        }
    }
}

/// Appends the tag and the length that precede a protobuf field of `bytes` bytes.
fn begin_field(tag: u32, bytes: usize, out: &mut Vec<u8>) {
    encode_key(tag, WireType::LengthDelimited, out);
    encode_varint(bytes as u64, out);
}

/// Returns a buffer with the gRPC prefix for a message of size `bytes`, and with space for `capacity` more bytes.
fn grpc_prefix(bytes: usize, capacity: usize) -> Vec<u8> {
    let mut frame = Vec::with_capacity(PREFIX_BYTES + capacity);
    frame.push(0);
    frame.extend(
        u32::try_from(bytes)
            .expect("answers have a limit")
            .to_be_bytes(),
    );
    frame
}

fn error_json(failure: &Failure) -> Value {
    json!({"code": failure.code as u8, "message": failure.message})
}

fn trailers(failure: Option<&Failure>) -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(2);
    let Some(failure) = failure else {
        trailers.insert(GRPC_STATUS, HeaderValue::from_static("0"));
        return trailers;
    };
    trailers.insert(GRPC_STATUS, (failure.code as u16).into());
    let escaped = |byte: u8| match byte {
        b' '..=b'~' if byte != b'%' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    let message: String = failure.message.bytes().map(escaped).collect();
    trailers.insert(
        "grpc-message",
        message.try_into().expect("it is visible ASCII"),
    );
    trailers
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::protocol::messages::KeyValue;
    use http_body_util::BodyExt;

    /// Returns a memory pool, a large message, and a reservation for the message that fills the whole pool.
    fn full_pool_and_message() -> (MemoryPool, KeyValue, Reservation) {
        let pool = MemoryPool::new(500_000);
        let mut reservation = pool.reserve();
        reservation.grow(500_000).unwrap();
        let message = KeyValue {
            value: vec![7; 500_000].into(),
            ..KeyValue::default()
        };
        (pool, message, reservation)
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_response_frees_its_memory_and_fails() {
        let (pool, message, reservation) = full_pool_and_message();
        let body = unary_response(Encoding::Grpc, message, reservation).into_body();
        sleep(STALL_TIMEOUT / 2).await;
        assert!(pool.used_bytes() > 0);
        sleep(STALL_TIMEOUT).await;
        assert_eq!(pool.used_bytes(), 0);
        assert!(body.collect().await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_response_ends_sooner_if_another_call_lacks_memory() {
        let (pool, message, reservation) = full_pool_and_message();
        let _body = unary_response(Encoding::Grpc, message, reservation);
        for is_granted in [false, false, true] {
            assert_eq!(pool.reserve().grow(500_000).is_ok(), is_granted);
            sleep(2 * CONTENDED_STALL_TIMEOUT).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_json_stream_closes_its_connection_if_memory_is_needed() {
        let ((pool, message, _), hang_up) = (full_pool_and_message(), Arc::new(Notify::new()));
        let (mut writer, mut response) =
            stream_response(Encoding::Json, &pool, Arc::clone(&hang_up));
        let written = async { drop(response.body_mut().frame().await) };
        assert_eq!(
            tokio::join!(writer.send(message.clone()), written).0,
            Ok(())
        );
        assert!(timeout(STALL_TIMEOUT, hang_up.notified()).await.is_err());
        let (mut sent, body) = (Box::pin(writer.send(message)), response.body_mut());
        let (waited, _kept) = tokio::join!(timeout(10 * STALL_TIMEOUT, &mut sent), body.frame());
        let mut others = [pool.reserve(), pool.reserve()];
        assert!(waited.is_err() && others.iter_mut().any(|it| it.grow(500_000).is_err()));
        let sent = sent.await;
        assert_eq!(sent, Err(GONE));
        writer.end(sent).await;
        assert!(timeout(STALL_TIMEOUT, hang_up.notified()).await.is_ok());
    }
}
