//! The buckets (tables) and keys under which etcd stores its data in a snapshot. These are the main ones:
//!
//! | bucket | key | value |
//! | --- | --- | --- |
//! | `key` | a revision key (see below) | a `KeyValue` |
//! | `meta` | `finishedCompactRev` or `scheduledCompactRev` | a revision key |
//! | `lease` | a lease id | the lease's id, TTL and remaining TTL |
//! | `members` | a member id | the member, as JSON |
//! | `auth` | `authEnabled` | one byte, 0 or 1 |
//! | `auth` | `authRevision` | a number |
//! | `authUsers` | a user name | the user |
//! | `authRoles` | a role name | the role |
//!
//! A *revision key* identifies one change. It consists of the revision, the character `_`, and the index of the change
//! within the revision. For a deletion, the character `t` follows.
//!
//! Revisions, indexes and lease ids in keys have eight bytes and are big-endian. The values in the buckets `key`,
//! `lease`, `authUsers` and `authRoles` are protobuf messages.

use margay_resources::kv::Position;

pub(super) const KEYS: &str = "key";
pub(super) const META: &str = "meta";
pub(super) const LEASES: &str = "lease";
pub(super) const AUTH: &str = "auth";
pub(super) const USERS: &str = "authUsers";
pub(super) const ROLES: &str = "authRoles";
pub(super) const MEMBERS: &str = "members";
pub(super) const ALARMS: &str = "alarm";

/// The keys in the bucket `meta` that hold the revisions of the last finished and the last scheduled compaction.
pub(super) const COMPACTION_KEYS: [&str; 2] = ["finishedCompactRev", "scheduledCompactRev"];
pub(super) const AUTH_ENABLED: &str = "authEnabled";
pub(super) const AUTH_REVISION: &str = "authRevision";

/// The size of the SHA-256 at the end of a snapshot.
pub(super) const HASH_BYTES: usize = 32;

/// Returns the revision key of the change at `position`.
pub(super) fn revision_key(position: Position, is_deletion: bool) -> Vec<u8> {
    let mark: &[u8] = if is_deletion { b"t" } else { b"" };
    [
        &position.revision.to_be_bytes()[..],
        b"_",
        &u64::from(position.change).to_be_bytes(),
        mark,
    ]
    .concat()
}

/// Parses a revision key. Returns the revision, and whether the change is a deletion.
pub(super) fn parse_revision_key(key: &[u8]) -> Option<(u64, bool)> {
    let (revision, rest) = key.split_first_chunk()?;
    let revision = u64::try_from(i64::from_be_bytes(*revision)).ok()?;
    match rest.strip_prefix(b"_")?.get(8..)? {
        b"" => Some((revision, false)),
        b"t" => Some((revision, true)),
        _ => None,
    }
}
