//! An HTTP port on this machine, and a client for it that is small enough to send what is wrong.

use super::node::Node;
use super::waiting::{PATIENCE, eventually};
use margay::testing::Port;
use std::io::{self, Read, Write};
use std::net::TcpStream;

pub(crate) struct Http {
    pub(crate) address: String,
    _claim: Vec<Port>,
}

impl Http {
    pub(crate) fn at(address: &str) -> Self {
        Self {
            address: address.to_owned(),
            _claim: Vec::new(),
        }
    }

    /// A port that is free.
    pub(crate) fn draw() -> Self {
        let claim = Port::draw(1).expect("a port is free");
        Self {
            address: format!("127.0.0.1:{}", claim[0].number()),
            _claim: claim,
        }
    }

    /// Starts a node, or starts it again, with a port.
    pub(crate) fn of(node: &mut Node) -> Self {
        let http = Self::draw();
        node.kill();
        node.add_setting(&format!("http.listen={}", http.address));
        node.start();
        http
    }

    /// Sends these bytes, and gives all that comes back.
    pub(crate) fn send(&self, request: &str) -> io::Result<String> {
        let (mut socket, mut answer) = (TcpStream::connect(&self.address)?, Vec::new());
        socket.set_read_timeout(Some(PATIENCE))?;
        socket.write_all(request.as_bytes())?;
        // A refusal may be followed by a reset.
        match socket.read_to_end(&mut answer) {
            Err(error) if answer.is_empty() => Err(error),
            _ => Ok(String::from_utf8_lossy(&answer).into_owned()),
        }
    }

    /// The status and the body.
    pub(crate) fn get(&self, path: &str) -> Result<(u16, String), String> {
        let answer = self.send(&format!("GET {path} HTTP/1.0\r\n\r\n"));
        let answer = answer.map_err(|error| error.to_string())?;
        let (head, body) = answer.split_once("\r\n\r\n").ok_or("no answer")?;
        let status = head.split(' ').nth(1).and_then(|it| it.parse().ok());
        Ok((status.ok_or(head)?, body.to_owned()))
    }

    /// Waits for an answer with this status and these words, and gives its body.
    pub(crate) fn says(&self, path: &str, status: u16, words: &str) -> String {
        eventually(words, || match self.get(path)? {
            (found, body) if found == status && body.contains(words) => Ok(body),
            (found, body) => Err(format!("{found} {body}")),
        })
    }

    /// Waits until a series has a value that is wanted, and gives all metrics.
    pub(crate) fn measures(&self, series: &str, is_wanted: impl Fn(f64) -> bool) -> String {
        eventually(series, || {
            let (_, text) = self.get("/metrics")?;
            let mut lines = text.lines().filter_map(|line| line.rsplit_once(' '));
            let value = lines.find(|(name, _)| *name == series);
            match value.and_then(|(_, value)| value.parse().ok()) {
                Some(value) if is_wanted(value) => Ok(text),
                other => Err(format!("{other:?}")),
            }
        })
    }
}
