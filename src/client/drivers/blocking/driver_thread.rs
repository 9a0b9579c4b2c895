//! Runs the background thread of a blocking client. The thread does the client's I/O, and keeps its sessions alive
//! while the program makes no calls. Handles send it requests through a bounded queue.

use crate::calls::answer::{AnswerReceiver, answer_channel};
use crate::calls::limits::{QUEUE_CAPACITY, REQUESTS_PER_TURN};
use crate::calls::request::Request;
use crate::calls::status::ClientState;
use crate::calls::watch_cell::WatchCell;
use crate::calls::{Dispatcher, Progress};
use crate::drivers::epoll::Driver;
use crate::error::{ClientError, SubmitError, not_reached};
use crate::protocol::Protocol;
use core::task::Waker;
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, TrySendError, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{io, process, thread};

/// The longest time for which dropping a `DriverThread` waits for the thread to close the sessions. Without the wait,
/// the process might exit before they are closed.
const DROP_WAIT_MAX: Duration = Duration::from_secs(1);

/// The sending end of the thread's request queue. When this is dropped, the thread closes all sessions and ends.
#[derive(Debug)]
pub(super) struct DriverThread {
    /// The queue to the thread. `None` only during `drop`.
    requests: Option<SyncSender<Request>>,
    waker: Waker,
    pub(super) end_reason: Arc<EndReason>,
    /// The id of the process that started the thread. After a fork, the child process has the queue, but not the
    /// thread.
    process_id: u32,
    /// Receives a message when the thread ends.
    ended: AnswerReceiver<()>,
    pub(super) state: WatchCell<ClientState>,
}

/// Explains why the thread has ended, to callers whose requests it can no longer answer.
#[derive(Debug)]
pub(super) struct EndReason {
    addresses: String,
    /// The I/O error that stopped the thread. It is set before the thread drops its open calls, so their callers can
    /// see it. It is stored as text, because an `io::Error` would keep the handles from being `UnwindSafe`.
    failure: OnceLock<String>,
}

impl EndReason {
    /// Returns the error for a request that was not sent because the thread has ended.
    pub(super) fn error(&self) -> ClientError {
        self.not_reached(&match self.failure.get() {
            // The `margay` command matches on the first words of this message.
            Some(error) => format!("the client's driver failed on this host: {error}"),
            None => "the client was closed".to_owned(),
        })
    }

    fn record_failure(&self, failure: &io::Error) -> ClientError {
        self.failure.get_or_init(|| failure.to_string());
        self.error()
    }

    fn not_reached(&self, reason: &str) -> ClientError {
        not_reached(std::slice::from_ref(&self.addresses), reason)
    }
}

impl DriverThread {
    /// Starts the thread. `addresses` are the node addresses that the user gave, for error messages.
    /// `shutdown_timeout_ns` limits the shutdown that begins when the returned value is dropped.
    ///
    /// # Errors
    /// Fails if the kernel cannot create the thread, or the resources of its epoll driver.
    pub(super) fn spawn(
        protocol: Protocol,
        addresses: String,
        shutdown_timeout_ns: u64,
    ) -> Result<Self, ClientError> {
        let mut dispatcher = Dispatcher::new(addresses.clone());
        let failure = OnceLock::new();
        let end_reason = Arc::new(EndReason { addresses, failure });
        let driver = Driver::new(protocol).map_err(|error| end_reason.record_failure(&error))?;
        let waker = driver.waker();
        let (requests, queue) = sync_channel(QUEUE_CAPACITY);
        let (state, thread_end_reason) = (dispatcher.state(), Arc::clone(&end_reason));
        let (end_sender, ended) = answer_channel();
        thread::Builder::new()
            .name("margay-client".to_owned())
            .spawn(move || {
                if let Err(error) = drive(driver, &mut dispatcher, &queue, shutdown_timeout_ns) {
                    thread_end_reason.failure.get_or_init(|| error.to_string());
                }
                drop(dispatcher);
                end_sender.send(());
            })
            .map_err(|error| end_reason.record_failure(&error))?;
        Ok(Self {
            requests: Some(requests),
            waker,
            end_reason,
            process_id: process::id(),
            ended,
            state,
        })
    }

