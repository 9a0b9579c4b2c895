//! Resolves `HOST:PORT` to socket addresses, with a deadline.
//!
//! The system's resolver waits as long as its configuration says, and cannot be interrupted. So it runs in its own
//! thread. If the deadline passes first, the thread is left to finish by itself, and its result is dropped.

use super::deadline::Deadline;
use super::error::OperatorError;
use crate::local_route::fixed_address;
use crate::look_up::look_up;
use std::net::SocketAddr;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;

/// Returns all socket addresses of a `host:port`, in the resolver's order. The resolver is bypassed if the host is an
/// IP address, or if `name` was registered with `set_local_route`.
///
/// # Errors
/// Returns `NameNotResolved` if the resolver fails, finds no address, or does not answer in time.
pub fn resolve(name: &str, deadline: Deadline) -> Result<Vec<SocketAddr>, OperatorError> {
    if let Some(address) = fixed_address(name) {
        return Ok(vec![address]);
    }
    let unresolved = |reason: String| OperatorError::NameNotResolved {
        address: name.to_owned(),
        reason,
    };
    let (sender, receiver) = channel();
    let owned_name = name.to_owned();
    thread::Builder::new()
        .name("resolver".to_owned())
        .spawn(move || {
            let found = look_up(&owned_name);
            // The caller may have timed out and dropped the receiver.
            let _ = sender.send(found);
        })
        .map_err(|error| unresolved(error.to_string()))?;
    match receiver.recv_timeout(deadline.left().unwrap_or_default()) {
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
    use std::time::Duration;

    #[test]
    fn an_ip_address_resolves_even_after_the_deadline() {
        let found = resolve("[::1]:7401", Deadline::after(Duration::ZERO));
        let itself = "[::1]:7401".parse().expect("an address");
        assert_eq!(found, Ok(vec![itself]));
    }

    #[test]
    fn a_host_name_does_not_resolve_after_the_deadline() {
        let unresolved = resolve("nowhere.invalid:7400", Deadline::after(Duration::ZERO));
        let error = unresolved.expect_err("nobody waits");
        assert!(
            matches!(&error, OperatorError::NameNotResolved { address, .. }
                if address == "nowhere.invalid:7400"),
            "{error:?}"
        );
    }
}
