//! The thread that drives a client, and the queue to it.

use crate::calls::answer::{Awaited, pair};
use crate::calls::limits::{QUEUE_PLACES, REQUESTS_PER_TURN};
use crate::calls::request::Request;
use crate::calls::status::ClientState;
use crate::calls::watched::Watched;
use crate::calls::{Desk, Turn};
use crate::drivers::epoll::Driver;
use crate::error::{ClientError, SubmitError};
use crate::protocol::Protocol;
use core::task::Waker;
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, TrySendError, sync_channel};
use std::time::Duration;
use std::{io, process, thread};

/// How long the last handle waits until its sessions are closed. The process may end right after it is dropped.
const FAREWELL: Duration = Duration::from_secs(1);

/// Sends requests to the thread. When this is dropped, the thread closes all sessions and ends.
#[derive(Debug)]
pub(super) struct Line {
    /// `None` only while this is being dropped.
    requests: Option<SyncSender<Request>>,
    waker: Waker,
    addresses: String,
    /// The process that started the thread. After a fork, the child has this queue, but not the thread.
    process: u32,
    ended: Awaited<()>,
    pub(super) state: Watched<ClientState>,
}

impl Line {
    /// Starts the thread. After this queue is dropped, the thread ends within `timeout_ns`.
    ///
    /// # Errors
    /// When the kernel cannot create a thread, an epoll or an eventfd.
    pub(super) fn open(protocol: Protocol, addresses: String, timeout_ns: u64) -> io::Result<Self> {
        let driver = Driver::new(protocol)?;
        let waker = driver.waker();
        let (requests, queue) = sync_channel(QUEUE_PLACES);
        let desk = Desk::new(addresses.clone());
        let state = desk.state();
        let (end, ended) = pair();
        thread::Builder::new()
            .name("margay-client".to_owned())
            .spawn(move || {
                drive(driver, desk, &queue, timeout_ns);
                end.send(());
            })?;
        Ok(Self {
            requests: Some(requests),
            waker,
            addresses,
            process: process::id(),
            ended,
            state,
        })
    }

    /// Puts a request into the queue.
    ///
    /// # Errors
    /// When the queue is full or the client has ended. The request was not sent.
    pub(super) fn post(&self, request: Request) -> Result<(), ClientError> {
        let not_reached = |reason: &str| ClientError::NotReached {
            addresses: self.addresses.clone(),
            reason: reason.to_owned(),
        };
        let ended = || not_reached("the client was closed");
        if self.process != process::id() {
            return Err(not_reached(
                "the process has forked: each process needs a client of its own",
            ));
        }
        let requests = self.requests.as_ref().ok_or_else(ended)?;
        match requests.try_send(request) {
            Ok(()) => {
                self.waker.wake_by_ref();
                Ok(())
            }
            Err(TrySendError::Full(_)) => Err(SubmitError::QueueFull.into()),
            Err(TrySendError::Disconnected(_)) => Err(ended()),
        }
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        self.requests = None;
        self.waker.wake_by_ref();
        if self.process == process::id() {
            let _ = self.ended.wait_for(FAREWELL);
        }
    }
}

/// Runs until the client is closed or its last handle is dropped, and then until its sessions are closed.
fn drive(mut driver: Driver, mut desk: Desk, queue: &Receiver<Request>, timeout_ns: u64) {
    while !desk.is_over(driver.now_ns()) {
        let now_ns = driver.now_ns();
        desk.on_time(&mut driver.protocol, now_ns);
        let taken = take(&mut driver, &mut desk, queue, timeout_ns);
        let until_ns = match taken.and(desk.deliver(&mut driver.protocol)) {
            Turn::Moved => 0,
            Turn::Idle => desk.due_ns(&driver.protocol),
        };
        // Without epoll, nothing can be sent or received. `finish` answers the open calls.
        if driver.turn(until_ns).is_err() {
            break;
        }
    }
    desk.finish(&mut driver.protocol, queue.try_iter());
}

/// Takes requests from the queue, a limited number per turn.
fn take(driver: &mut Driver, desk: &mut Desk, queue: &Receiver<Request>, timeout_ns: u64) -> Turn {
    let mut turn = Turn::Idle;
    for _ in 0..REQUESTS_PER_TURN {
        match queue.try_recv() {
            Ok(request) => desk.on_request(&mut driver.protocol, request),
            Err(TryRecvError::Empty) => break,
            Err(TryRecvError::Disconnected) if desk.is_ending() => break,
            Err(TryRecvError::Disconnected) => {
                let deadline_ns = driver.now_ns().saturating_add(timeout_ns);
                desk.begin_end(&mut driver.protocol, deadline_ns);
            }
        }
        turn = Turn::Moved;
    }
    turn
}
