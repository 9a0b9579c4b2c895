//! etcd's snapshots: a file of bbolt, followed by its SHA-256.
//!
//! ```text
//!   file ── reader ── import ──> a state that `margay restore` installs
//!   store ── export ── writer ──> the stream of `etcdctl snapshot save`
//! ```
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

mod export;
mod import;
mod member_log;
mod pages;
mod reader;
mod stale;
#[cfg(test)]
mod tests;
mod writer;

use margay_resources::kv::Position;

pub(super) use export::send;
pub use import::{ImportedSnapshot, SnapshotFile};
pub use member_log::{AppliedIndex, MemberLog};
pub use reader::SnapshotError;

const KEYS: &str = "key";
const META: &str = "meta";
const LEASES: &str = "lease";
const AUTH: &str = "auth";
const USERS: &str = "authUsers";
const ROLES: &str = "authRoles";
const MEMBERS: &str = "members";
const ALARMS: &str = "alarm";

/// The keys of `meta` that have a compacted revision. A compaction that is only scheduled counts, too.
const COMPACTIONS: [&str; 2] = ["finishedCompactRev", "scheduledCompactRev"];
const AUTH_ENABLED: &str = "authEnabled";
const AUTH_REVISION: &str = "authRevision";

/// The size of the SHA-256.
const HASH_BYTES: usize = 32;

/// The key of a change in the bucket `key`.
fn key_of(position: Position, is_deletion: bool) -> Vec<u8> {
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
fn read_key(key: &[u8]) -> Option<(u64, bool)> {
    let (revision, rest) = key.split_first_chunk()?;
    let revision = u64::try_from(i64::from_be_bytes(*revision)).ok()?;
    match rest.strip_prefix(b"_")?.get(8..)? {
        b"" => Some((revision, false)),
        b"t" => Some((revision, true)),
        _ => None,
    }
}
