//! Runs the background task of a Tokio client: one loop that takes requests from the client's handles, sends and
//! receives bytes, and delivers results.
//!
//! Each iteration of the loop (a *turn*) polls the request queue and the ready sockets once. If anything changed, the
//! next turn follows immediately. Otherwise the task also polls its alarm, and sleeps until the queue, a socket or the
//! alarm wakes it.

use super::sockets::Sockets;
use crate::calls::limits::REQUESTS_PER_TURN;
use crate::calls::request::Request;
use crate::calls::{Dispatcher, Progress};
use crate::clock::now_ns;
use crate::protocol::Protocol;
use core::future::{Future, poll_fn};
use core::pin::Pin;
use core::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Sleep, sleep};

/// Wakes the task when the next timer of the protocol, or the next deadline of a call, is due.
struct Alarm {
    sleep: Pin<Box<Sleep>>,
    /// The time for which the alarm is set. `None` if it has fired or was never set.
    due_ns: Option<u64>,
}

/// The state of the task.
pub(super) struct Driver {
    protocol: Protocol,
    queue: mpsc::Receiver<Request>,
    /// A buffer for the requests that a turn takes from the queue. It is empty between turns.
    request_batch: Vec<Request>,
    sockets: Sockets,
    /// Tracks the calls in progress, and hands their results to the callers.
    dispatcher: Dispatcher,
    alarm: Alarm,
    /// The time that the shutdown may take after the last handle is dropped.
    shutdown_timeout_ns: u64,
}

impl Driver {
    /// Creates the driver of a new client. After the last handle is dropped, the client ends within
    /// `shutdown_timeout_ns`.
    pub(super) fn new(
        mut protocol: Protocol,
        queue: mpsc::Receiver<Request>,
        dispatcher: Dispatcher,
        shutdown_timeout_ns: u64,
    ) -> Self {
        protocol.on_time(now_ns());
        Self {
            protocol,
            queue,
            request_batch: Vec::with_capacity(REQUESTS_PER_TURN),
            sockets: Sockets::new(),
            dispatcher,
            alarm: Alarm {
                sleep: Box::pin(sleep(Duration::ZERO)),
                due_ns: None,
            },
            shutdown_timeout_ns,
        }
    }

    /// Runs the loop until the shutdown is over. The shutdown begins when the client is closed or its last handle is
    /// dropped. It is over when the sessions are closed and no caller waits for a query, or when its deadline has
    /// passed.
    pub(super) async fn run(mut self) {
        while !self.dispatcher.is_shutdown_over(now_ns()) {
            poll_fn(|context| self.poll_turn(context)).await;
        }
        let queue = &mut self.queue;
        let late_requests = core::iter::from_fn(|| queue.try_recv().ok());
        self.dispatcher.finish(&mut self.protocol, late_requests);
    }

    /// Runs one turn. Returns `Pending` if nothing changed and the alarm is not due.
    fn poll_turn(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.dispatcher.on_time(&mut self.protocol, now_ns());
        let progress = self
            .poll_queue(context)
            .or(self.sockets.poll(&mut self.protocol, context))
            .or(self.dispatcher.deliver(&mut self.protocol));
        match progress {
            Progress::Made => Poll::Ready(()),
            Progress::Idle => self.poll_alarm(context),
        }
    }

    fn poll_queue(&mut self, context: &mut Context<'_>) -> Progress {
        let polled = self
            .queue
            .poll_recv_many(context, &mut self.request_batch, REQUESTS_PER_TURN);
        match polled {
            Poll::Pending => Progress::Idle,
            // The last handle was dropped.
            Poll::Ready(0) => {
                let deadline_ns = now_ns().saturating_add(self.shutdown_timeout_ns);
                self.dispatcher
                    .begin_shutdown(&mut self.protocol, deadline_ns)
            }
            Poll::Ready(_) => {
                for request in self.request_batch.drain(..) {
                    self.dispatcher.on_request(&mut self.protocol, request);
                }
                if self.dispatcher.is_shutting_down() {
                    self.queue.close();
                }
                Progress::Made
            }
        }
    }

    /// Sets the alarm for the next timer or deadline, and returns `Ready` once the alarm has fired.
    fn poll_alarm(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let due_ns = self.dispatcher.due_ns(&self.protocol);
        let alarm = &mut self.alarm;
        if alarm.due_ns != Some(due_ns) {
            let wait = Duration::from_nanos(due_ns.saturating_sub(now_ns()));
            alarm.sleep.as_mut().set(sleep(wait));
            alarm.due_ns = Some(due_ns);
        }
        ready!(alarm.sleep.as_mut().poll(context));
        alarm.due_ns = None;
        Poll::Ready(())
    }
}

/// Makes a last attempt to close the sessions. Otherwise the cluster would keep them, and any locks that they hold,
/// until they expire.
///
/// This matters when a program exits: the runtime then drops this task before the task can shut down normally. Only the
/// bytes that the sockets accept immediately are sent.
impl Drop for Driver {
    fn drop(&mut self) {
        self.dispatcher.begin_shutdown(&mut self.protocol, 0);
        self.sockets.flush(&mut self.protocol);
    }
}
