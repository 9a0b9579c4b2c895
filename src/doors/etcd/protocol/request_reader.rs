//! Reads and decodes the request messages of an etcd call, in gRPC or JSON. Enforces the size limits, and reserves
//! memory for the buffered bytes.

use super::backlog::Backlog;
use super::dialect::{Encoding, Message, PREFIX_BYTES, malformed};
use super::messages::TxnRequest;
use super::pacing::Throttle;
use super::{oneof, transaction};
use crate::body_worker::BodyWorker;
use crate::etcd::failure::{Code, Failure, GONE, Result, TOO_FAR_AHEAD, TOO_MANY_OPERATIONS};
use crate::etcd::limits::{INLINE_ITEMS_MAX, ITEM_BYTES, RequestLimits, SMALL_BYTES_MAX};
use crate::memory_pool::{MemoryPool, Reservation, ReserveError};
use bytes::{Buf, Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use std::any::Any;

/// The source of a request's bytes.
enum Source {
    /// The HTTP body, which is read only when more bytes are needed.
    Direct(Incoming),
    /// A queue that another task fills from the HTTP body as soon as frames arrive.
    ReadAhead(Backlog),
}

impl Source {
    async fn next(&mut self) -> Result<Option<Bytes>> {
        match self {
            Self::ReadAhead(backlog) => backlog.next().await,
            Self::Direct(body) => {
                let frame = body.frame().await.transpose().map_err(|_| GONE)?;
                Ok(frame.map(|it| it.into_data().unwrap_or_default()))
            }
        }
    }
}

/// Splits the body of a request into messages.
pub(in crate::etcd) struct RequestReader {
    /// The remaining body, or `None` once the client has finished sending.
    body: Option<Source>,
    encoding: Encoding,
    limits: RequestLimits,
    buffer: BytesMut,
    scanner: JsonScanner,
    /// The maximum size of an incomplete message in `buffer`. Only `next` enforces it.
    buffer_bytes_max: usize,
    reservation: Reservation,
}

impl RequestReader {
    pub(in crate::etcd) fn new(
        body: Incoming,
        encoding: Encoding,
        limits: RequestLimits,
        reservation: Reservation,
    ) -> Self {
        Self {
            body: Some(Source::Direct(body)),
            encoding,
            limits,
            buffer: BytesMut::new(),
            scanner: JsonScanner::default(),
            buffer_bytes_max: usize::MAX,
            reservation,
        }
    }

    /// Returns the next message, or `None` when the client has finished sending. Cancelling the future loses no
    /// message.
    pub(in crate::etcd) async fn next<M: Message>(&mut self) -> Result<Option<M>> {
        self.reservation.resize(self.buffer.len())?;
        loop {
            if let Some(message) = self.take_buffered()? {
                return Ok(Some(message));
            }
            if self.body.is_none() {
                return match self.buffer.trim_ascii().is_empty() {
                    true => Ok(None),
                    false => Err(malformed("it ends too early")),
                };
            }
            check_size(self.buffer.len(), self.buffer_bytes_max)?;
            self.receive().await?;
        }
    }

    /// Returns whether `next` is known to have no further message, without waiting for the client. The result can be
    /// false for a body of unknown length whose end has not been read yet.
    pub(in crate::etcd) fn has_ended(&self) -> bool {
        let is_read = match &self.body {
            None => true,
            Some(Source::Direct(body)) => body.is_end_stream(),
            Some(Source::ReadAhead(_)) => false,
        };
        is_read && self.buffer.trim_ascii().is_empty()
    }

    /// Limits the size of an incomplete message in the buffer. `next` decodes on the current thread, and this limit
    /// bounds how long that takes.
    pub(in crate::etcd) const fn set_buffer_limit(&mut self, bytes_max: usize) {
        self.buffer_bytes_max = bytes_max;
    }

    /// Starts a task that reads the body's frames as soon as they arrive, and queues them for `next`. The queue's
    /// memory is reserved in `pool`. With a `throttle`, a long queue slows down the connection.
    pub(in crate::etcd) fn read_ahead(&mut self, pool: &MemoryPool, throttle: Option<Throttle>) {
        if let Some(Source::Direct(body)) = self.body.take_if(|it| matches!(it, Source::Direct(_)))
        {
            self.body = Some(Source::ReadAhead(Backlog::start(
                body,
                pool.clone(),
                throttle,
            )));
        }
    }

    /// Appends the next bytes of the body to the buffer, or sets `body` to `None` at its end.
    async fn receive(&mut self) -> Result<()> {
        let Some(body) = &mut self.body else {
            return Ok(());
        };
        let reads_ahead = matches!(body, Source::ReadAhead(_));
        match body.next().await? {
            None => self.body = None,
            Some(data) => {
                match self.reservation.grow(data.len()) {
                    // `TOO_FAR_AHEAD` has the gRPC code `Unavailable`. A watch stream carries many watches, and a
                    // client resumes them on a new stream only after that code.
                    Err(ReserveError::Exhausted) if reads_ahead => return Err(TOO_FAR_AHEAD),
                    grown => grown?,
                }
                self.buffer.extend_from_slice(&data);
            }
        }
        Ok(())
    }

    /// Discards the buffer. For JSON, also reads and discards the rest of the body, up to `drained_bytes`. A client
    /// that is still sending would otherwise miss the error response.
    async fn discard_input(&mut self) {
        let mut read_bytes = std::mem::take(&mut self.buffer).len();
        self.reservation.force_resize(0);
        while self.encoding == Encoding::Json
            && read_bytes <= self.limits.drained_bytes()
            && let Some(body) = &mut self.body
            && let Ok(Some(data)) = body.next().await
        {
            read_bytes += data.len();
        }
    }

    /// Fails if the buffer holds more than the single message of a call may have.
    fn check_unary_size(&self) -> Result<()> {
        match self.encoding {
            Encoding::Json => check_size(self.buffer.len(), self.limits.json_bytes()),
            Encoding::Grpc => match grpc_message_size(&self.buffer, self.limits)? {
                Some(bytes) if self.buffer.len() > PREFIX_BYTES + bytes => {
                    Err(malformed("another one follows it"))
                }
                Some(_) | None => Ok(()),
            },
        }
    }

    /// Reads the single message of a call. An empty body yields the default message. A large message is decoded on the
    /// thread of `worker`.
    ///
    /// Decoding starts only when the whole body has arrived. A decoded message can be much larger than its bytes, and a
    /// client could otherwise tie up that memory by withholding the last byte.
    pub(in crate::etcd) async fn read_unary<M: Message>(
        &mut self,
        worker: &BodyWorker,
    ) -> Result<M> {
        while self.body.is_some() {
            if let Err(failure) = self.receive().await.and_then(|()| self.check_unary_size()) {
                self.discard_input().await;
                return Err(failure);
            }
        }
        let (encoding, limits, mut buffer) =
            (self.encoding, self.limits, std::mem::take(&mut self.buffer));
        let count_separators = || buffer.iter().filter(|it| matches!(it, b',' | b'{')).count();
        let is_large = buffer.len() > SMALL_BYTES_MAX
            || (encoding == Encoding::Json && count_separators() > INLINE_ITEMS_MAX);
        let decode = move || {
            let decoded = take_message(encoding, limits, &mut JsonScanner::default(), &mut buffer)?;
            match (buffer.trim_ascii().is_empty(), decoded) {
                (true, decoded) => Ok(decoded.unwrap_or_default()),
                (false, Some(_)) => Err(malformed("another one follows it")),
                (false, None) => Err(malformed("it ends too early")),
            }
        };
        let (message, items): (M, usize) = worker.run(is_large, decode).await.ok_or(GONE)??;
        self.reservation.grow(items * ITEM_BYTES)?;
        Ok(message)
    }

    /// Waits for the next message, and returns it together with further messages that are already buffered, up to
    /// `count_max` in total. Returns an empty list when the client has finished sending.
    pub(in crate::etcd) async fn next_batch<M: Message>(
        &mut self,
        count_max: usize,
    ) -> Result<Vec<M>> {
        let mut messages = Vec::from_iter(self.next().await?);
        while messages.len() < count_max
            && let Some(message) = self.take_buffered()?
        {
            messages.push(message);
        }
        Ok(messages)
    }

    fn take_buffered<M: Message>(&mut self) -> Result<Option<M>> {
        let bytes_before = self.buffer.len();
        let message = take_message(
            self.encoding,
            self.limits,
            &mut self.scanner,
            &mut self.buffer,
        )?;
        // After a large message, copy the remaining bytes to a new buffer. Otherwise they would keep the large
        // allocation alive for as long as the stream is open.
        if bytes_before - self.buffer.len() > SMALL_BYTES_MAX {
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        Ok(message.map(|(message, _)| message))
    }
}

/// Removes and decodes the first message in the buffer, if it is complete. Also returns the number of its *items*, from
/// which the caller can estimate its decoded size. In JSON, each value is an item. In gRPC, only the comparisons and
/// operations of a transaction are items.
fn take_message<M: Message>(
    encoding: Encoding,
    limits: RequestLimits,
    scanner: &mut JsonScanner,
    buffer: &mut BytesMut,
) -> Result<Option<(M, usize)>> {
    if encoding == Encoding::Json {
        return scanner
            .take_object(buffer, limits)?
            .map(|(text, items)| Ok((parse_json(&text, limits)?, items)))
            .transpose();
    }
    let Some(frame) = take_grpc_message(buffer, limits)? else {
        return Ok(None);
    };
    let (mut message, mut items) = (M::default(), 0);
    match (&mut message as &mut dyn Any).downcast_mut::<TxnRequest>() {
        Some(txn) => transaction::merge(txn, frame, limits, 0, &mut items)?,
        None => message = oneof::decode(frame).map_err(malformed)?,
    }
    Ok(Some((message, items)))
}

fn check_size(bytes: usize, bytes_max: usize) -> Result<()> {
    if bytes > bytes_max {
        let message = format!("grpc: received message larger than max ({bytes} vs. {bytes_max})");
        return Err(Failure::new(Code::ResourceExhausted, message));
    }
    Ok(())
}

/// Returns the size of the first gRPC message in the buffer, not counting its prefix. Returns `None` if the prefix is
/// incomplete. Fails if the message is compressed or too large.
fn grpc_message_size(buffer: &[u8], limits: RequestLimits) -> Result<Option<usize>> {
    let Some(&[flag, a, b, c, d]) = buffer.first_chunk::<PREFIX_BYTES>() else {
        return Ok(None);
    };
    if flag != 0 {
        return Err(Failure::new(
            Code::Unimplemented,
            "compressed messages are not supported",
        ));
    }
    let bytes = u32::from_be_bytes([a, b, c, d]) as usize;
    check_size(bytes, limits.message_bytes()).map(|()| Some(bytes))
}

/// Removes the first gRPC message from the buffer, if it is complete, and returns it without its prefix.
fn take_grpc_message(buffer: &mut BytesMut, limits: RequestLimits) -> Result<Option<Bytes>> {
    let complete_size =
        grpc_message_size(buffer, limits)?.filter(|bytes| buffer.len() >= PREFIX_BYTES + bytes);
    Ok(complete_size.map(|bytes| {
        buffer.advance(PREFIX_BYTES);
        split_front(buffer, bytes)
    }))
}

/// Splits the first `bytes` bytes off the buffer. If the remainder is shorter than the part that was taken, copies the
/// remainder to a new buffer. A stream would otherwise keep the allocation of its largest message.
fn split_front(buffer: &mut BytesMut, bytes: usize) -> Bytes {
    let taken = buffer.split_to(bytes).freeze();
    if buffer.len() < bytes {
        *buffer = BytesMut::from(&buffer[..]);
    }
    taken
}

fn parse_json<M: Message>(text: &[u8], limits: RequestLimits) -> Result<M> {
    let value = margay_json::parse(text).map_err(malformed)?;
    let message = M::read(&value).map_err(malformed)?;
    check_size(message.encoded_len(), limits.message_bytes())?;
    Ok(message)
}

/// Finds the end of a JSON object incrementally. Each byte is examined only once, however slowly the object arrives.
#[derive(Default)]
struct JsonScanner {
    /// The number of bytes of the buffer that were examined.
    scanned: usize,
    /// The approximate number of values found so far.
    items: usize,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl JsonScanner {
    /// Removes the first object from the buffer, if it is complete. Returns the object and the approximate number of
    /// its values.
    fn take_object(
        &mut self,
        buffer: &mut BytesMut,
        limits: RequestLimits,
    ) -> Result<Option<(Bytes, usize)>> {
        while let Some(&byte) = buffer.get(self.scanned) {
            self.scanned += 1;
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' if self.is_in_string => self.is_escaped = true,
                b'"' if self.depth > 0 => self.is_in_string = !self.is_in_string,
                _ if self.is_in_string || byte.is_ascii_whitespace() => {}
                _ if self.items > limits.items() => return Err(TOO_MANY_OPERATIONS),
                b'{' => (self.depth, self.items) = (self.depth + 1, self.items + 1),
                _ if self.depth == 0 => return Err(malformed("expected an object of JSON")),
                b'}' if self.depth == 1 => {
                    let Self { scanned, items, .. } = std::mem::take(self);
                    return Ok(Some((split_front(buffer, scanned), items)));
                }
                b'}' => self.depth -= 1,
                b',' | b'[' => self.items += 1,
                _ => {}
            }
        }
        check_size(self.scanned, limits.json_bytes()).map(|()| None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: RequestLimits = RequestLimits::DEFAULT;

    #[test]
    fn json_objects_are_found_however_the_input_is_split() {
        let objects = [r#"{"a": {"b": "}\"{\\"}}"#, "\n{}"];
        let (mut scanner, mut buffer, mut found) =
            (JsonScanner::default(), BytesMut::new(), Vec::new());
        for byte in objects.concat().bytes() {
            buffer.extend_from_slice(&[byte]);
            found.extend(
                scanner
                    .take_object(&mut buffer, LIMITS)
                    .unwrap()
                    .map(|it| it.0),
            );
        }
        assert_eq!(found, objects);
        assert!(
            scanner
                .take_object(&mut BytesMut::from("[1]"), LIMITS)
                .is_err()
        );
        let many = format!(r#"{{"compare": [{}"#, "{},".repeat(LIMITS.items()));
        assert_eq!(
            JsonScanner::default().take_object(&mut many.as_str().into(), LIMITS),
            Err(TOO_MANY_OPERATIONS)
        );
    }

    #[test]
    fn a_grpc_message_is_refused_from_its_prefix_alone() {
        let frame = |bytes: &[u8]| {
            take_grpc_message(&mut BytesMut::from(bytes), LIMITS).map_err(|it| it.code)
        };
        assert_eq!(frame(&[0, 0, 0, 0, 2, 7]), Ok(None));
        assert_eq!(
            frame(&[0, 0, 0, 0, 1, 7, 0]),
            Ok(Some(Bytes::from_static(&[7])))
        );
        assert_eq!(frame(&[0, 0, 32, 0, 1]), Err(Code::ResourceExhausted));
        assert_eq!(frame(&[1, 0, 0, 0, 0]), Err(Code::Unimplemented));
    }
}
