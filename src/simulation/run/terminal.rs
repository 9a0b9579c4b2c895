//! Runs operator scripts, which are `async` functions that send admin requests to the simulated cluster.
//!
//! A script suits an operator whose next request depends on several earlier answers. Scripts need no async runtime.
//! `run_script` polls the script, and advances the simulated world by one step whenever the script has to wait:
//!
//! ```text
//!   the script runs until it waits ──> the world makes a step ──> the script continues ──> ...
//! ```

use crate::network::{CloseMode, ConnectionNumber, NetworkSlot, Packet, Transport};
use crate::world::world::World;
use margay_types::ClusterId;
use margay_wire::admin::{Request, read_answer, write_request};
use margay_wire::client::{Answer, response};
use margay_wire::hello::HELLO_BYTES;
use margay_wire::{Hello, HelloKind, Splitter};
use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

const MS: u64 = 1_000_000;
/// How long a request may take, including all its retries.
const TIMEOUT_NS: u64 = 3_000 * MS;
/// The pause before a retry after a transient refusal. `wait_for` also polls at this interval.
pub(crate) const PAUSE_NS: u64 = 30 * MS;

/// Runs a script to its end. Calls `step` to advance the world whenever the script waits.
pub(crate) fn run_script<T>(
    world: &RefCell<World>,
    script: impl Future<Output = Result<T, String>>,
    mut step: impl FnMut(&mut World) -> Result<(), String>,
) -> Result<T, String> {
    let mut script = pin!(script);
    loop {
        match script
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()))
        {
            Poll::Ready(outcome) => return outcome,
            Poll::Pending => step(&mut world.borrow_mut())?,
        }
    }
}

/// Runs two scripts concurrently, until both have finished.
pub(crate) async fn join_scripts(one: impl Future<Output = ()>, other: impl Future<Output = ()>) {
    let (mut one, mut other, mut done) = (pin!(one), pin!(other), [false; 2]);
    poll_fn(|context| {
        done[0] = done[0] || one.as_mut().poll(context).is_ready();
        done[1] = done[1] || other.as_mut().poll(context).is_ready();
        match done == [true; 2] {
            true => Poll::Ready(()),
            false => Poll::Pending,
        }
    })
    .await;
}

/// The endpoint in the simulated network from which a script sends its requests. `slot` is its address in that network.
#[derive(Clone, Copy)]
pub(crate) struct Terminal<'a> {
    pub(crate) world: &'a RefCell<World>,
    pub(crate) slot: NetworkSlot,
}

/// The reason why a request has no result.
enum RequestFailure {
    /// The node refused the request for a transient reason.
    NotYet,
    /// The request failed for another reason, and is not retried.
    Failed(String),
}

impl<'a> Terminal<'a> {
    /// Creates a terminal. `number` counts the run's terminals from 0, and selects one of the network slots after that
    /// of `World::operator`.
    pub(crate) fn new(world: &'a RefCell<World>, number: usize) -> Self {
        let slot = world.borrow().operator.slot() + 1 + number;
        Self { world, slot }
    }

    pub(crate) fn now_ns(self) -> u64 {
        self.world.borrow().now_ns
    }

    /// Adds a line to the trace of the run.
    pub(crate) fn note(self, what: &str) {
        let line = format!("operator {}: {what}", self.slot);
        self.world.borrow().trace.note(self.now_ns(), &line);
    }

    /// Waits until `probe` returns a value. Returns `None` if that has not happened by `end_ns`.
    async fn poll_until<T>(
        self,
        end_ns: u64,
        mut probe: impl FnMut(&mut World) -> Option<T>,
    ) -> Option<T> {
        poll_fn(|_| {
            let found = probe(&mut self.world.borrow_mut());
            match found.is_some() || self.now_ns() >= end_ns {
                true => Poll::Ready(found),
                false => Poll::Pending,
            }
        })
        .await
    }

    pub(crate) async fn pause(self, time_ns: u64) {
        self.poll_until(self.now_ns() + time_ns, |_| None::<()>)
            .await;
    }

