//! Defines the TCP timeouts that detect a connection whose other side has disappeared without closing it.
//!
//! The other side disappears in this way when its computer loses power, a cable is cut, or a NAT forgets the
//! connection. On Linux, clients and servers set the same socket options.

use core::time::Duration;

/// The value of `TCP_USER_TIMEOUT` for connections to and between nodes. The kernel closes a connection in these cases:
///
/// * Sent data stays unacknowledged for this long.
/// * The other side's receive buffer stays full for this long while data waits to be sent. For example, the receiving
///   process is suspended.
/// * The connection is idle, nothing has arrived for this long, and at least one keep-alive probe is unanswered.
///
/// Operations on the socket then usually fail with `ETIMEDOUT` (tcp(7)). The kernel checks an idle connection only when
/// a probe is due, so it may close the connection up to one [`KEEPALIVE_INTERVAL`] late.
pub const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(5);

/// The time after which an idle connection is probed (`TCP_KEEPIDLE`, with `SO_KEEPALIVE`).
pub const KEEPALIVE_IDLE: Duration = Duration::from_secs(2);

/// The time between unanswered probes of an idle connection (`TCP_KEEPINTVL`).
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

const _: () = assert!(
    KEEPALIVE_IDLE.as_millis() + 2 * KEEPALIVE_INTERVAL.as_millis()
        < UNACKNOWLEDGED_MAX.as_millis(),
    "a probe may be lost, and its answer, without the connection being given up"
);
