//! Lengthens the timeouts of a door (the etcd proxy) for a cluster whose nodes are far apart.
//!
//! The door's connection for lease renewals normally gives up on a silent leader after `RENEWAL_SILENCE_MIN`, so that
//! renewals reach the next leader before the shortest lease expires. But with a round trip of 300 ms, opening a TLS
//! connection takes longer than that, and the door would never reach a distant leader.
//!
//! The manual tells operators to set the cluster's election timeout to at least five round trips, so that timeout is a
//! measure of the distance. The door reads it once, at startup. If it is longer than `RENEWAL_SILENCE_MIN`, the
//! connection for renewals waits one election timeout for a silent leader. The client library caps this wait at 2.5 s,
//! which is half of the session timeout.

use margay_client::operator::{Deadline, ask_cluster};
use margay_wire::admin::TimingRequest;
use std::time::Duration;

/// How long the connection for renewals waits for a silent leader when the nodes are close.
const RENEWAL_SILENCE_MIN: Duration = Duration::from_millis(500);
/// The minimum timeout for opening a session, in election timeouts. Opening takes up to 25 round trips, which includes
/// connecting and fetching the cluster map. Five election timeouts are enough, because each should cover five round
/// trips.
const ELECTION_TIMEOUTS_PER_OPENING: u32 = 5;

/// The election timeout of a cluster, as the measure of how far apart its nodes are.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClusterLatency {
    election_timeout: Duration,
}

impl ClusterLatency {
    /// Asks the nodes at `addresses`, a comma-separated list, for their election timeout. If none answers, the door's
    /// timeouts are not lengthened.
    pub(super) fn ask(addresses: &str, timeout: Duration) -> Self {
        let endpoints: Vec<String> = addresses.split(',').map(str::to_owned).collect();
        let timing = ask_cluster(
            &endpoints,
            &TimingRequest::default(),
            Deadline::after(timeout),
        );
        let election_timeout = Duration::from_millis(timing.map_or(0, |it| it.election_timeout_ms));
        Self { election_timeout }
    }

    /// Returns how long the connection for renewals waits for a silent leader.
    pub(super) fn renewal_silence(self) -> Duration {
        RENEWAL_SILENCE_MIN.max(self.election_timeout)
    }

    /// Returns the timeout for opening a session in the cluster: `usual`, or longer if the nodes are far apart.
    pub(super) fn opening_timeout(self, usual: Duration) -> Duration {
        usual.max(self.election_timeout * ELECTION_TIMEOUTS_PER_OPENING)
    }
}
