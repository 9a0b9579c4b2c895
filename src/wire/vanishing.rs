//! Defines the TCP timeouts that detect a connection whose other side has disappeared without closing it.
//!
//! That happens when a computer loses power, a cable is cut, or a NAT forgets the connection. Clients and servers set
//! the same socket options.

use core::time::Duration;

/// The value of `TCP_USER_TIMEOUT` for connections to and between nodes. If the other side acknowledges nothing for
/// this long, the kernel closes the connection, and operations on the socket usually fail with `ETIMEDOUT` (tcp(7)).
/// The same happens if the other side stops reading until its receive buffer is full, for example because its process
/// is suspended.
///
/// The limit also applies to idle connections. The kernel closes one if nothing has arrived for this long and at least
/// one keep-alive probe is unanswered. So a half-open connection remains for at most this long plus one
/// [`KEEPALIVE_INTERVAL`].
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
