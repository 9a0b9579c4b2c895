//! The buckets and keys under which etcd stores its data in a snapshot.
//!
//! | bucket | key | value |
//! | --- | --- | --- |
//! | `key` | revision, `_`, number of the change, and `t` for a deletion | the pair |
//! | `meta` | `finishedCompactRev`, `scheduledCompactRev` | a revision, written like a key of `key` |
//! | `lease` | id | id, time to live, what was left of it |
//! | `members` | id | the member, as JSON |
//! | `auth` | `authEnabled`, `authRevision` | a byte, a number |
//! | `authUsers`, `authRoles` | name | the user, the role |
//!
//! Numbers in keys have eight bytes, the highest first. Values are messages of protobuf.

use margay_resources::kv::Position;

pub(super) const KEYS: &str = "key";
pub(super) const META: &str = "meta";
pub(super) const LEASES: &str = "lease";
pub(super) const AUTH: &str = "auth";
pub(super) const USERS: &str = "authUsers";
pub(super) const ROLES: &str = "authRoles";
pub(super) const MEMBERS: &str = "members";
pub(super) const ALARMS: &str = "alarm";

/// The keys of `meta` that have a compacted revision. A compaction that is only scheduled counts, too.
pub(super) const COMPACTIONS: [&str; 2] = ["finishedCompactRev", "scheduledCompactRev"];
pub(super) const AUTH_ENABLED: &str = "authEnabled";
pub(super) const AUTH_REVISION: &str = "authRevision";

/// The size of the SHA-256.
pub(super) const HASH_BYTES: usize = 32;

/// The key of a change in the bucket `key`.
pub(super) fn key_of(position: Position, is_deletion: bool) -> Vec<u8> {
    let mark: &[u8] = if is_deletion { b"t" } else { b"" };
    [
        &position.revision.to_be_bytes()[..],
        b"_",
        &u64::from(position.change).to_be_bytes(),
        mark,
    ]
    .concat()
}

/// The revision in such a key, and whether it is that of a deletion.
pub(super) fn read_key(key: &[u8]) -> Option<(u64, bool)> {
    let (revision, rest) = key.split_first_chunk()?;
    let revision = u64::try_from(i64::from_be_bytes(*revision)).ok()?;
    match rest.strip_prefix(b"_")?.get(8..)? {
        b"" => Some((revision, false)),
        b"t" => Some((revision, true)),
        _ => None,
    }
}
