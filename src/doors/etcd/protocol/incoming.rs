//! Reads the messages of a call.

use super::{Dialect, Message, PREFIX_BYTES};
use crate::etcd::failure::{Code, Failure, GONE, Result};
use crate::etcd::limits::{JSON_BYTES_MAX, MESSAGE_BYTES_MAX, SMALL_BYTES_MAX};
use crate::etcd::room::Share;
use bytes::{Buf, Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde_json::Value;
use std::fmt::Display;

/// The body of a request.
pub(in crate::etcd) struct Inlet {
    body: Option<Incoming>,
    dialect: Dialect,
    buffer: BytesMut,
    scan: Scan,
    /// The size of the last message as it came. Its keys and values keep all of that alive.
    message_bytes: usize,
    share: Share,
}

impl Inlet {
    pub(in crate::etcd) fn new(body: Incoming, dialect: Dialect, share: Share) -> Self {
        Self {
            body: Some(body),
            dialect,
            buffer: BytesMut::new(),
            scan: Scan::default(),
            message_bytes: 0,
            share,
        }
    }

    /// The next message, or `None` when the client sends no more. Dropping the future loses none.
    pub(in crate::etcd) async fn next<M: Message>(&mut self) -> Result<Option<M>> {
        self.share.resize(self.buffer.len())?;
        loop {
            if let Some(message) = self.buffered()? {
                return Ok(Some(message));
            }
            let Some(body) = &mut self.body else {
                return match self.buffer.trim_ascii().is_empty() {
                    true => Ok(None),
                    false => Err(malformed("it ends too early")),
                };
            };
            match body.frame().await {
                None => self.body = None,
                Some(Err(_)) => return Err(GONE),
                Some(Ok(frame)) => {
                    let data = frame.into_data().unwrap_or_default();
                    self.share.grow(data.len())?;
                    self.buffer.extend_from_slice(&data);
                }
            }
        }
    }

    /// The message of a call that has one. JSON may leave it out.
    pub(in crate::etcd) async fn only<M: Message>(&mut self) -> Result<M> {
        let message = self.next().await?.unwrap_or_default();
        // A body that is dropped before its end costs a reset of the stream, or the connection.
        match self.next::<M>().await? {
            None => self.share.resize(self.message_bytes).map(|()| message),
            Some(_) => Err(malformed("another one follows it")),
        }
    }

    /// Up to `count` messages: the next one, and those that have come with it.
    pub(in crate::etcd) async fn batch<M: Message>(&mut self, count: usize) -> Result<Vec<M>> {
        let mut messages = Vec::from_iter(self.next().await?);
        while messages.len() < count
            && let Some(message) = self.buffered()?
        {
            messages.push(message);
        }
        Ok(messages)
    }

    fn buffered<M: Message>(&mut self) -> Result<Option<M>> {
        let had_bytes = self.buffer.len();
        let message = match self.dialect {
            Dialect::Grpc => {
                take_frame(&mut self.buffer)?.map(|it| M::decode(it).map_err(malformed))
            }
            Dialect::Json => self
                .scan
                .take_object(&mut self.buffer)?
                .map(|it| parse(&it)),
        };
        if message.is_some() {
            self.message_bytes = had_bytes - self.buffer.len();
            // Otherwise the rest keeps the memory of the message for as long as the stream lives.
            if self.message_bytes > SMALL_BYTES_MAX {
                self.buffer = BytesMut::from(&self.buffer[..]);
            }
        }
        message.transpose()
    }
}

fn malformed(why: impl Display) -> Failure {
    Failure::new(
        Code::InvalidArgument,
        format!("cannot read the request: {why}"),
    )
}

fn check_size(bytes: usize, bytes_max: usize) -> Result<()> {
    if bytes > bytes_max {
        let message = format!("grpc: received message larger than max ({bytes} vs. {bytes_max})");
        return Err(Failure::new(Code::ResourceExhausted, message));
    }
    Ok(())
}

fn take_frame(buffer: &mut BytesMut) -> Result<Option<Bytes>> {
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
    check_size(bytes, MESSAGE_BYTES_MAX)?;
    Ok((buffer.len() >= PREFIX_BYTES + bytes).then(|| {
        buffer.advance(PREFIX_BYTES);
        take(buffer, bytes)
    }))
}

/// The rest is copied, so that a stream does not keep the memory of its largest message.
fn take(buffer: &mut BytesMut, bytes: usize) -> Bytes {
    let taken = buffer.split_to(bytes).freeze();
    if buffer.len() < bytes {
        *buffer = BytesMut::from(&buffer[..]);
    }
    taken
}

fn parse<M: Message>(text: &[u8]) -> Result<M> {
    let value: Value = serde_json::from_slice(text).map_err(malformed)?;
    let message = M::read(&value).map_err(malformed)?;
    check_size(message.encoded_len(), MESSAGE_BYTES_MAX)?;
    Ok(message)
}

/// Looks for the end of an object of JSON, and looks at no byte twice however slowly it comes.
#[derive(Default)]
struct Scan {
    seen: usize,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Scan {
    fn take_object(&mut self, buffer: &mut BytesMut) -> Result<Option<Bytes>> {
        while let Some(&byte) = buffer.get(self.seen) {
            self.seen += 1;
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' if self.is_in_string => self.is_escaped = true,
                b'"' if self.depth > 0 => self.is_in_string = !self.is_in_string,
                _ if self.is_in_string || byte.is_ascii_whitespace() => {}
                b'{' => self.depth += 1,
                _ if self.depth == 0 => return Err(malformed("expected an object of JSON")),
                b'}' if self.depth == 1 => {
                    return Ok(Some(take(buffer, std::mem::take(self).seen)));
                }
                b'}' => self.depth -= 1,
                _ => {}
            }
        }
        check_size(self.seen, JSON_BYTES_MAX).map(|()| None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_found_wherever_the_bytes_are_cut() {
        let objects = [r#"{"a": {"b": "}\"{\\"}}"#, "\n{}"];
        let (mut scan, mut buffer, mut found) = (Scan::default(), BytesMut::new(), Vec::new());
        for byte in objects.concat().bytes() {
            buffer.extend_from_slice(&[byte]);
            found.extend(scan.take_object(&mut buffer).unwrap());
        }
        assert_eq!(found, objects);
        assert!(scan.take_object(&mut BytesMut::from("[1]")).is_err());
    }

    #[test]
    fn a_frame_is_refused_by_its_prefix() {
        let frame = |bytes: &[u8]| take_frame(&mut BytesMut::from(bytes)).map_err(|it| it.code);
        assert_eq!(frame(&[0, 0, 0, 0, 2, 7]), Ok(None));
        assert_eq!(
            frame(&[0, 0, 0, 0, 1, 7, 0]),
            Ok(Some(Bytes::from_static(&[7])))
        );
        assert_eq!(frame(&[0, 0, 32, 0, 1]), Err(Code::ResourceExhausted));
        assert_eq!(frame(&[1, 0, 0, 0, 0]), Err(Code::Unimplemented));
    }
}
