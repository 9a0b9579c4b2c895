//! A client of gRPC. Tests name fields by their tags in etcd's `rpc.proto`, so a wrong tag of the door is noticed.

use super::door::Door;
use crate::harness::PATIENCE;
use h2::client::{Builder, ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use hyper::body::Bytes;
use hyper::{HeaderMap, Request};
use std::future::poll_fn;
use tokio::net::TcpStream;
use tokio::runtime::Runtime;

/// The flag of compression, and the length.
const PREFIX_BYTES: usize = 5;

/// A message of protobuf.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Message(pub(super) Vec<u8>);

impl Message {
    /// A message with these bytes in its first field.
    pub(super) fn of(bytes: impl AsRef<[u8]>) -> Self {
        Self::default().with(1, bytes)
    }

    pub(super) fn with(self, tag: u64, bytes: impl AsRef<[u8]>) -> Self {
        let bytes = bytes.as_ref();
        let mut message = self.push(tag << 3 | 2).push(bytes.len() as u64);
        message.0.extend(bytes);
        message
    }

    pub(super) fn with_number(self, tag: u64, number: u64) -> Self {
        self.push(tag << 3).push(number)
    }

    /// The contents of a repeated field.
    pub(super) fn all(&self, tag: u64) -> Vec<Self> {
        self.fields(tag).into_iter().map(|it| it.1).collect()
    }

    pub(super) fn field(&self, tag: u64) -> Self {
        self.all(tag).pop().unwrap_or_default()
    }

    pub(super) fn number(&self, tag: u64) -> u64 {
        self.fields(tag).pop().map_or(0, |it| it.0)
    }

    /// The revision in its header.
    pub(super) fn revision(&self) -> u64 {
        self.field(1).number(3)
    }

    fn framed(&self) -> Vec<u8> {
        let length = u32::try_from(self.0.len()).expect("it is small");
        [&[0][..], &length.to_be_bytes(), &self.0].concat()
    }

    fn push(mut self, mut number: u64) -> Self {
        while number >= 128 {
            self.0.push(number.to_le_bytes()[0] | 128);
            number >>= 7;
        }
        self.0.push(number.to_le_bytes()[0]);
        self
    }

    /// Each is a number, or a length and so many bytes. The API has no other encodings.
    fn fields(&self, tag: u64) -> Vec<(u64, Self)> {
        let (mut rest, mut found) = (&self.0[..], Vec::new());
        while !rest.is_empty() {
            let (key, number) = (take_number(&mut rest), take_number(&mut rest));
            let length = if key & 7 == 2 { number } else { 0 };
            let bytes = rest.split_off(..usize::try_from(length).expect("it is small"));
            let bytes = bytes.expect("the field is whole");
            if key >> 3 == tag {
                found.push((number, Self(bytes.to_vec())));
            }
        }
        found
    }
}

impl AsRef<[u8]> for Message {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

fn take_number(rest: &mut &[u8]) -> u64 {
    let byte = u64::from(*rest.split_off_first().expect("the number is whole"));
    match byte {
        ..128 => byte,
        _ => (byte - 128) | (take_number(rest) << 7),
    }
}

/// The code and the message of a call that has ended.
pub(super) type Status = (u8, String);

/// One connection. It moves only while a test waits for it.
pub(super) struct Grpc {
    requests: SendRequest<Bytes>,
    runtime: Runtime,
}

impl Grpc {
    pub(super) fn connect(door: &Door) -> Self {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().build().expect("it has descriptors");
        let requests = wait(&runtime, async {
            let socket = TcpStream::connect(&door.http.address).await;
            let socket = socket.expect("it listens");
            socket.set_nodelay(true).expect("it is open");
            // A stream that nobody reads fills its own window of 64 KiB, and not that of the connection.
            let mut builder = Builder::new();
            builder.data_frame_budget(usize::MAX);
            let greeting = builder.initial_connection_window_size(1 << 20);
            let (requests, connection) = greeting.handshake(socket).await.expect("it is HTTP/2");
            tokio::spawn(connection);
            requests
        });
        Self { requests, runtime }
    }

    /// Begins a call, such as `Watch/Watch`. That of another package is given by its path.
    pub(super) fn open(&self, method: &str) -> Stream<'_> {
        self.open_with(method, &[])
    }

    pub(super) fn open_with(&self, method: &str, headers: &[(&str, &str)]) -> Stream<'_> {
        let package = if method.starts_with('/') {
            ""
        } else {
            "/etcdserverpb."
        };
        let request = Request::post(format!("http://localhost{package}{method}"));
        let request = headers
            .iter()
            .fold(request, |request, (name, value)| {
                request.header(*name, *value)
            })
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(());
        let ready = wait(&self.runtime, self.requests.clone().ready());
        let sent = ready.and_then(|mut it| it.send_request(request.expect("it is valid"), false));
        let (response, outgoing) = sent.expect("the connection is open");
        Stream {
            runtime: &self.runtime,
            outgoing,
            response,
            incoming: None,
            buffer: Vec::new(),
        }
    }

    /// A call with one request and one answer.
    pub(super) fn call(&self, method: &str, request: &Message) -> Result<Message, Status> {
        let mut stream = self.open(method);
        stream.send_only(request);
        let answer = stream.receive()?;
        assert_eq!(stream.receive(), Err((0, String::new())));
        Ok(answer)
    }

    /// Returns the revision.
    pub(super) fn put(&self, key: &str, value: impl AsRef<[u8]>) -> u64 {
        let answer = self.call("KV/Put", &Message::of(key).with(2, value));
        answer.expect("it is taken").revision()
    }

    /// Opens a stream with one watcher, and waits until that is created.
    pub(super) fn watch(&self, request: &Message) -> Stream<'_> {
        let mut stream = self.open("Watch/Watch");
        stream.send(&Message::of(request));
        let first = stream.receive().expect("it answers");
        assert_eq!((first.number(3), first.number(4)), (1, 0), "{first:?}");
        stream
    }
}

