//! Resolves host names without blocking the driver's event loop. A *dial* is the protocol's request to open a
//! connection to `host:port`. This file finds the address for each dial, and the driver then connects to it.
//!
//! A name service is often slow when the network has problems, which is exactly when clients reconnect. The addresses
//! of each name are therefore cached:
//!
//! * If the name is in the cache, the dial uses a cached address at once. A lookup refreshes the cache for the next
//!   dial.
//! * Otherwise the dial waits for a lookup.
//!
//! The system's resolver cannot be interrupted, so each lookup runs in its own thread. There is at most one lookup per
//! name at a time.

use crate::local_route::fixed_address;
use crate::protocol::ConnectionId;
use crate::protocol::Dial;
use core::net::SocketAddr;
use core::task::Waker;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::{io, thread};

/// A function that resolves `host:port`. It blocks for as long as the name service takes.
pub(crate) type Resolver = fn(&str) -> io::Result<Vec<SocketAddr>>;

/// The finished lookups that the driver has not collected yet, and the waker with which lookup threads notify the
/// driver.
#[derive(Debug, Default)]
struct LookupResults {
    finished: Vec<(String, io::Result<Vec<SocketAddr>>)>,
    waker: Option<Waker>,
}

/// The dials that wait for an address, and the last known addresses of each name.
#[derive(Debug)]
pub(crate) struct Dialer {
    resolver: Resolver,
    /// The last known addresses of each name.
    cache: BTreeMap<String, Vec<SocketAddr>>,
    /// The names for which a lookup is in progress.
    resolving: BTreeSet<String>,
    results: Arc<Mutex<LookupResults>>,
    /// The dials that wait for a lookup.
    waiting: Vec<Dial>,
    /// The dials that have an address or an error, and that `next` has not returned yet.
    ready: Vec<ResolvedDial>,
}

/// The id of a connection, with either the address to connect to or the reason why its name did not resolve.
pub(crate) type ResolvedDial = (ConnectionId, Result<SocketAddr, String>);

impl Dialer {
    pub(crate) fn new(resolver: Resolver) -> Self {
        Self {
            resolver,
            cache: BTreeMap::new(),
            resolving: BTreeSet::new(),
            results: Arc::default(),
            waiting: Vec::new(),
            ready: Vec::new(),
        }
    }

    /// Starts to resolve the address of a dial, without connecting. [`Self::next`] returns the result when it is known.
    pub(crate) fn dial(&mut self, dial: Dial) {
        if let Some(address) = fixed_address(&dial.address) {
            self.ready.push((dial.connection, Ok(address)));
            return;
        }
        self.start_lookup(&dial.address);
        match self.cache.get(&dial.address) {
            Some(addresses) => {
                let address = pick_address(dial.connection, addresses);
                self.ready.push((dial.connection, address));
            }
            None => self.waiting.push(dial),
        }
    }

    /// Drops the dial of a connection that is no longer needed, if it is still waiting for a lookup.
    pub(crate) fn forget(&mut self, connection: ConnectionId) {
        self.waiting.retain(|dial| dial.connection != connection);
    }

    /// Returns a dial whose name has been resolved or has failed to resolve. `waker` is woken when a lookup finishes.
    pub(crate) fn next(&mut self, waker: &Waker) -> Option<ResolvedDial> {
        if self.ready.is_empty() && !self.resolving.is_empty() {
            self.take_results(waker);
        }
        self.ready.pop()
    }

    /// Collects the finished lookups, completes the dials that waited for them, and updates the cache. Registers
    /// `waker` for the next lookup that finishes.
    fn take_results(&mut self, waker: &Waker) {
        let finished = {
            let mut results = self.results.lock().unwrap_or_else(PoisonError::into_inner);
            results.waker = Some(waker.clone());
            core::mem::take(&mut results.finished)
        };
        for (name, result) in finished {
            self.resolving.remove(&name);
            let outcome = match result {
                Ok(addresses) if addresses.is_empty() => Err("the name has no address".to_owned()),
                Ok(addresses) => Ok(addresses),
                Err(error) => Err(error.to_string()),
            };
            let is_for_name = |dial: &mut Dial| dial.address == name;
            for dial in self.waiting.extract_if(.., is_for_name) {
                let addresses = outcome.as_ref().map_err(Clone::clone);
                let address =
                    addresses.and_then(|addresses| pick_address(dial.connection, addresses));
                self.ready.push((dial.connection, address));
            }
            // After a failed lookup, keep the last known addresses, which are better than none.
            if let Ok(addresses) = outcome {
                self.cache.insert(name, addresses);
            }
        }
    }

