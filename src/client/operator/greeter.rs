//! Connects to the nodes of a list with staggered starts, so that a node that hangs does not block a request to the
//! others.
//!
//! To *greet* a node is to connect to it and perform the handshake. A *round* greets the nodes in the order of the
//! list. If a node has not answered after 200 ms, the round greets the next node in parallel. The caller sends its
//! request to the first node that answers. If that request fails, the caller may take the round's next result. A later
//! round does not greet a node again while its earlier greeting is pending.
//!
//! Each greeting runs in its own thread, and times out at the deadline. Results that arrive after the `Greeter` was
//! dropped are discarded.

use super::deadline::Deadline;
use super::error::OperatorError;
use super::link::Link;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Duration;

/// How long to wait for a node before greeting the next node in parallel.
///
/// Once a greeting of the round has succeeded, this also limits the wait for each further result. The caller needs
/// further results if its request to the first node fails.
const NEXT_NODE_DELAY: Duration = Duration::from_millis(200);

/// A list of nodes, with the greetings that are still pending.
pub(super) struct Greeter<'a> {
    endpoints: &'a [String],
    deadline: Deadline,
    sender: Sender<GreetingResult>,
    receiver: Receiver<GreetingResult>,
    /// For each node of the list, whether a greeting is pending.
    is_pending: Vec<bool>,
}

/// The result of a greeting: the node's position in the list, and the connection or the error.
pub(super) type GreetingResult = (usize, Result<Link, OperatorError>);

/// One pass over the list, which greets each node at most once and yields the results.
pub(super) struct Round<'a, 'b> {
    greeter: &'a mut Greeter<'b>,
    /// The position in the list of the next node to greet.
    next: usize,
    /// Whether a greeting has succeeded in this round. If so, the round waits only `NEXT_NODE_DELAY` for each further
    /// result, instead of until the deadline.
    has_succeeded: bool,
}

impl<'a> Greeter<'a> {
    pub(super) fn new(endpoints: &'a [String], deadline: Deadline) -> Self {
        let (sender, receiver) = channel();
        Self {
            endpoints,
            deadline,
            sender,
            receiver,
            is_pending: vec![false; endpoints.len()],
        }
    }

    /// Starts a round, which greets the nodes in order and yields each result as it arrives.
    pub(super) fn start_round(&mut self) -> Round<'_, 'a> {
        Round {
            greeter: self,
            next: 0,
            has_succeeded: false,
        }
    }

    /// Starts a thread that greets the node at `position`, unless a greeting of that node is already pending.
    fn greet(&mut self, position: usize) {
        if std::mem::replace(&mut self.is_pending[position], true) {
            return;
        }
        let (address, deadline) = (self.endpoints[position].clone(), self.deadline);
        let sender = self.sender.clone();
        let greeting = move || {
            // The `Greeter` may have been dropped by now.
            let _ = sender.send((position, Link::open(&address, deadline)));
        };
        let spawned = thread::Builder::new()
            .name("greeting".to_owned())
            .spawn(greeting);
        if let Err(error) = spawned {
            let address = self.endpoints[position].clone();
            let reason = error.to_string();
            let failure = OperatorError::NotReached { address, reason };
            let _ = self.sender.send((position, Err(failure)));
        }
    }

    /// Waits for the result of any pending greeting, for at most `timeout`.
    fn await_result(&mut self, timeout: Duration) -> Option<GreetingResult> {
        let result = self.receiver.recv_timeout(timeout).ok()?;
        self.is_pending[result.0] = false;
        Some(result)
    }
}

impl Iterator for Round<'_, '_> {
    type Item = GreetingResult;

    fn next(&mut self) -> Option<GreetingResult> {
        let count = self.greeter.endpoints.len();
        while self.next < count {
            self.greeter.greet(self.next);
            self.next += 1;
            if let Some(result) = self.greeter.await_result(NEXT_NODE_DELAY) {
                self.has_succeeded |= result.1.is_ok();
                return Some(result);
            }
        }
        let position = self.greeter.is_pending.iter().position(|it| *it)?;
        let left = self.greeter.deadline.left().unwrap_or_default();
        let timeout = if self.has_succeeded {
            left.min(NEXT_NODE_DELAY)
        } else {
            // Wait a little beyond the deadline, so that the greeting's thread can report its own timeout.
            left + NEXT_NODE_DELAY
        };
        let result = self.greeter.await_result(timeout);
        if result.is_none() && !self.has_succeeded {
            // Even the extra wait brought no result, which can happen because the kernel rounds long socket timeouts
            // up. Stop waiting for the threads, and report the timeout here.
            self.greeter.is_pending.fill(false);
            let address = self.greeter.endpoints[position].clone();
            return Some((position, Err(OperatorError::TimedOut { address })));
        }
        let result = result?;
        self.has_succeeded |= result.1.is_ok();
        Some(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_greeting_that_outlasts_the_deadline_has_timed_out() {
        let endpoints = ["127.0.0.1:1".to_owned()];
        let mut greeter = Greeter::new(&endpoints, Deadline::after(Duration::ZERO));
        greeter.is_pending[0] = true;
        let errors = Vec::from_iter(greeter.start_round().map(|(_, it)| it.err()));
        let address = endpoints[0].clone();
        assert_eq!(errors, [Some(OperatorError::TimedOut { address })]);
    }
}
