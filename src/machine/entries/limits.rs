//! What a group allows its sessions. These change what apply does, so they are replicated: chosen
//! when the group is created, changed by a settings entry, and part of every checkpoint.

use margay_types::SequenceNumber;
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The memory that a cached output needs in addition to its bytes.
pub const OUTPUT_OVERHEAD_BYTES: u64 = 72;
/// The number of ended sessions that are remembered, so that a late client learns how its session ended. Beyond that,
/// the one that ended first is forgotten. Test: `the_longest_ended_session_is_forgotten_first`.
pub const ENDED_SESSIONS_MAX: usize = 4_096;

/// The largest encoded event. A larger one is not published: `PublishError::TooLarge`.
/// Test: `an_event_that_is_too_large_or_for_nobody_is_an_error`.
pub const EVENT_BYTES_MAX: usize = 64 << 10;

/// The memory that a pending event needs in addition to its bytes.
pub(crate) const EVENT_OVERHEAD_BYTES: u64 = 64;

/// Events that are kept for a session until the log says that it has received them. Beyond that, the oldest
/// are dropped. Test: `no_bound_on_events_ends_a_session`.
pub const PENDING_EVENTS_MAX: usize = 1_024;

/// The same limit, in bytes. Test: `pending_events_are_bounded_in_bytes_for_a_session_and_for_all`.
pub const PENDING_EVENT_BYTES_MAX: u64 = 1 << 20;

/// Bytes of the pending events of all sessions. Beyond that, each session may only have an equal share of them.
/// A session is cut back only by an entry that concerns it, and keeps its newest event. So the sum can be higher.
/// Test: `pending_events_are_bounded_in_bytes_for_a_session_and_for_all`.
pub const GROUP_EVENT_BYTES_MAX: u64 = 256 << 20;

/// Sessions that one entry ends because of their events. Others that overflow get no events behind their loss, and end
/// at their next event, command or refresh. Test: `sessions_that_overflow_together_end_over_several_entries`.
pub(crate) const OVERFLOWS_PER_ENTRY_MAX: usize = 64;

/// Timers of a group. Further ones are not set: `TimerError::TooMany`. Test: `a_million_timers_are_too_many`.
pub const TIMERS_MAX: usize = 250_000;

/// Timers that fire at one entry. The others fire at the next entries, which the leader appends at once.
/// They are few, because the commands of other groups wait for one such entry in each round trip.
/// Test: `a_backlog_of_timers_keeps_its_order_through_a_checkpoint`.
pub const TIMERS_PER_ENTRY_MAX: usize = 32;

/// The longest delay and period of a timer: 100 years. A longer one is not set: `TimerError::TooFar`.
/// Test: `a_timer_a_thousand_years_ahead_is_an_error`.
pub const TIMER_NS_MAX: u64 = 100 * 365 * 24 * 3_600 * 1_000_000_000;

/// The shortest period, and the shortest delay of a timer that another timer sets. Shorter ones are raised to it, so
/// that timers cannot keep a group busy without time passing. Test: `a_timer_that_sets_itself_waits_ten_milliseconds`.
pub const TIMER_NS_MIN: u64 = 10_000_000;

/// Commands of a session that were issued and not acknowledged, at first; as wide as the distance in a command.
const SESSION_WINDOW: u16 = 1_024;
/// Sessions of a group, at first.
const SESSIONS_MAX: u32 = 200_000;
/// Bytes of outputs kept for one session, at first.
const SESSION_CACHE_BYTES_MAX: u64 = 4 << 20;
/// Bytes of outputs kept for all sessions of a group, at first.
const GROUP_CACHE_BYTES_MAX: u64 = 256 << 20;
/// Largest output, at first.
const OUTPUT_BYTES_MAX: u32 = 64 << 10;

/// The limits of one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The most commands of a session that are sent but not acknowledged. Further ones are refused: `WindowFull`.
    /// Test: `a_full_window_refuses_and_an_acknowledgement_opens_it`.
    pub window: u16,
    /// The most sessions. Further ones are refused before anything is written: `TooManySessions`.
    /// Tests: `a_full_group_opens_no_more_sessions_but_lets_one_be_replaced`,
    /// `a_full_group_refuses_sessions_without_an_entry`.
    pub sessions_max: u32,
    /// The most bytes of outputs kept for a session. Commands whose outputs may not fit are refused before anything is
    /// written: `WindowFull`.
    /// Tests: `outputs_under_way_count_against_the_cache_before_anything_is_written`,
    /// `a_command_that_lets_go_of_outputs_has_their_room`.
    pub session_cache_bytes_max: u64,
    /// The most bytes of outputs kept for all sessions. Commands whose outputs may not fit are refused before anything
    /// is written: `Overloaded`. If a command is refused while it is applied, its sequence number can be used again.
    /// Tests: `outputs_of_all_sessions_under_way_count_against_the_cache_of_the_group`,
    /// `a_full_group_cache_refuses_and_leaves_the_number_free`.
    pub group_cache_bytes_max: u64,
    /// The largest output, whatever an operation declares. An error replaces a larger one.
    /// Test: `an_output_above_the_limit_is_replaced_by_an_error_that_is_kept`.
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
    /// May a command with this number run, when outputs below `acknowledged_below` are not needed?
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

    /// Can a group live with these?
    #[must_use]
    pub fn is_legal(&self) -> bool {
        let largest = u64::from(self.output_bytes_max) + OUTPUT_OVERHEAD_BYTES;
        self.window > 0
            && self.sessions_max > 0
            && self.session_cache_bytes_max >= largest
            && self.group_cache_bytes_max >= self.session_cache_bytes_max
    }
}

/// Limits as a settings entry and a checkpoint carry them.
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
    /// The limits, if a group can live with them.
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