    fn start_lookup(&mut self, name: &str) {
        if !self.resolving.insert(name.to_owned()) {
            return;
        }
        let (resolver, results) = (self.resolver, Arc::clone(&self.results));
        let owned_name = name.to_owned();
        let spawned = thread::Builder::new()
            .name("resolver".to_owned())
            .spawn(move || {
                let result = resolver(&owned_name);
                publish_result(&results, owned_name, result);
            });
        if let Err(error) = spawned {
            publish_result(&self.results, name.to_owned(), Err(error));
        }
    }
}

fn publish_result(
    results: &Mutex<LookupResults>,
    name: String,
    result: io::Result<Vec<SocketAddr>>,
) {
    let mut results = results.lock().unwrap_or_else(PoisonError::into_inner);
    results.finished.push((name, result));
    if let Some(waker) = results.waker.take() {
        waker.wake();
    }
}

/// Picks one of a name's addresses, round-robin. `connection.generation` counts the attempts to connect, so each
/// attempt tries the next address.
fn pick_address(connection: ConnectionId, addresses: &[SocketAddr]) -> Result<SocketAddr, String> {
    let attempt = usize::try_from(connection.generation).unwrap_or_default();
    let position = attempt.checked_rem(addresses.len());
    let address = position
        .and_then(|position| addresses.get(position))
        .copied();
    address.ok_or_else(|| "the name has no address".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering};

    fn dial(generation: u32, address: &str) -> Dial {
        let connection = ConnectionId {
            link: 0,
            generation,
        };
        let address = address.to_owned();
        Dial {
            connection,
            address,
        }
    }

    fn address(text: &str) -> SocketAddr {
        text.parse().expect("an address")
    }

    /// Polls until something is ready, as a driver does that was woken.
    fn wait(dialer: &mut Dialer) -> ResolvedDial {
        loop {
            if let Some(ready) = dialer.next(Waker::noop()) {
                return ready;
            }
            thread::yield_now();
        }
    }

    /// Only the first lookup returns. Later ones block.
    fn resolve_once_then_hang(_: &str) -> io::Result<Vec<SocketAddr>> {
        static LOOKUPS: AtomicU32 = AtomicU32::new(0);
        if LOOKUPS.fetch_add(1, Ordering::Relaxed) > 0 {
            loop {
                thread::park();
            }
        }
        Ok(vec![address("127.0.0.1:1"), address("127.0.0.1:2")])
    }

    #[test]
    fn dials_use_cached_addresses_while_a_lookup_hangs() {
        let mut dialer = Dialer::new(resolve_once_then_hang);
        dialer.dial(dial(0, "n1:7400"));
        assert_eq!(wait(&mut dialer).1, Ok(address("127.0.0.1:1")));
        for generation in 1..4 {
            dialer.dial(dial(generation, "n1:7400"));
            let port = 1 + generation % 2;
            let expected = address(&format!("127.0.0.1:{port}"));
            assert_eq!(
                dialer.next(Waker::noop()).map(|it| it.1),
                Some(Ok(expected))
            );
        }
    }

    #[test]
    fn an_ip_address_needs_no_lookup_and_a_name_without_addresses_fails() {
        let mut dialer = Dialer::new(|_| Ok(Vec::new()));
        dialer.dial(dial(0, "[::1]:7400"));
        assert_eq!(
            dialer.next(Waker::noop()).map(|it| it.1),
            Some(Ok(address("[::1]:7400")))
        );
        dialer.dial(dial(1, "nowhere:7400"));
        let error = wait(&mut dialer).1.expect_err("there is none");
        assert_eq!(error, "the name has no address");
    }

    #[test]
    fn a_forgotten_dial_is_not_returned() {
        let mut dialer = Dialer::new(|_| Ok(vec![address("127.0.0.1:1")]));
        dialer.dial(dial(0, "n1:7400"));
        dialer.forget(ConnectionId {
            link: 0,
            generation: 0,
        });
        while !dialer.resolving.is_empty() {
            assert_eq!(dialer.next(Waker::noop()), None);
            thread::yield_now();
        }
    }
}
