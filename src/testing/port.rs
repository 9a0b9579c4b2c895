//! Reserves TCP ports for tests, so that concurrent test runs never choose the same port.
//!
//! Ports are drawn at random from below the kernel's default range of ephemeral ports. A port is *claimed* by binding a
//! Unix socket that is named after the port, in the abstract namespace. Only one socket can have that name, and the
//! kernel releases it when the process ends, so a killed run leaves nothing behind. Other programs know nothing of
//! these claims, so a claimed port is also probed to check that it is free.

use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, socket_with, sockopt};
use rustix::rand::{GetRandomFlags, getrandom};
use std::io;
use std::net::SocketAddr;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr as Name, UnixListener};

/// The lowest port that may be drawn.
const PORT_MIN: u16 = 10_000;
/// The start of the kernel's default range of ephemeral ports, which it assigns to outgoing connections. Drawn ports
/// are below this.
const PORT_END: u16 = 32_768;
/// The number of attempts after which `Port::draw` gives up.
const DRAWS_MAX: usize = 1_000;

/// A free TCP port on the loopback interface, reserved for one test. While this value exists, no other test on this
/// host draws the same port. The port is below the range that the kernel assigns to outgoing connections by default.
#[derive(Debug)]
pub struct Port {
    number: u16,
    _claim: UnixListener,
}

impl Port {
    /// Reserves `count` consecutive free ports, starting at a random port number.
    ///
    /// # Errors
    /// Fails if `count` is too large for the range of ports. Also fails if 1,000 attempts find no free ports, with the
    /// error of the last attempt.
    pub fn draw(count: u16) -> io::Result<Vec<Self>> {
        let mut last_error = io::Error::other("none was tried");
        for _ in 0..DRAWS_MAX {
            let first = random_first_port(count)?;
            match (first..first + count).map(Self::claim).collect() {
                Ok(ports) => return Ok(ports),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    /// Returns the port number.
    #[must_use]
    pub fn number(&self) -> u16 {
        self.number
    }

    /// Reserves the port `number`. Fails if another test has claimed it, or if a socket listens on it.
    fn claim(number: u16) -> io::Result<Self> {
        let name = Name::from_abstract_name(format!("margay-port-{number}"))?;
        let claim = UnixListener::bind_addr(&name)?;
        probe(number)?;
        Ok(Self {
            number,
            _claim: claim,
        })
    }
}

/// Fails if another socket listens on this port.
///
/// The probe binds the port, but must not listen on it. If another thread spawns a child process at that moment, the
/// child briefly holds a copy of the probe's socket. A copy that listens would prevent the server under test from
/// binding the port.
fn probe(number: u16) -> io::Result<()> {
    let socket = socket_with(
        AddressFamily::INET,
        SocketType::STREAM,
        SocketFlags::CLOEXEC,
        None,
    )?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    Ok(bind(&socket, &SocketAddr::from(([127, 0, 0, 1], number)))?)
}

/// Returns the first port of a random range of `count` consecutive ports.
fn random_first_port(count: u16) -> io::Result<u16> {
    let choices = (PORT_END - PORT_MIN).saturating_sub(count);
    if choices == 0 {
        return Err(io::Error::other("there are not so many ports"));
    }
    let mut bytes = [0; 2];
    getrandom(&mut bytes, GetRandomFlags::empty())?;
    Ok(PORT_MIN + u16::from_le_bytes(bytes) % choices)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drawn_ports_are_exclusive_and_below_the_ephemeral_range() {
        let ports = Port::draw(3).expect("ports are free");
        let numbers: Vec<u16> = ports.iter().map(Port::number).collect();
        assert_eq!(numbers, [numbers[0], numbers[0] + 1, numbers[0] + 2]);
        assert!(numbers.iter().all(|it| (PORT_MIN..PORT_END).contains(it)));
        assert!(Port::claim(numbers[1]).is_err());
        assert!(Port::draw(u16::MAX).is_err());
        drop(ports);
        // A child that another test is starting may still have a copy of the claim.
        assert!((0..6_000).any(|_| {
            std::thread::sleep(std::time::Duration::from_millis(10));
            Port::claim(numbers[1]).is_ok()
        }));
    }

    #[test]
    fn a_port_with_a_listener_cannot_be_claimed() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let number = listener.local_addr().expect("it is bound").port();
        let error = Port::claim(number).expect_err("it is taken");
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }
}
