//! One connection to a server of etcd's API: a TCP socket, optionally TLS, and gRPC on top.

use super::http2::{CallEvent, Connection};
use super::jobs::Call;
use super::messages::{self, AuthRequest, AuthResponse};
use super::route::Route;
use crate::failure::{Exit, Failure};
use crate::load::worker::DRAIN_TIMEOUT;
use prost::Message;
use rustix::event::{PollFd, PollFlags};
use rustls::ClientConnection;
use std::fmt::Display;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum number of bytes read from the HTTP page `/metrics`. etcd's page is many times smaller.
const METRICS_BYTES_MAX: u64 = 16 << 20;

pub(super) struct Link {
    address: String,
    socket: TcpStream,
    tls: Option<ClientConnection>,
    /// The gRPC state. Each call of the load is tagged with its `Call`. Other calls, such as the login or a status
    /// request, are tagged with `None`.
    pub(super) connection: Connection<Option<Call>>,
}

impl Link {
    /// Connects to the cluster, and logs in if `route` names a user. `number` is the number of this connection, and
    /// selects one of the route's addresses, round-robin.
    ///
    /// If the server has authentication disabled, the connection continues without a token, as etcd's clients do.
    pub(super) fn connect(route: &Route, number: usize) -> Result<Self, Failure> {
        let address = &route.addresses[number % route.addresses.len()];
        let mut link =
            Self::open(route, address, "h2").map_err(|it| endpoint_failure(address, it))?;
        if let Some((name, password)) = route.user.clone() {
            match link.call_blocking(messages::LOGIN, &AuthRequest { name, password })? {
                Ok(AuthResponse { token }) => link.connection.set_token(token),
                Err(reason) if reason.contains("authentication is not enabled") => {}
                Err(reason) => return Err(link.failure(format!("the login failed: {reason}"))),
            }
        }
        Ok(link)
    }

    /// Fetches the page `/metrics` from the first endpoint, and returns the value of the metric `name`. Returns `None`
    /// if the page or the metric is not available.
    pub(super) fn metric(route: &Route, name: &str) -> Option<f64> {
        fn fetch_metric(mut stream: impl Read + Write, name: &str) -> Option<f64> {
            stream
                .write_all(b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n")
                .ok()?;
            let lines = BufReader::new(stream.take(METRICS_BYTES_MAX)).lines();
            lines
                .map_while(Result::ok)
                .find_map(|it| it.strip_prefix(name)?.trim().parse().ok())
        }
        let link = Self::open(route, &route.addresses[0], "http/1.1").ok()?;
        match link.tls {
            Some(tls) => fetch_metric(rustls::StreamOwned::new(tls, link.socket), name),
            None => fetch_metric(link.socket, name),
        }
    }

    /// Connects to `address`, and performs the TLS handshake if the route uses TLS. `protocol` is the name offered in
    /// ALPN.
    fn open(route: &Route, address: &str, protocol: &str) -> io::Result<Self> {
        let mut socket = Err(ErrorKind::AddrNotAvailable.into());
        for resolved in address.to_socket_addrs()? {
            socket = socket
                .or_else(|_: io::Error| TcpStream::connect_timeout(&resolved, CONNECT_TIMEOUT));
        }
        let mut link = Self {
            address: address.to_owned(),
            socket: socket?,
            tls: None,
            connection: Connection::new(),
        };
        link.socket.set_nodelay(true)?;
        link.socket.set_read_timeout(Some(DRAIN_TIMEOUT))?;
        if let Some(config) = route.tls.clone() {
            let host = address
                .rsplit_once(':')
                .unwrap_or_default()
                .0
                .trim_matches(['[', ']']);
            let name = host.to_owned().try_into().map_err(io::Error::other)?;
            let tls = link.tls.insert(
                ClientConnection::new_with_alpn(config, name, vec![protocol.into()])
                    .map_err(io::Error::other)?,
            );
            tls.set_buffer_limit(None);
            tls.complete_io(&mut link.socket)
                .map_err(|it| io::Error::other(format!("the handshake of TLS failed: {it}")))?;
            link.connection.use_https();
        }
        Ok(link)
    }

    /// Makes one call and blocks until it is answered. Must not be used after [`Self::into_nonblocking`].
    ///
    /// The outer error is a failure of the connection. The inner error is the reason why the call failed, usually a
    /// refusal by the server.
    pub(super) fn call_blocking<Answer: Message + Default>(
        &mut self,
        path: &'static str,
        request: &impl Message,
    ) -> Result<Result<Answer, String>, Failure> {
        self.connection.call(path, request, None, false);
        loop {
            self.flush()?;
            let mut answer = None;
            if !self.receive(&mut [0; 1_024], |_, it| answer = Some(it.decoded()))? {
                return Err(self.timeout_failure());
            }
            if let Some(answer) = answer {
                return Ok(answer);
            }
        }
    }

    /// Switches the socket to non-blocking mode.
    pub(super) fn into_nonblocking(self) -> Result<Self, Failure> {
        self.socket
            .set_nonblocking(true)
            .map_err(|it| self.failure(it))?;
        Ok(self)
    }

    pub(super) fn poll_fd(&self) -> PollFd<'_> {
        let mut wanted = PollFlags::IN;
        wanted.set(PollFlags::OUT, self.has_unsent());
        PollFd::new(&self.socket, wanted)
    }

