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