    /// Waits for a condition. `describe_missing` describes what is still missing, and returns `None` once the condition
    /// holds. Fails with the last description after `time_ns`.
    pub(crate) async fn wait_for(
        self,
        time_ns: u64,
        describe_missing: impl Fn(&World) -> Option<String>,
    ) -> Result<(), String> {
        let end_ns = self.now_ns() + time_ns;
        loop {
            let missing = describe_missing(&self.world.borrow());
            match missing {
                None => return Ok(()),
                Some(what) if self.now_ns() >= end_ns => return Err(what),
                Some(_) => self.pause(PAUSE_NS).await,
            }
        }
    }

    /// Sends a request to the first of `nodes`, and returns the decoded answer. Each transient refusal moves on to the
    /// next node, round robin, until `TIMEOUT_NS` has passed. Any other failure ends the call.
    pub(crate) async fn ask<R: Request>(
        self,
        nodes: &[NetworkSlot],
        request: &R,
    ) -> Result<R::Answer, String> {
        let output = self.ask_for_bytes(nodes, request).await?;
        read_answer::<R>(&output).map_err(|error| error.to_string())
    }

    /// Sends a request like `ask`, but returns the answer without decoding it.
    pub(crate) async fn ask_for_bytes<R: Request>(
        self,
        nodes: &[NetworkSlot],
        request: &R,
    ) -> Result<Vec<u8>, String> {
        let hello = Hello::of_client(HelloKind::Admin, ClusterId::ZERO);
        let mut bytes = hello.encode().to_vec();
        write_request(&mut bytes, 1, request).map_err(|error| error.to_string())?;
        let end_ns = self.now_ns() + TIMEOUT_NS;
        for node in nodes.iter().cycle() {
            let connection = self.dial(*node);
            let outcome = self.exchange(connection, &bytes, end_ns).await;
            self.hang_up(connection);
            match outcome {
                Ok(output) => return Ok(output),
                Err(RequestFailure::Failed(why)) => return Err(format!("node {node}: {why}")),
                Err(RequestFailure::NotYet) if self.now_ns() + 2 * PAUSE_NS > end_ns => break,
                Err(RequestFailure::NotYet) => self.pause(PAUSE_NS).await,
            }
        }
        Err(format!("none of the nodes {nodes:?} is ready"))
    }

    fn dial(self, node: NetworkSlot) -> ConnectionNumber {
        let mut world = self.world.borrow_mut();
        let connection = world.network.open(Transport::Stream, self.slot, node);
        world.connect(connection, node);
        connection
    }

    fn hang_up(self, connection: ConnectionNumber) {
        let world = &mut *self.world.borrow_mut();
        let network = &mut world.network;
        network.close(world.now_ns, connection, self.slot, CloseMode::AllBytes);
        world.at_terminals.retain(|it| it.0 != connection);
    }

    /// Sends `request` as soon as the connection is established, skips the node's hello (its first message), and
    /// returns the output of the response.
    async fn exchange(
        self,
        connection: ConnectionNumber,
        request: &[u8],
        end_ns: u64,
    ) -> Result<Vec<u8>, RequestFailure> {
        let take_packet = |world: &mut World| {
            let at = world.at_terminals.iter().position(|it| it.0 == connection);
            Some(world.at_terminals.remove(at?).1)
        };
        let (mut splitter, mut hello_bytes_left) = (Splitter::default(), HELLO_BYTES);
        loop {
            let bytes = match self.poll_until(end_ns, take_packet).await {
                None | Some(Packet::End) => {
                    return Err(RequestFailure::Failed("no answer".to_owned()));
                }
                Some(Packet::Bytes(bytes)) => bytes,
                Some(Packet::Connected) => {
                    let world = &mut *self.world.borrow_mut();
                    let network = &mut world.network;
                    network.send(world.now_ns, connection, self.slot, request);
                    continue;
                }
            };
            let (hello, rest) = bytes.split_at(hello_bytes_left.min(bytes.len()));
            hello_bytes_left -= hello.len();
            if let Some(frame) = splitter.split(rest).flatten().next() {
                return match response(frame.body).map(|it| it.answer) {
                    Ok(Answer::Done(output)) => Ok(output.to_vec()),
                    Ok(Answer::Refused(why)) if why.is_transient() => Err(RequestFailure::NotYet),
                    other => Err(RequestFailure::Failed(format!("{other:?}"))),
                };
            }
        }
    }
}