    fn has_unsent(&self) -> bool {
        !self.connection.out.is_empty() || self.tls.as_ref().is_some_and(|it| it.wants_write())
    }

    pub(super) fn flush(&mut self) -> Result<(), Failure> {
        match self.has_unsent().then(|| self.write()) {
            Some(Err(error)) if error.kind() != ErrorKind::WouldBlock => Err(self.failure(error)),
            Some(_) | None => Ok(()),
        }
    }

    fn write(&mut self) -> io::Result<()> {
        let out = &mut self.connection.out;
        let Some(tls) = &mut self.tls else {
            return self.socket.write(out).map(|sent| drop(out.drain(..sent)));
        };
        tls.writer().write_all(out)?;
        out.clear();
        tls.write_tls(&mut self.socket).map(drop)
    }

    /// Reads from the socket once, and passes the events of calls to `deliver`. Returns `false` if no bytes were
    /// available, or if a blocking read timed out.
    pub(super) fn receive(
        &mut self,
        buffer: &mut [u8],
        deliver: impl FnMut(Option<Call>, CallEvent<'_>),
    ) -> Result<bool, Failure> {
        let processed = match self.socket.read(buffer) {
            Ok(0) => Err("it has closed the connection".to_owned()),
            Ok(count) => self.process_bytes(&buffer[..count], deliver),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
            Err(error) => Err(error.to_string()),
        };
        processed.map(|()| true).map_err(|it| self.failure(it))
    }

    fn process_bytes(
        &mut self,
        mut bytes: &[u8],
        mut deliver: impl FnMut(Option<Call>, CallEvent<'_>),
    ) -> Result<(), String> {
        let Some(tls) = &mut self.tls else {
            return self.connection.receive(bytes, deliver);
        };
        while !bytes.is_empty() && tls.read_tls(&mut bytes).map_err(|it| it.to_string())? > 0 {
            tls.process_new_packets().map_err(|it| it.to_string())?;
            let mut reader = tls.reader();
            while let Ok(plain @ [_, ..]) = reader.fill_buf() {
                let count = plain.len();
                self.connection.receive(plain, &mut deliver)?;
                reader.consume(count);
            }
        }
        Ok(())
    }

    pub(super) fn address(&self) -> &str {
        &self.address
    }

    pub(super) fn timeout_failure(&self) -> Failure {
        endpoint_failure(
            &self.address,
            format!("no answer for {} s", DRAIN_TIMEOUT.as_secs()),
        )
    }

    /// Builds the failure of this connection. If the server has not yet spoken HTTP/2, the failure suggests a TLS
    /// option as the remedy.
    fn failure(&self, reason: impl Display) -> Failure {
        let failure = endpoint_failure(&self.address, reason);
        match (self.connection.has_server_preface(), &self.tls) {
            (true, _) => failure,
            (false, None) => failure.remedy("if it wants TLS, give --tls-ca"),
            (false, Some(_)) => failure.remedy("give a --tls-cert and --tls-key that it trusts"),
        }
    }
}

fn endpoint_failure(address: &str, reason: impl Display) -> Failure {
    Failure::new(Exit::NotReached, "cannot use an endpoint")
        .with("endpoint", address)
        .with("reason", reason)
}
