//! Limits of what principals can take, and of what is remembered of them.

/// Most records in the audit of a cluster. Then the principal with the most loses its oldest.
/// Test: `the_audit_keeps_each_record_once_and_only_the_newest`.
pub const AUDIT_RECORDS_MAX: u64 = 4_096;
/// Most records that wait at a node for group 0. Further ones are only counted, in a record of their own.
/// Test: `actions_without_a_quorum_are_audited_later_and_those_beyond_the_limit_are_counted`.
pub const AUDIT_WAITING_MAX: usize = 256;
/// After this time a node sends records again that group 0 has not stored.
pub const AUDIT_REPEAT_NS: u64 = 1_000_000_000;
/// A principal leaves one in so many places for sessions of a group to the others. Then it gets `TooManySessions`.
/// Test: `one_principal_cannot_take_all_sessions_of_a_group`.
pub const SESSIONS_RESERVED_SHARE: u32 = 4;
/// From this share of its machine's limit on, `health` calls a group full.
/// Test: `health_tells_that_a_store_is_full_until_it_has_room`.
pub const FULL_RATIO: f64 = 0.95;
