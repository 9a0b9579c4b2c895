//! Limits on the open calls of one client. Calls beyond a limit are refused as `QueueFull`, and were not sent.

/// Requests in the queue of the driver when all sessions are open. Each session fewer leaves room for one more.
/// Test: `a_full_queue_refuses_at_once_and_nothing_of_it_is_sent`.
pub const REQUESTS_MAX: usize = 1_024;

/// Sessions that are open, opening or closing. Each lock, taker and watched group has one. On Tokio, further ones wait
/// for their turn until their deadline.
/// Test: `a_client_with_many_sessions_opens_no_more_until_one_has_ended`.
pub const SESSIONS_MAX: usize = 4_096;

/// Commands of one session that wait for room in its window.
/// Test: `a_session_with_too_much_waiting_refuses_the_newest`.
pub const WAITING_COMMANDS_MAX: usize = 1_024;

/// Total bytes of the commands of one session that wait for room in its window.
/// Test: `what_waits_for_a_window_is_bounded_in_bytes`.
pub const WAITING_BYTES_MAX: usize = 8 << 20;

/// Queries that are not answered yet.
/// Test: `a_query_beside_too_many_without_an_answer_is_refused`.
pub const QUERIES_MAX: usize = 4_096;

/// Calls that wait for a map.
/// Test: `a_call_for_a_map_beside_too_many_that_wait_is_refused`.
pub const MAP_CALLS_MAX: usize = 256;

/// Lost sessions whose reason is remembered. Beyond this, the oldest is forgotten.
pub const ENDED_SESSIONS_MAX: usize = 4_096;

/// Requests that the driver takes before it polls the sockets.
pub(crate) const REQUESTS_PER_TURN: usize = 128;

/// Places in the queue. Each session reserves one for its end, so that a handle can be dropped without waiting.
pub(crate) const QUEUE_CAPACITY: usize = REQUESTS_MAX + SESSIONS_MAX;

/// Bytes of the events that one reader has not read yet; each counts 64 more than its payload. Beyond this, the reader
/// loses the oldest, and is told so: `EventError::Lost`.
/// Test: `a_program_that_never_reads_loses_the_oldest_events`.
pub const UNREAD_EVENT_BYTES_MAX: usize = 16 << 20;
