//! Defines the limits of the audit log, the limit on the sessions of one principal, and the threshold at which a group
//! is reported as full. A *principal* is the name in a client's certificate.

/// Maximum number of records in a cluster's audit log. At the limit, the principal with the most records loses its
/// oldest record. Before version 11 of the cluster's metadata machine, the oldest record of all is dropped instead.
/// Test: `the_audit_keeps_each_record_once_and_only_the_newest`.
pub const AUDIT_RECORDS_MAX: u64 = 4_096;
/// Maximum number of audit records that wait at a node until group 0 (the cluster's metadata group) has stored them.
/// Further records are only counted, and the count becomes a record of its own.
/// Test: `actions_without_a_quorum_are_audited_later_and_those_beyond_the_limit_are_counted`.
pub const AUDIT_WAITING_MAX: usize = 256;
/// Time after which a node resends the audit records that group 0 has not stored.
pub const AUDIT_REPEAT_NS: u64 = 1_000_000_000;
/// One principal may have at most a group's session limit, minus `1 / SESSIONS_RESERVED_DIVISOR` of that limit. This
/// leaves sessions for other principals. Further sessions are refused with `TooManySessions`.
/// Test: `one_principal_cannot_take_all_sessions_of_a_group`.
pub const SESSIONS_RESERVED_DIVISOR: u32 = 4;
/// `margay health` reports a group as full when its state has reached this fraction of any of the state machine's
/// limits.
/// Test: `health_tells_that_a_store_is_full_until_it_has_room`.
pub const FULL_RATIO: f64 = 0.95;