    /// Adds a request to the queue and wakes the thread.
    ///
    /// # Errors
    /// Fails if the queue is full, the client has ended, or this process is a fork of the process that created the
    /// client. The request was not sent.
    pub(super) fn post(&self, request: Request) -> Result<(), ClientError> {
        match self.sender()?.try_send(request) {
            Ok(()) => {
                self.waker.wake_by_ref();
                Ok(())
            }
            Err(TrySendError::Full(_)) => Err(SubmitError::QueueFull.into()),
            Err(TrySendError::Disconnected(_)) => Err(self.end_reason.error()),
        }
    }

    /// Works like `post`, but waits if the queue is full. That wait is short, because the thread takes requests from
    /// the queue whether or not the cluster answers.
    pub(super) fn post_blocking(&self, request: Request) -> Result<(), ClientError> {
        let sent = self.sender()?.send(request);
        self.waker.wake_by_ref();
        sent.map_err(|_| self.end_reason.error())
    }

    /// Returns the queue to the thread, unless this process is a fork, which does not have the thread.
    fn sender(&self) -> Result<&SyncSender<Request>, ClientError> {
        if self.process_id != process::id() {
            return Err(self
                .end_reason
                .not_reached("the process has forked: each process needs a client of its own"));
        }
        let requests = self.requests.as_ref();
        requests.ok_or_else(|| self.end_reason.error())
    }
}

impl Drop for DriverThread {
    fn drop(&mut self) {
        self.requests = None;
        self.waker.wake_by_ref();
        if self.process_id == process::id() {
            let _ = self.ended.wait_for(DROP_WAIT_MAX);
        }
    }
}

/// Runs the thread's event loop. The shutdown begins when the client is closed or its last handle is dropped. The loop
/// ends when the shutdown is complete or its deadline has passed.
fn drive(
    mut driver: Driver,
    dispatcher: &mut Dispatcher,
    queue: &Receiver<Request>,
    shutdown_timeout_ns: u64,
) -> io::Result<()> {
    while !dispatcher.is_shutdown_over(driver.now_ns()) {
        let now_ns = driver.now_ns();
        dispatcher.on_time(&mut driver.protocol, now_ns);
        let request_progress = take_requests(&mut driver, dispatcher, queue, shutdown_timeout_ns);
        let until_ns = match request_progress.or(dispatcher.deliver(&mut driver.protocol)) {
            Progress::Made => 0,
            Progress::Idle => dispatcher.due_ns(&driver.protocol),
        };
        driver.turn(until_ns)?;
    }
    dispatcher.finish(&mut driver.protocol, queue.try_iter());
    Ok(())
}

/// Dispatches up to `REQUESTS_PER_TURN` requests from the queue. Begins the shutdown if all handles were dropped.
fn take_requests(
    driver: &mut Driver,
    dispatcher: &mut Dispatcher,
    queue: &Receiver<Request>,
    shutdown_timeout_ns: u64,
) -> Progress {
    let mut progress = Progress::Idle;
    for _ in 0..REQUESTS_PER_TURN {
        match queue.try_recv() {
            Ok(request) => dispatcher.on_request(&mut driver.protocol, request),
            Err(TryRecvError::Empty) => break,
            Err(TryRecvError::Disconnected) if dispatcher.is_shutting_down() => break,
            Err(TryRecvError::Disconnected) => {
                let deadline_ns = driver.now_ns().saturating_add(shutdown_timeout_ns);
                dispatcher.begin_shutdown(&mut driver.protocol, deadline_ns);
            }
        }
        progress = Progress::Made;
    }
    progress
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blocking_post_waits_for_a_full_queue() {
        let ((requests, queue), (_, ended)) = (sync_channel(1), answer_channel());
        let (addresses, failure) = (String::new(), OnceLock::new());
        let thread = DriverThread {
            requests: Some(requests),
            waker: Waker::noop().clone(),
            end_reason: Arc::new(EndReason { addresses, failure }),
            process_id: process::id(),
            ended,
            state: Dispatcher::new(String::new()).state(),
        };
        let request = || Request::Contact(answer_channel().0);
        assert_eq!(thread.post(request()), Ok(()));
        assert_eq!(thread.post(request()), Err(SubmitError::QueueFull.into()));
        let reader = thread::spawn(move || queue.iter().count());
        assert_eq!(thread.post_blocking(request()), Ok(()));
        drop(thread);
        assert_eq!(reader.join().unwrap(), 2);
    }
}
