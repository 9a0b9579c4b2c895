//! An etcd door or a gateway of either version, and a client of its JSON.

use super::cluster::Cluster;
use super::version::Version;
use super::waiting::{PATIENCE, eventually};
use margay::testing::{Port, Process};
use std::io::{self, Write};
use std::net::TcpStream;

/// It is killed when this is dropped.
pub(crate) struct Proxy {
    address: String,
    _process: Process,
    _claim: Vec<Port>,
}

impl Proxy {
    /// Starts the verb that `words` begin with, and waits until it is healthy.
    pub(crate) fn start(version: Version, cluster: &Cluster, words: &[&str]) -> Self {
        let claim = Port::draw(1).expect("a port is free");
        let address = format!("127.0.0.1:{}", claim[0].number());
        let mut command = version.margay(&["--parent", &std::process::id().to_string()]);
        command.args(words).args(["--listen", &address]);
        command.args(["-e", &cluster.endpoints().join(","), "--timeout", "30s"]);
        let log = cluster.directory().join(words[0]).with_extension("log");
        let proxy = Self {
            address,
            _process: Process::start(command, log),
            _claim: claim,
        };
        eventually("a healthy proxy", || {
            proxy.ask("GET /health HTTP/1.0\r\n\r\n", 200)
        });
        proxy
    }

    /// The response to a POST, which must have this status. Each of the `headers` has its line end.
    #[track_caller]
    pub(crate) fn post(&self, path: &str, headers: &str, body: &str, status: u16) -> String {
        let head = format!("POST {path} HTTP/1.0\r\nContent-Length: {}", body.len());
        let request = format!("{head}\r\nHost: {}\r\n{headers}\r\n{body}", self.address);
        self.ask(&request, status).expect(path)
    }

    fn ask(&self, request: &str, status: u16) -> io::Result<String> {
        let mut socket = TcpStream::connect(&self.address)?;
        socket.set_read_timeout(Some(PATIENCE))?;
        socket.write_all(request.as_bytes())?;
        let response = io::read_to_string(socket)?;
        if response.split(' ').nth(1) != Some(&status.to_string()) {
            return Err(io::Error::other(response));
        }
        Ok(response)
    }
}
