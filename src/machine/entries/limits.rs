//! Defines the limits on a group's sessions, cached outputs, events and timers.
//!
//! A limit changes the result of applying an entry, so all replicas must use the same values. The values in `Limits`
//! are therefore replicated: they are chosen when the group is created, changed by a settings entry, and stored in
//! every checkpoint (snapshot). The limits on events and timers are constants.
//!
//! A *cached output* is the result of a command. It is stored until the client acknowledges it or the session ends, so
//! that a retry gets the same result.
//!
//! A *pending event* is a notification from the state machine to a session. It is stored until a log entry records that
//! the client has received it. It can be dropped earlier, for example if the pending events are too many or too large,
//! or if it is older than the session's timeout.

use margay_types::SequenceNumber;
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The memory, in bytes, that is counted for each cached output in addition to the output itself.
pub const OUTPUT_OVERHEAD_BYTES: u64 = 72;
/// The maximum number of ended sessions that a group remembers, so that a late client learns how its session ended.
/// Beyond this number, the session that ended first is forgotten.
/// Test: `the_longest_ended_session_is_forgotten_first`.
pub const ENDED_SESSIONS_MAX: usize = 4_096;

/// The maximum size of an encoded event, in bytes. Publishing a larger event fails with `PublishError::TooLarge`.
/// Test: `an_event_that_is_too_large_or_for_nobody_is_an_error`.
pub const EVENT_BYTES_MAX: usize = 64 << 10;

/// The memory, in bytes, that is counted for each pending event in addition to its payload.
pub(crate) const EVENT_OVERHEAD_BYTES: u64 = 64;

/// The maximum number of events that are stored for one session until the log records their receipt. Beyond this
/// number, the oldest events are dropped. Test: `no_bound_on_events_ends_a_session`.
pub const PENDING_EVENTS_MAX: usize = 1_024;

/// The maximum total size of one session's pending (unacknowledged) events, in bytes. Beyond this size, the oldest
/// events are dropped. Test: `pending_events_are_bounded_in_bytes_for_a_session_and_for_all`.
pub const PENDING_EVENT_BYTES_MAX: u64 = 1 << 20;

/// The soft limit on the total size of the pending (unacknowledged) events of all sessions of a group, in bytes. While
/// the total is higher, each session is limited to at most an equal share of this size.
///
/// The total can stay above the limit for two reasons. A session's events are trimmed only when an entry concerns that
/// session. And a session's newest event is never trimmed. Test:
/// `pending_events_are_bounded_in_bytes_for_a_session_and_for_all`.
pub const GROUP_EVENT_BYTES_MAX: u64 = 256 << 20;

/// The maximum number of sessions that one entry can end for having too many pending events. This applies only before
/// cluster version `Rules::READERS`.
///
/// Any further session that overflows stays open for now, but receives no events newer than those that it has lost. It
/// is checked again at its next event, command or keep-alive. Test:
/// `sessions_that_overflow_together_end_over_several_entries`.
pub(crate) const OVERFLOWS_PER_ENTRY_MAX: usize = 64;

/// The maximum number of timers in a group. Scheduling another one fails with `TimerError::TooMany`.
/// Test: `a_million_timers_are_too_many`.
pub const TIMERS_MAX: usize = 250_000;

/// The maximum number of timers that fire at one entry. The remaining due timers fire at the following entries.
///
/// The number is small because other groups on the same thread have to wait while the timers of an entry fire. Test:
/// `a_backlog_of_timers_keeps_its_order_through_a_checkpoint`.
pub const TIMERS_PER_ENTRY_MAX: usize = 32;

/// The maximum delay and period of a timer, in nanoseconds (100 years). Scheduling a longer one fails with
/// `TimerError::TooFar`. Test: `a_timer_a_thousand_years_ahead_is_an_error`.
pub const TIMER_NS_MAX: u64 = 100 * 365 * 24 * 3_600 * 1_000_000_000;

/// The minimum period of a timer, in nanoseconds. It is also the minimum delay of a timer that is set while another
/// timer fires. Shorter values are rounded up, so that timers cannot keep a group busy without time passing. Test:
/// `a_timer_that_sets_itself_waits_ten_milliseconds`.
pub const TIMER_NS_MIN: u64 = 10_000_000;

/// The default of `Limits::window`. It is a `u16` because a command's header has 16 bits for the distance to the oldest
/// unacknowledged command.
const SESSION_WINDOW: u16 = 1_024;
/// The default of `Limits::sessions_max`.
const SESSIONS_MAX: u32 = 200_000;
/// The default of `Limits::session_cache_bytes_max`.
const SESSION_CACHE_BYTES_MAX: u64 = 4 << 20;
/// The default of `Limits::group_cache_bytes_max`.
const GROUP_CACHE_BYTES_MAX: u64 = 256 << 20;
/// The default of `Limits::output_bytes_max`.
const OUTPUT_BYTES_MAX: u32 = 64 << 10;

