//! Lengthens the timeouts of a door (the etcd proxy) for a cluster whose nodes are far apart.
//!
//! A door gives up on a silent leader quickly, so that lease renewals reach the next leader before the shortest lease
//! expires. But at a round trip of 300 ms, opening a TLS connection takes longer than that timeout, and the door would
//! never reach a distant leader.
//!
//! The cluster's election timeout indicates the distance, because the manual tells operators to set it to at least five
//! round trips. The door reads the election timeout once, at startup. Its connection for renewals then waits at least
//! that long for a silent leader.

use margay_client::operator::{Deadline, ask_cluster};
use margay_wire::admin::TimingRequest;
use std::time::Duration;

/// How long the connection for renewals waits for a silent leader when the nodes are close.
const RENEWAL_SILENCE_MIN: Duration = Duration::from_millis(500);
/// The time for opening a session, in election timeouts. Opening takes up to 25 round trips, including the connections
/// and the request for the cluster map, and an election timeout is at least five round trips.
const ELECTION_TIMEOUTS_PER_OPENING: u32 = 5;

/// The election timeout of a cluster, as the measure of how far apart its nodes are.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClusterLatency {
    election_timeout: Duration,
}

impl ClusterLatency {
    /// Asks the nodes at `addresses`, a comma-separated list, for their election timeout. Assumes close nodes if none
    /// answers.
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

    /// Returns how long opening a session in the cluster may take. That is `usual` unless the nodes are far apart.
    pub(super) fn opening_timeout(self, usual: Duration) -> Duration {
        usual.max(self.election_timeout * ELECTION_TIMEOUTS_PER_OPENING)
    }
}
