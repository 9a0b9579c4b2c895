//! The server of the tutorial as nodes, commands and a gateway, and small clients for that.

use margay::testing::{Cluster, Port};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::NamedTempFile;
use tokio_tungstenite::tungstenite::{self, Message, WebSocket};

pub(crate) const SERVER: &str = env!("CARGO_BIN_EXE_jobd");

/// For anything that takes a moment on an idle host.
pub(crate) const PATIENCE: Duration = Duration::from_secs(90);

#[track_caller]
pub(crate) fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let end = Instant::now() + PATIENCE;
    while !is_so() {
        assert!(Instant::now() < end, "waited in vain for {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// A cluster with a keyspace for each of these machines, named like it.
pub(crate) fn cluster(nodes: u16, machines: &[&str]) -> Cluster {
    crate::turns::take_turn();
    let cluster = Cluster::of(SERVER, nodes);
    for machine in machines {
        cluster.create_keyspace(machine, machine, 1);
    }
    cluster
}

pub(crate) fn command(cluster: &Cluster, arguments: &[&str]) -> Command {
    let mut command = Command::new(SERVER);
    command.args(arguments);
    command.env("MARGAY_ENDPOINTS", cluster.endpoints());
    if !arguments.contains(&"--timeout") {
        command.args(["--timeout", "60s"]);
    }
    command
}

/// Demands that a command fails with this code, and says all of these things.
#[track_caller]
pub(crate) fn fails(mut command: Command, code: i32, parts: &[&str]) {
    let output = command.output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{command:?}\n{said}");
    for part in parts {
        assert!(said.contains(part), "{command:?} lacks {part:?}:\n{said}");
    }
}

/// A process that ends with its test.
pub(crate) struct Program {
    child: Child,
    out: NamedTempFile,
    errors: NamedTempFile,
}

impl Program {
    pub(crate) fn start(command: &mut Command) -> Self {
        let (out, errors) = (NamedTempFile::new().unwrap(), NamedTempFile::new().unwrap());
        command.stdin(Stdio::null());
        command.stdout(out.reopen().unwrap());
        command.stderr(errors.reopen().unwrap());
        let child = command.spawn().unwrap();
        Self { child, out, errors }
    }

    pub(crate) fn printed(&self) -> String {
        std::fs::read_to_string(self.out.path()).unwrap()
    }

    /// Both of its outputs.
    pub(crate) fn said(&self) -> String {
        self.printed() + &std::fs::read_to_string(self.errors.path()).unwrap()
    }

    #[track_caller]
    pub(crate) fn demand_running(&mut self) {
        assert_eq!(self.child.try_wait().unwrap(), None);
    }

    #[track_caller]
    pub(crate) fn wait_for(&mut self, text: &str) {
        until(text, || {
            self.demand_running();
            self.said().contains(text)
        });
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// Waits for its end, and gives what it has printed.
    #[track_caller]
    pub(crate) fn succeeds(mut self) -> String {
        until("the end", || self.child.try_wait().unwrap().is_some());
        assert_eq!(self.child.wait().unwrap().code(), Some(0));
        self.printed()
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- a program said:\n{}", self.said());
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub(crate) struct Gateway {
    pub(crate) program: Program,
    pub(crate) address: String,
    _port: Vec<Port>,
}

/// An answer of HTTP.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) json: Value,
}

impl Gateway {
    pub(crate) fn start(cluster: &Cluster, arguments: &[&str]) -> Self {
        let port = Port::draw(1).unwrap();
        let address = format!("127.0.0.1:{}", port[0].number());
        let arguments = [&["gateway", "--listen", &address], arguments].concat();
        let mut program = Program::start(&mut command(cluster, &arguments));
        program.wait_for("serving machines");
        Self {
            program,
            address,
            _port: port,
        }
    }

    pub(crate) fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.set_nodelay(true).unwrap();
        stream
    }

    /// Sends a request. `start` has the method and the path, and each of the `headers` ends its line.
    pub(crate) fn send(&self, start: &str, headers: &str, body: &str) -> TcpStream {
        let (mut stream, length) = (self.connect(), body.len());
        let head = format!("Host: localhost\r\nConnection: close\r\nContent-Length: {length}\r\n");
        let request = format!("{start} HTTP/1.1\r\n{head}{headers}\r\n{body}");
        stream.write_all(request.as_bytes()).unwrap();
        stream
    }

    pub(crate) fn post(&self, path: &str, body: &str) -> Answer {
        Answer::of(self.send(&format!("POST /v1/{path}"), "", body))
    }

    /// The output of a request that must succeed.
    #[track_caller]
    pub(crate) fn output(&self, path: &str, input: &Value) -> Value {
        let answer = self.post(path, &input.to_string());
        assert_eq!(answer.status, 200, "{answer:?}");
        answer.json["output"].clone()
    }

    pub(crate) fn open(&self, keyspace: &str) -> Socket {
        self.open_at(&format!("{keyspace}/session"))
    }

    /// The same for a path below `/v1/`, which may have parameters.
    pub(crate) fn open_at(&self, path: &str) -> Socket {
        let url = format!("ws://{}/v1/{path}", self.address);
        let mut socket = Socket(tungstenite::client(url, self.connect()).unwrap().0);
        assert_eq!(socket.next()["type"], "opened");
        socket
    }
}

impl Answer {
    pub(crate) fn of(mut stream: TcpStream) -> Self {
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        Self {
            status: head[9..12].parse().unwrap(),
            head: head.to_lowercase(),
            json: serde_json::from_str(body).unwrap_or_default(),
        }
    }

    #[track_caller]
    pub(crate) fn is_refusal(&self, status: u16, part: &str) {
        let message = self.json["error"]["message"].as_str().unwrap_or_default();
        assert_eq!(self.status, status, "{self:?}");
        assert_eq!(self.json["status"], "refused");
        assert!(message.contains(part), "{self:?} lacks {part:?}");
    }
}

pub(crate) struct Socket(pub(crate) WebSocket<TcpStream>);

impl Socket {
    pub(crate) fn send(&mut self, message: &Value) {
        self.0.send(Message::text(message.to_string())).unwrap();
    }

    /// The next message but for news of the session's state, which a busy host can cause at any time.
    #[track_caller]
    pub(crate) fn next(&mut self) -> Value {
        let end = Instant::now() + PATIENCE;
        loop {
            assert!(Instant::now() < end, "only pings come");
            if let Message::Text(text) = self.0.read().unwrap() {
                let message: Value = serde_json::from_str(&text).unwrap();
                if message["type"] != "suspended" && message["type"] != "resumed" {
                    return message;
                }
            }
        }
    }

    /// The output of a command, which must be the next message.
    #[track_caller]
    pub(crate) fn call(&mut self, command: &str, input: &Value) -> Value {
        self.send(&json!({"command": command, "input": input}));
        let answer = self.next();
        assert_eq!(answer["status"], "applied", "{answer}");
        answer["output"].clone()
    }
}
