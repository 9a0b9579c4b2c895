//! Resolves `HOST:PORT` to socket addresses, with a deadline.
//!
//! The system's resolver waits as long as its configuration says, and cannot be interrupted. So it runs in its own
//! thread. If the time runs out first, the thread is left to finish by itself, and its result is dropped.

use super::deadline::Deadline;
use super::error::OperatorError;
use crate::local_route::fixed_address;
use crate::look_up::look_up;
use std::io;
use std::net::SocketAddr;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

/// The time that the resolver gets even if the deadline is closer, or has passed.
///
/// A caller that retries a node which is down begins its last attempt shortly before the deadline. If that attempt had
/// no time to resolve the name, the caller would report a bad name instead of the node that cannot be reached.
const LOOKUP_TIME_MIN: Duration = Duration::from_millis(250);

/// Returns all socket addresses of a `host:port`, in the resolver's order. The resolver is bypassed if the host is an
/// IP address, or if `name` was registered with `set_local_route`.
///
/// The resolver gets at least 250 ms, so a slow one can delay the result beyond a deadline that is closer than that.
///
/// # Errors
/// Returns `NameNotResolved` if the resolver fails, finds no address, or does not answer in time.
pub fn resolve(name: &str, deadline: Deadline) -> Result<Vec<SocketAddr>, OperatorError> {
    if let Some(address) = fixed_address(name) {
        return Ok(vec![address]);
    }
    run_resolver(look_up, name, deadline)
}

/// Calls the blocking function `resolver` on a new thread, and waits for the addresses of `name`.
fn run_resolver(
    resolver: impl FnOnce(&str) -> io::Result<Vec<SocketAddr>> + Send + 'static,
    name: &str,
    deadline: Deadline,
) -> Result<Vec<SocketAddr>, OperatorError> {
    let unresolved = |reason: String| OperatorError::NameNotResolved {
        address: name.to_owned(),
        reason,
    };
    let (sender, receiver) = channel();
    let owned_name = name.to_owned();
    thread::Builder::new()
        .name("resolver".to_owned())
        .spawn(move || {
            let found = resolver(&owned_name);
            // The caller may have timed out and dropped the receiver.
            let _ = sender.send(found);
        })
        .map_err(|error| unresolved(error.to_string()))?;
    let timeout = deadline.left().unwrap_or_default().max(LOOKUP_TIME_MIN);
    match receiver.recv_timeout(timeout) {
        Ok(Ok(found)) if found.is_empty() => Err(unresolved("the name has no address".to_owned())),
        Ok(Ok(found)) => Ok(found),
        Ok(Err(error)) => Err(unresolved(error.to_string())),
        Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
            Err(unresolved("the resolver did not answer in time".to_owned()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ip_address_resolves_even_after_the_deadline() {
        let found = resolve("[::1]:7401", Deadline::after(Duration::ZERO));
        let itself = "[::1]:7401".parse().expect("an address");
        assert_eq!(found, Ok(vec![itself]));
    }

    #[test]
    fn a_resolver_gets_the_minimum_time_even_after_the_deadline() {
        let (release, released) = channel::<()>();
        let hanging_resolver = move |_: &str| {
            released
                .recv()
                .map(|()| Vec::new())
                .map_err(io::Error::other)
        };
        let deadline = Deadline::after(Duration::ZERO);
        let found = run_resolver(hanging_resolver, "n1:7400", deadline);
        let waited = deadline.elapsed();
        drop(release);

        assert!(waited >= LOOKUP_TIME_MIN, "{waited:?}");
        let timeout = OperatorError::NameNotResolved {
            address: "n1:7400".to_owned(),
            reason: "the resolver did not answer in time".to_owned(),
        };
        assert_eq!(found, Err(timeout));
    }
}
