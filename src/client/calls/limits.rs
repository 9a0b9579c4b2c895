//! Limits on the open calls of one client, which bound its memory use. Unless a limit says otherwise, a call that would
//! exceed it fails with `QueueFull` and is not sent. Many calls of `margay_client::Client` and
//! `margay_client::sync::Client` first wait for capacity, and fail with `TimedOut` if there is none in time.

/// The number of slots that are never reserved in the request queue of the client's driver (the thread or task that
/// does its I/O).
///
/// The queue has `SESSIONS_MAX` more slots. On Tokio, each session reserves one of those for its close request. Any
/// request can use a slot that is not reserved.
///
/// Test: `a_full_queue_refuses_at_once_and_nothing_of_it_is_sent`.
pub const REQUESTS_MAX: usize = 1_024;

/// The maximum number of sessions that are open, opening or closing. A session is needed for each lock, for each
/// consumer of a queue (`Taker`), and for each group in a watch.
///
/// At the limit, a call of `margay_client::Client` waits until its deadline for a session to end. The low-level
/// `margay_client::tokio::Client::open` and the blocking clients do not wait for that, and fail with `QueueFull`.
///
/// Test: `a_client_with_many_sessions_opens_no_more_until_one_has_ended`.
pub const SESSIONS_MAX: usize = 4_096;

/// The maximum number of commands of one session that wait to be sent. Commands wait while the session's window (its
/// limit on commands in flight) is full.
///
/// Test: `a_session_with_too_much_waiting_refuses_the_newest`.
pub const WAITING_COMMANDS_MAX: usize = 1_024;

/// The maximum total size, in bytes, of the commands of one session that wait to be sent.
///
/// Test: `what_waits_for_a_window_is_bounded_in_bytes`.
pub const WAITING_BYTES_MAX: usize = 8 << 20;

/// The maximum number of unanswered queries. Commands without a session, and the client's own requests for the identity
/// of a group, count as queries.
///
/// Test: `a_query_beside_too_many_without_an_answer_is_refused`.
pub const QUERIES_MAX: usize = 4_096;

/// The maximum number of calls that wait for the cluster map.
///
/// Test: `a_call_for_a_map_beside_too_many_that_wait_is_refused`.
pub const MAP_CALLS_MAX: usize = 256;

/// The maximum number of lost sessions for which the client remembers why they ended. A session is *lost* if it ends
/// without being closed by this client. Beyond this limit, the oldest reason is forgotten.
pub const ENDED_SESSIONS_MAX: usize = 4_096;

/// The maximum number of requests that the driver takes from its queue before it polls the sockets.
pub(crate) const REQUESTS_PER_TURN: usize = 128;

/// The capacity of the queue to the driver. On Tokio, each session reserves a slot for the request that closes it, so
/// that dropping a handle does not have to wait.
pub(crate) const QUEUE_CAPACITY: usize = REQUESTS_MAX + SESSIONS_MAX;

/// The maximum size, in bytes, of the unread events of one reader. Each event counts as its payload plus 64 bytes.
/// Beyond this limit, the oldest events are dropped, and the reader gets `EventError::Lost`.
///
/// Test: `a_program_that_never_reads_loses_the_oldest_events`.
pub const UNREAD_EVENT_BYTES_MAX: usize = 16 << 20;
