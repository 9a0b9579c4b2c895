//! Lets a call to a *door* (Margay's etcd proxy) wait for a new poll of the replica on the door's node.
//!
//! A thread polls the replica periodically, so its result can be a little out of date. That matters after a change of
//! leader. `etcdctl move-leader` looks for the member that names itself as the leader, and fails if the old leader's
//! door has already noticed the change while the new leader's door has not. So a call can wake the thread early. One
//! poll serves all calls that arrived before that poll began.

use margay_client::clock::now_ns;
use std::sync::OnceLock;
use std::thread::Thread;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long a call waits for a new poll. If the node does not answer in time, the call uses the previous result.
const POLL_WAIT_MAX: Duration = Duration::from_secs(1);

/// Connects the polling thread with the calls that wait for its next result.
#[derive(Default)]
pub(super) struct PollTrigger {
    poller: OnceLock<Thread>,
    /// The time at which the last completed poll began.
    began_ns: watch::Sender<u64>,
}

impl PollTrigger {
    /// Registers the polling thread. That thread must pause with `park_timeout`, so that it can be woken.
    pub(super) fn set_poller(&self, poller: Thread) {
        self.poller.set(poller).expect("only one thread polls");
    }

    /// Called by the polling thread after it has stored the result of a poll that began at `began_ns`.
    pub(super) fn on_polled(&self, began_ns: u64) {
        self.began_ns.send_replace(began_ns);
    }

    /// Waits for the result of a poll that begins after this call, but at most for `POLL_WAIT_MAX`.
    pub(super) async fn await_new_poll(&self) {
        let (asked_ns, mut polls) = (now_ns(), self.began_ns.subscribe());
        if let Some(poller) = self.poller.get() {
            poller.unpark();
        }
        let polled = polls.wait_for(|began_ns| *began_ns >= asked_ns);
        let _ = timeout(POLL_WAIT_MAX, polled).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::pin::pin;
    use tokio::time::sleep;

    #[tokio::test(start_paused = true)]
    async fn a_poll_that_began_before_the_call_does_not_end_its_wait() {
        let trigger = PollTrigger::default();
        let earlier_ns = now_ns() - 1;
        let mut call = pin!(trigger.await_new_poll());
        assert_eq!(call.as_mut().now_or_never(), None);
        trigger.on_polled(earlier_ns);
        assert_eq!(call.as_mut().now_or_never(), None);
        trigger.on_polled(now_ns());
        assert_eq!(call.now_or_never(), Some(()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_stops_waiting_if_no_poll_completes() {
        let trigger = PollTrigger::default();
        let mut call = pin!(trigger.await_new_poll());
        assert_eq!(call.as_mut().now_or_never(), None);
        sleep(POLL_WAIT_MAX / 2).await;
        assert_eq!(call.as_mut().now_or_never(), None);
        sleep(POLL_WAIT_MAX).await;
        assert_eq!(call.now_or_never(), Some(()));
    }
}
