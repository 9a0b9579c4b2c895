//! How long a holder knows that it has its lock.
//!
//! A holder that is cut off is not told that its session has expired. So it confirms the lock again and again. After
//! each confirmation, the session lives for a whole timeout from the moment at which that was submitted.

use margay_client::Fate;
use margay_client::blocking::Client;
use margay_client::clock::now_ns;
use margay_client::typed::{Call, Session};
use margay_resources::lock::{Confirm, Locks};
use std::time::Duration;

/// Confirmations in one timeout.
const CONFIRMATIONS: u64 = 10;

/// What a holder knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Held,
    /// A fifth of the timeout is left: the command should end.
    Doubtful,
    /// Another session may have the lock any moment, for this reason.
    Lost(String),
}

/// A lock that was granted.
pub(super) struct Lease<'a> {
    client: Client,
    session: &'a Session<Locks>,
    fence: u64,
    timeout_ns: u64,
    /// When the last confirmation that succeeded was submitted.
    confirmed_ns: u64,
    under_way: Option<(u64, Call<bool>)>,
    refused: Option<String>,
}

impl<'a> Lease<'a> {
    /// Confirms a grant, which may have waited long in a stopped process.
    pub(super) fn new(
        client: &Client,
        session: &'a Session<Locks>,
        fence: u64,
        timeout_ms: u32,
    ) -> Self {
        let mut lease = Self {
            client: client.clone(),
            session,
            fence,
            timeout_ns: u64::from(timeout_ms) * 1_000_000,
            confirmed_ns: now_ns(),
            under_way: None,
            refused: None,
        };
        lease.submit();
        while lease.under_way.is_some() && lease.standing() == Standing::Held {
            lease.keep(Duration::from_millis(10));
        }
        lease
    }

    /// Confirms the lock when that is due. Takes at most `pause`.
    pub(super) fn keep(&mut self, pause: Duration) {
        let is_due = now_ns() - self.confirmed_ns >= self.timeout_ns / CONFIRMATIONS;
        if is_due && self.under_way.is_none() && self.refused.is_none() {
            self.submit();
        }
        let Some((submitted_ns, call)) = &mut self.under_way else {
            return std::thread::sleep(pause);
        };
        match call.wait(pause) {
            Fate::UnderWay(_) => return,
            Fate::Done(true) => self.confirmed_ns = *submitted_ns,
            Fate::Done(false) => {
                self.refused = Some("the cluster says that it is not held".to_owned())
            }
            Fate::NotSent(error) | Fate::Unknown(error) | Fate::OutputGone(error) => {
                self.refused = Some(error.to_string())
            }
            Fate::Refused(why) => self.refused = Some(why.to_string()),
        }
        self.under_way = None;
    }

    pub(super) fn standing(&self) -> Standing {
        let silent_ns = now_ns() - self.confirmed_ns;
        match &self.refused {
            Some(why) => Standing::Lost(why.clone()),
            None if silent_ns >= self.timeout_ns / 20 * 19 => {
                Standing::Lost(UNCONFIRMED.to_owned())
            }
            None if silent_ns >= self.timeout_ns / 5 * 4 => Standing::Doubtful,
            None => Standing::Held,
        }
    }

    /// When the command must be dead: after the lock counts as lost here, and before another session can have it.
    pub(super) fn end_ns(&self) -> u64 {
        self.confirmed_ns + self.timeout_ns / 25 * 24
    }

    fn submit(&mut self) {
        let submitted_ns = now_ns();
        match self
            .session
            .submit(&mut self.client, &Confirm { fence: self.fence })
        {
            Ok(call) => self.under_way = Some((submitted_ns, call)),
            Err(error) => self.refused = Some(error.to_string()),
        }
    }
}

/// Why a lock counts as lost although nobody has said so.
pub(super) const UNCONFIRMED: &str = "the cluster has not confirmed it within --ttl";
