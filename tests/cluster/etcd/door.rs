//! A process of `margay etcd`, and a client of its JSON.

use crate::harness::{Cluster, Http, PATIENCE, Verb, margay};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

/// Nodes that are formed, and have no keyspace.
pub(super) fn cluster(nodes: usize) -> Cluster {
    let cluster = Cluster::blank(nodes);
    let endpoints = cluster.endpoints().join(",");
    cluster.succeeds(&["bootstrap", "--name", "prod", "--nodes", &endpoints]);
    cluster
}

/// A key or a value, as JSON has it.
pub(super) fn base64(bytes: impl AsRef<[u8]>) -> Value {
    STANDARD.encode(bytes).into()
}

/// A number of 64 bits, which JSON has as a string.
#[track_caller]
pub(super) fn number(value: &Value) -> u64 {
    let text = value.as_str().expect("it is a string");
    text.parse().expect("it is a number")
}

/// The revision in the header of an answer.
#[track_caller]
pub(super) fn revision(answer: &Value) -> u64 {
    number(&answer["header"]["revision"])
}

/// It is killed when this is dropped.
pub(crate) struct Door {
    pub(super) process: Verb,
    pub(crate) http: Http,
}

impl Door {
    /// Starts one, and waits until it is healthy. Its requests outlast an election.
    pub(crate) fn start(cluster: &Cluster) -> Self {
        Self::start_at(cluster, &cluster.endpoints())
    }

    /// The same, told of only these nodes.
    pub(super) fn start_at(cluster: &Cluster, endpoints: &[String]) -> Self {
        Self::start_with(cluster, endpoints, &["--timeout", "30s"])
    }

    /// The same, with these options.
    pub(super) fn start_with(cluster: &Cluster, endpoints: &[String], options: &[&str]) -> Self {
        let door = Self::spawn(cluster, endpoints, options);
        door.http.says("/health", 200, r#""health":"true""#);
        door
    }

    /// Does not wait. The door creates its store, unless `options` has `--no-create`.
    pub(super) fn spawn(cluster: &Cluster, endpoints: &[String], options: &[&str]) -> Self {
        let (http, parent) = (Http::draw(), std::process::id().to_string());
        let mut command = margay(&["--parent", &parent, "etcd", "--listen", &http.address]);
        command
            .args(["--progress-interval", "100ms", "--threads", "3"])
            .args(options);
        command.args(["-e", &endpoints.join(",")]);
        command.args((!options.contains(&"--no-create")).then_some("--create"));
        let process = Verb::of(cluster, command);
        Self { process, http }
    }

    /// Demands that it ends well on SIGTERM.
    pub(super) fn stop(mut self) {
        self.process.signal(Signal::TERM);
        self.process.demand_exit(0);
    }

    /// Posts to a path below `/v3/`. Each of the further `headers` has its line end.
    pub(super) fn send(&self, path: &str, headers: &str, body: &str) -> TcpStream {
        let mut socket = TcpStream::connect(&self.http.address).expect("it listens");
        socket.set_read_timeout(Some(PATIENCE)).expect("it is open");
        // With this version, a stream comes without chunks.
        let head = format!("POST /v3/{path} HTTP/1.0\r\nContent-Length: {}", body.len());
        let request = format!("{head}\r\n{headers}\r\n{body}");
        socket.write_all(request.as_bytes()).expect("it reads");
        socket
    }

    /// The same, and waits for the head of the response.
    pub(super) fn post(&self, path: &str, headers: &str, body: &str) -> Response {
        let mut response = Response {
            status: 0,
            reader: BufReader::new(self.send(path, headers, body)),
        };
        let first = response.line().expect("it answers");
        response.status = first[9..12].parse().expect("it has a status");
        while response.line().expect("the head ends") != "\r\n" {}
        response
    }

    /// The answer to a call that must succeed.
    #[track_caller]
    pub(super) fn call(&self, path: &str, request: &Value) -> Value {
        self.call_as("", path, request)
    }

    /// The same with the header of a login.
    #[track_caller]
    pub(super) fn call_as(&self, login: &str, path: &str, request: &Value) -> Value {
        let mut response = self.post(path, login, &request.to_string());
        let answer = response.message();
        assert_eq!(response.status, 200, "{path}: {answer}");
        answer
    }

    /// Logs in, and returns the header with the token.
    #[track_caller]
    pub(super) fn log_in(&self, name: &str, password: &str) -> String {
        let answer = self.call(
            "auth/authenticate",
            &json!({"name": name, "password": password}),
        );
        format!(
            "Authorization: {}\r\n",
            answer["token"].as_str().expect("it has a token")
        )
    }

    /// Returns the revision.
    #[track_caller]
    pub(crate) fn put(&self, key: &str, value: &str) -> u64 {
        let request = json!({"key": base64(key), "value": base64(value)});
        revision(&self.call("kv/put", &request))
    }

    #[track_caller]
    pub(super) fn get(&self, key: &str) -> Value {
        self.call("kv/range", &json!({"key": base64(key)}))
    }

    /// Opens a stream with one watcher, and waits until that is created.
    #[track_caller]
    pub(super) fn watch(&self, request: &Value) -> Response {
        let body = json!({"create_request": request}).to_string();
        let mut stream = self.post("watch", "", &body);
        assert_eq!(stream.result()["created"], true);
        stream
    }
}

impl Drop for Door {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.process.printed());
        }
    }
}

/// A response whose body is yet to be read.
pub(super) struct Response {
    pub(super) status: u16,
    reader: BufReader<TcpStream>,
}

impl Response {
    /// `None` at the end.
    pub(super) fn line(&mut self) -> Option<String> {
        let mut line = String::new();
        let bytes = self.reader.read_line(&mut line).expect("it goes on");
        (bytes > 0).then_some(line)
    }

    #[track_caller]
    pub(super) fn message(&mut self) -> Value {
        serde_json::from_str(&self.line().expect("a message comes")).expect("it is JSON")
    }

    /// The next message of a stream, which must be no error.
    #[track_caller]
    pub(super) fn result(&mut self) -> Value {
        let mut message = self.message();
        assert!(message["result"].is_object(), "{message}");
        message["result"].take()
    }

    /// The next events of a watch, up to this revision.
    #[track_caller]
    pub(super) fn events_through(&mut self, last: u64) -> Vec<Value> {
        let mut all = Vec::<Value>::new();
        while all.last().is_none_or(|it| changed_at(it) < last) {
            let result = self.result();
            let events = result["events"].as_array();
            all.extend_from_slice(events.unwrap_or_else(|| panic!("no events: {result}")));
        }
        all
    }

    /// Demands this status of HTTP, this code of gRPC, and a message with this beginning.
    #[track_caller]
    pub(super) fn demand_refusal(mut self, status: u16, code: u8, words: &str) {
        let error = self.message();
        let found = (self.status, &error["code"]);
        assert_eq!(found, (status, &json!(code)), "{error}");
        let message = error["message"].as_str().expect("it says why");
        assert!(message.starts_with(words), "{error}");
        assert_eq!(error["error"], message);
    }
}

/// The revision of an event.
#[track_caller]
pub(super) fn changed_at(event: &Value) -> u64 {
    number(&event["kv"]["mod_revision"])
}