/// A call under way.
pub(super) struct Stream<'a> {
    runtime: &'a Runtime,
    outgoing: SendStream<Bytes>,
    response: ResponseFuture,
    incoming: Option<(HeaderMap, RecvStream)>,
    buffer: Vec<u8>,
}

impl Stream<'_> {
    pub(super) fn send(&mut self, message: &Message) {
        let sent = self.outgoing.send_data(message.framed().into(), false);
        sent.expect("the stream is open");
    }

    /// Repeats a message until the door has given windows for so many bytes of it.
    pub(super) fn flood(&mut self, message: &Message, bytes: usize) {
        let frame = message.framed();
        let mut rest = Bytes::from(frame.repeat(bytes / frame.len()));
        wait(self.runtime, async {
            while !rest.is_empty() {
                self.outgoing.reserve_capacity(rest.len());
                let window = poll_fn(|context| self.outgoing.poll_capacity(context)).await;
                let window = window
                    .expect("the stream is open")
                    .expect("it is not reset");
                let piece = rest.split_to(window.min(rest.len()));
                self.outgoing.send_data(piece, false).expect("it fits");
            }
        });
    }

    /// Passes over all messages, and returns how the call has ended.
    pub(super) fn status(&mut self) -> Status {
        loop {
            if let Err(status) = self.receive() {
                return status;
            }
        }
    }

    pub(super) fn send_only(&mut self, message: &Message) {
        self.send(message);
        self.outgoing
            .send_data(Bytes::new(), true)
            .expect("the stream is open");
    }

    pub(super) fn receive(&mut self) -> Result<Message, Status> {
        let (head, body) = self.incoming.get_or_insert_with(|| {
            let response = wait(self.runtime, &mut self.response);
            let (head, body) = response.expect("it answers").into_parts();
            assert_eq!(head.status, 200);
            assert_eq!(head.headers["content-type"], "application/grpc");
            (head.headers, body)
        });
        loop {
            if let Some(&[0, a, b, c, d]) = self.buffer.first_chunk() {
                let end = PREFIX_BYTES + u32::from_be_bytes([a, b, c, d]) as usize;
                if let Some(message) = self.buffer.get(PREFIX_BYTES..end).map(<[u8]>::to_vec) {
                    self.buffer.drain(..end);
                    return Ok(Message(message));
                }
            }
            let Some(data) = wait(self.runtime, body.data()) else {
                let trailers = wait(self.runtime, body.trailers()).expect("it ends in order");
                return Err(status(trailers.as_ref().unwrap_or(head)));
            };
            let data = data.expect("the stream is not reset");
            let released = body.flow_control().release_capacity(data.len());
            released.expect("it was received");
            self.buffer.extend_from_slice(&data);
        }
    }

    /// The next events of a watch, at least so many.
    pub(super) fn events(&mut self, count: usize) -> Vec<Message> {
        let mut events = Vec::new();
        while events.len() < count {
            let response = self.receive().expect("the watch goes on");
            assert!(!response.all(11).is_empty(), "no events: {response:?}");
            events.extend(response.all(11));
        }
        events
    }
}

fn status(headers: &HeaderMap) -> Status {
    let text = |name| headers.get(name).and_then(|it| it.to_str().ok());
    let code = text("grpc-status").and_then(|it| it.parse().ok());
    let message = text("grpc-message").unwrap_or_default().to_owned();
    (code.expect("it ends with a status"), message)
}

fn wait<T>(runtime: &Runtime, future: impl Future<Output = T>) -> T {
    let answer = runtime.block_on(async { tokio::time::timeout(PATIENCE, future).await });
    answer.expect("the door answers")
}