/// The limits on one group's sessions, and on the command outputs that are cached to answer retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of unacknowledged commands of one session. A command is unacknowledged until the client
    /// confirms that it has received the output. Further commands are refused with `WindowFull`. Test:
    /// `a_full_window_refuses_and_an_acknowledgement_opens_it`.
    pub window: u16,
    /// The maximum number of open sessions. Further sessions are refused with `TooManySessions`, normally by the leader
    /// and without appending an entry. The limit is checked again when an entry is applied. A session for an
    /// idempotency key is already refused at half of the limit. Tests:
    /// `a_full_group_opens_no_more_sessions_but_lets_one_be_replaced`,
    /// `a_full_group_refuses_sessions_without_an_entry`.
    pub sessions_max: u32,
    /// The maximum total size of one session's cached outputs, in bytes. If a command's output might not fit, the
    /// leader refuses the command with `WindowFull`, without appending it.
    /// Tests: `outputs_under_way_count_against_the_cache_before_anything_is_written`,
    /// `a_command_that_lets_go_of_outputs_has_their_room`.
    pub session_cache_bytes_max: u64,
    /// The maximum total size of the cached outputs of all sessions, in bytes. If a command's output might not fit, the
    /// leader refuses the command with `Overloaded`, without appending it. Two kinds of commands are refused before the
    /// cache is full: those with an idempotency key, and those whose session has many cached outputs.
    ///
    /// The limit is checked again when the entry is applied. A command that is refused at that point does not use up
    /// its sequence number. Tests:
    /// `outputs_of_all_sessions_under_way_count_against_the_cache_of_the_group`,
    /// `a_full_group_cache_refuses_and_leaves_the_number_free`.
    pub group_cache_bytes_max: u64,
    /// The maximum size of one output, in bytes. It applies even to a command for which the state machine declares a
    /// higher limit. A larger output is replaced by an error. Test:
    /// `an_output_above_the_limit_is_replaced_by_an_error_that_is_kept`.
    pub output_bytes_max: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            window: SESSION_WINDOW,
            sessions_max: SESSIONS_MAX,
            session_cache_bytes_max: SESSION_CACHE_BYTES_MAX,
            group_cache_bytes_max: GROUP_CACHE_BYTES_MAX,
            output_bytes_max: OUTPUT_BYTES_MAX,
        }
    }
}

impl Limits {
    /// Returns whether `sequence` is below `acknowledged_below + window`. `acknowledged_below` is the lowest sequence
    /// number whose output the session's client has not acknowledged.
    #[must_use]
    pub fn is_in_window(
        &self,
        sequence: SequenceNumber,
        acknowledged_below: SequenceNumber,
    ) -> bool {
        sequence.number()
            < acknowledged_below
                .number()
                .saturating_add(u64::from(self.window))
    }

    /// Returns whether these limits are valid. They must allow at least one session and one command, a session's cache
    /// must fit the largest output, and the group's cache must be at least as large as a session's.
    #[must_use]
    pub fn is_legal(&self) -> bool {
        let largest_output_bytes = u64::from(self.output_bytes_max) + OUTPUT_OVERHEAD_BYTES;
        self.window > 0
            && self.sessions_max > 0
            && self.session_cache_bytes_max >= largest_output_bytes
            && self.group_cache_bytes_max >= self.session_cache_bytes_max
    }
}

/// The encoding of `Limits` in a settings entry and in a checkpoint.
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
pub struct LimitsLayout {
    window: U32,
    sessions_max: U32,
    session_cache_bytes_max: U64,
    group_cache_bytes_max: U64,
    output_bytes_max: U32,
    zero: U32,
}

impl From<Limits> for LimitsLayout {
    fn from(limits: Limits) -> Self {
        Self {
            window: u32::from(limits.window).into(),
            sessions_max: limits.sessions_max.into(),
            session_cache_bytes_max: limits.session_cache_bytes_max.into(),
            group_cache_bytes_max: limits.group_cache_bytes_max.into(),
            output_bytes_max: limits.output_bytes_max.into(),
            zero: U32::ZERO,
        }
    }
}

impl LimitsLayout {
    /// Decodes the limits. Returns `None` if they are not valid.
    #[must_use]
    pub fn limits(&self) -> Option<Limits> {
        let limits = Limits {
            window: u16::try_from(self.window.get()).ok()?,
            sessions_max: self.sessions_max.get(),
            session_cache_bytes_max: self.session_cache_bytes_max.get(),
            group_cache_bytes_max: self.group_cache_bytes_max.get(),
            output_bytes_max: self.output_bytes_max.get(),
        };
        (limits.is_legal() && self.zero == U32::ZERO).then_some(limits)
    }
}
