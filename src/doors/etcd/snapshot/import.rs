//! Builds the state of a Margay keyspace (the state machine `kv`) from the data of etcd 3.4 to 3.7.
//!
//! The input is either a snapshot, or the file `db` of a stopped etcd member. Both are bbolt databases, whose tables
//! are called *buckets*. Only a snapshot ends with a SHA-256.

use super::member_log::AppliedIndex;
use super::reader::{Reader, Result, SnapshotError, damaged};
use super::schema::{
    ALARMS, AUTH, AUTH_ENABLED, AUTH_REVISION, COMPACTION_KEYS, HASH_BYTES, KEYS, LEASES, MEMBERS,
    META, ROLES, USERS, parse_revision_key,
};
use crate::etcd::protocol::accounts::{StoredLease, StoredRole, StoredUser};
use crate::etcd::protocol::messages::{AlarmMember, KeyValue};
use margay_machine::{Encode, FrozenHost, Host};
use margay_resources::kv::{Access, Denial, Import, Limits, Manage, Pair, Permission, Refused};
use prost::Message;
use ring::digest::{Context, SHA256};
use std::collections::BTreeMap;
use std::fmt;
use std::io::{Read, Seek};

/// The newest storage version of etcd that can be imported.
const STORAGE_VERSION_MAX: (u64, u64) = (3, 7);

/// etcd's number for the alarm `CORRUPT`, which it raises if its members have different data.
const CORRUPT: i32 = 2;

/// The highest revision that can be imported. A restore can make the revision jump upward, so there must be room above
/// it.
const REVISION_MAX: u64 = 1 << 62;

/// The size limit of an imported keyspace is twice the size of its data, rounded up to a multiple of this constant. If
/// the default limit is higher, the default is used.
const LIMIT_STEP_BYTES: u64 = 1 << 30;

/// An opened etcd snapshot, or the file `db` of an etcd member. If the file has a hash, the hash has been verified.
pub struct SnapshotFile<F> {
    reader: Reader<F>,
    /// Maps each bucket's name to the record that locates the bucket in the file.
    buckets: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The entries of the bucket `meta`.
    meta: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The SHA-256 that was computed over the file's pages.
    hash: [u8; HASH_BYTES],
    /// Whether the file ends with a stored SHA-256.
    has_hash: bool,
}

/// The state that was built from an etcd snapshot, with a summary of the snapshot's contents.
#[non_exhaustive]
pub struct ImportedSnapshot {
    /// The state for a group that runs the state machine `kv`.
    pub state: FrozenHost,
    /// The revision that etcd had reached.
    pub revision: u64,
    /// etcd's compacted revision, which is the oldest revision that could still be read.
    pub compacted: u64,
    /// The number of keys.
    pub keys: u64,
    /// The number of leases.
    pub leases: u64,
    /// The number of users.
    pub users: u64,
    /// The number of roles.
    pub roles: u64,
    /// The number of voting members in the etcd cluster. It is 0 for a snapshot that Margay's etcd proxy has written.
    pub voters: usize,
    /// Whether callers must log in.
    pub is_auth_enabled: bool,
    /// The size of the imported data, as it counts towards the keyspace's size limit.
    pub bytes: u64,
    /// The size limit that was chosen for the keyspace.
    pub bytes_max: u64,
    /// Whether the file ends with a SHA-256. The file `db` of a member does not, so corruption in it may go unnoticed.
    pub has_hash: bool,
    /// Whether etcd had raised the alarm `CORRUPT`, which means that its members had different data.
    pub was_corrupt: bool,
}

impl<F> fmt::Debug for SnapshotFile<F> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("SnapshotFile")
            .field("has_hash", &self.has_hash)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for ImportedSnapshot {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Imported")
            .field("revision", &self.revision)
            .finish_non_exhaustive()
    }
}

impl<F: Read + Seek> SnapshotFile<F> {
    /// Opens a snapshot. Reads the whole file, and verifies its hash if it has one.
    ///
    /// # Errors
    /// Fails if the file cannot be read, is not an etcd snapshot, or is truncated or damaged.
    pub fn open(mut file: F) -> Result<Self> {
        let file_bytes = file.seek(std::io::SeekFrom::End(0))?;
        let mut reader = Reader::open(file, file_bytes)?;
        let trailing_bytes = file_bytes % reader.page_bytes();
        let (paged_bytes, has_hash) = (
            file_bytes - trailing_bytes,
            trailing_bytes == HASH_BYTES as u64,
        );
        if trailing_bytes != 0 && !has_hash {
            let missing_page_bytes = if trailing_bytes < HASH_BYTES as u64 {
                0
            } else {
                reader.page_bytes()
            };
            return Err(SnapshotError::CutShort(
                file_bytes,
                paged_bytes + missing_page_bytes + HASH_BYTES as u64,
            ));
        }
        let (file, mut hasher, mut piece) = (reader.file(), Context::new(&SHA256), Vec::new());
        file.rewind()?;
        let mut pages = file.by_ref().take(paged_bytes);
        while pages.by_ref().take(1 << 20).read_to_end(&mut piece)? > 0 {
            hasher.update(&piece);
            piece.clear();
        }
        let hash = hasher
            .finish()
            .as_ref()
            .try_into()
            .expect("SHA-256 has 32 bytes");
        file.take(trailing_bytes).read_to_end(&mut piece)?;
        if has_hash && piece != hash {
            return Err(damaged(
                "it has other bytes than etcd wrote: its SHA-256 differs",
            ));
        }
        let buckets = reader.buckets()?;
        if ![KEYS, META]
            .iter()
            .all(|it| buckets.contains_key(it.as_bytes()))
        {
            return Err(SnapshotError::NoSnapshot);
        }
        let mut opened = Self {
            reader,
            buckets,
            meta: BTreeMap::new(),
            hash,
            has_hash,
        };
        opened.meta = opened.read_bucket(META)?;
        Ok(opened)
    }

    /// For a member's file `db`, returns the index up to which the member had applied its Raft log. Returns `None` for
    /// a snapshot, which comes without a log.
    #[must_use]
    pub fn applied(&self) -> Option<AppliedIndex> {
        let index = self
            .meta
            .get(&b"consistent_index"[..])
            .and_then(|it| it.first_chunk());
        (!self.has_hash).then(|| AppliedIndex {
            index: index.map_or(0, |it| u64::from_be_bytes(*it)),
            is_exact: self.meta.contains_key(&b"term"[..]),
        })
    }

    /// Builds the state of the keyspace in memory. The same file always gives the same state.
    ///
    /// If `keeps_revision` is true, the keyspace continues at etcd's revision, with etcd's history. Otherwise the
    /// history is dropped, and the keyspace jumps to a far higher revision when it is restored.
    ///
    /// # Errors
    /// Fails if the file cannot be read, is damaged, comes from a newer etcd, or contains data that a keyspace cannot
    /// hold.
    pub fn import(mut self, keeps_revision: bool) -> Result<ImportedSnapshot> {
        let compacted = self.compacted()?;
        let mut import = Import::new(compacted, keeps_revision);
        let leases = self.decode_each(LEASES, |_, lease: StoredLease| {
            let remaining = if lease.remaining_ttl > 0 {
                lease.remaining_ttl
            } else {
                lease.ttl
            };
            let [ttl, remaining] = [lease.ttl, remaining].map(|it| u64::try_from(it).unwrap_or(0));
            import
                .add_lease(lease.id, ttl, remaining)
                .map_err(|_| damaged("a lease has no id of its own"))
        })?;
        self.decode_each(KEYS, |revision_key, pair: KeyValue| {
            add_change(&mut import, revision_key, &pair)
        })?;
        let roles = self.decode_each(ROLES, |_, role: StoredRole| add_role(&mut import, &role))?;
        let users = self.decode_each(USERS, |_, user: StoredUser| add_user(&mut import, &user))?;
        let auth = self.read_bucket(AUTH)?;
        let is_auth_enabled = auth
            .get(AUTH_ENABLED.as_bytes())
            .is_some_and(|it| *it == [1]);
        if is_auth_enabled {
            import
                .manage(&Manage::Enable)
                .map_err(|why| damaged(format!("it has authentication, but {why}")))?;
        }
        let auth_revision = auth
            .get(AUTH_REVISION.as_bytes())
            .and_then(|it| it.first_chunk());
        let account_changes =
            auth_revision.map_or(0, |it| u64::from_be_bytes(*it).saturating_sub(1));
        let is_corrupt =
            |key: &Vec<u8>| AlarmMember::decode(&key[..]).is_ok_and(|it| it.alarm == CORRUPT);
        let was_corrupt = self.read_bucket(ALARMS)?.keys().any(is_corrupt);
        let (revision, keys, bytes) = (import.revision(), import.key_count(), import.bytes());
        if revision.max(account_changes) > REVISION_MAX {
            return Err(SnapshotError::Unfit(
                "its revision leaves no room for later ones".to_owned(),
            ));
        }
        let (mut limits, mut options) = (Limits::default(), Vec::new());
        limits.bytes_max = limits
            .bytes_max
            .max((2 * bytes).next_multiple_of(LIMIT_STEP_BYTES));
        Encode::encode(&limits, &mut options);
        let id = u64::from_be_bytes(*self.hash.first_chunk().expect("it has 32 bytes"));
        let host = Host::of_machine("kv", &options, import.finish(limits, id, account_changes));
        let state = host
            .expect("the options are its own")
            .freeze()
            .expect("it has not stopped");
        let (bytes_max, has_hash) = (limits.bytes_max, self.has_hash);
        Ok(ImportedSnapshot {
            voters: self.voters()?,
            state,
            revision,
            compacted,
            keys,
            leases,
            users,
            roles,
            is_auth_enabled,
            bytes,
            bytes_max,
            has_hash,
            was_corrupt,
        })
    }

    /// Counts the etcd members that are not learners.
    fn voters(&mut self) -> Result<usize> {
        let is_learner = |member: &[u8]| {
            serde_json::from_slice(member)
                .is_ok_and(|it: serde_json::Value| it["isLearner"] == true)
        };
        let members = self.read_bucket(MEMBERS)?;
        Ok(members.values().filter(|it| !is_learner(it)).count())
    }

    /// Returns the compacted revision. Also checks the file's storage version, and fails if it is too new or
    /// unreadable.
    fn compacted(&self) -> Result<u64> {
        let meta = &self.meta;
        if let Some(version) = meta
            .get(&b"storageVersion"[..])
            .map(|it| String::from_utf8_lossy(it))
        {
            let mut numbers = version.split('.').map(|it| it.parse().ok());
            if numbers
                .next()
                .flatten()
                .zip(numbers.next().flatten())
                .is_none_or(|it| it > STORAGE_VERSION_MAX)
            {
                let version = version.escape_debug();
                return Err(SnapshotError::Unfit(format!(
                    "it is of etcd {version}, and Margay reads those up to 3.7"
                )));
            }
        }
        let mut compactions = COMPACTION_KEYS
            .iter()
            .filter_map(|it| meta.get(it.as_bytes()));
        let greatest = compactions.try_fold(0, |greatest, compaction| {
            Some(parse_revision_key(compaction)?.0.max(greatest))
        });
        greatest.ok_or_else(|| damaged("its compacted revision cannot be read"))
    }

    /// Returns all entries of a bucket. A missing bucket counts as empty.
    fn read_bucket(&mut self, name: &str) -> Result<BTreeMap<Vec<u8>, Vec<u8>>> {
        let mut all = BTreeMap::new();
        self.walk(name, |key, value| {
            Ok(_ = all.insert(key.to_vec(), value.to_vec()))
        })?;
        Ok(all)
    }

    /// Decodes each value of a bucket, and passes it to `handle` with its key. Returns the number of entries.
    fn decode_each<M: Message + Default>(
        &mut self,
        name: &str,
        mut handle: impl FnMut(&[u8], M) -> Result<()>,
    ) -> Result<u64> {
        let mut count = 0;
        self.walk(name, |key, value| {
            count += 1;
            handle(
                key,
                M::decode(value)
                    .map_err(|_| damaged(format!("a record of the bucket `{name}` is damaged")))?,
            )
        })?;
        Ok(count)
    }

    fn walk(
        &mut self,
        name: &str,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<()>,
    ) -> Result<()> {
        let bucket = self.buckets.get(name.as_bytes());
        bucket.map_or(Ok(()), |it| {
            self.reader.walk(it, &mut |_, key, value| visit(key, value))
        })
    }
}

/// Imports one entry of the bucket `key`, which is a put or a deletion. `revision_key` is the entry's key in the
/// bucket, and `stored` has the key that clients see.
fn add_change(import: &mut Import, revision_key: &[u8], stored: &KeyValue) -> Result<()> {
    let (revision, is_deletion) = parse_revision_key(revision_key)
        .ok_or_else(|| damaged("the revision of a key cannot be read"))?;
    let mut pair = Pair::deleted(&stored.key, revision);
    let is_consistent = stored.mod_revision.cast_unsigned() == revision
        && (1..=stored.mod_revision).contains(&stored.create_revision)
        && (1..=REVISION_MAX).contains(&stored.version.cast_unsigned());
    if stored.key.is_empty() || !(is_deletion || is_consistent) {
        return Err(damaged(format!("a key of revision {revision} is damaged")));
    }
    if !is_deletion {
        (pair.created, pair.version) = (
            stored.create_revision.cast_unsigned(),
            stored.version.cast_unsigned(),
        );
        (pair.lease, pair.value) = (stored.lease, &stored.value);
    }
    import.add_change(&pair).map_err(|why| match why == Refused::TooLarge {
        true => SnapshotError::Unfit(format!(
            "a key of revision {revision} has {} bytes, and a keyspace takes 120 KiB: delete it, and compact",
            stored.key.len()
        )),
        false => damaged("a key has the revision 0"),
    })
}

/// Imports a role. Older versions of etcd may have stored permissions that need special treatment:
///
/// * There may be several permissions for the same range. They are merged into one.
/// * A permission may allow nothing, for example because its start key is empty. It is skipped.
pub(super) fn add_role(import: &mut Import, role: &StoredRole) -> Result<()> {
    let cannot_import =
        |why| SnapshotError::Unfit(format!("the role {:?} cannot be taken: {why}", role.name));
    import
        .manage(&Manage::AddRole(&role.name))
        .map_err(cannot_import)?;
    let mut merged: BTreeMap<(Vec<u8>, Vec<u8>), Access> = BTreeMap::new();
    for Permission {
        access,
        key,
        range_end,
        ..
    } in role.permissions.iter().filter_map(|it| it.for_machine())
    {
        let merged_access = merged.entry((key, range_end)).or_insert(access);
        if *merged_access != access {
            *merged_access = Access::ReadWrite;
        }
    }
    merged
        .into_iter()
        .try_for_each(|((key, range_end), access)| {
            let change =
                Manage::GrantPermission(&role.name, Permission::new(access, key, range_end));
            ignore_denial(Denial::Unfit, import.manage(&change)).map_err(cannot_import)
        })
}

fn add_user(import: &mut Import, user: &StoredUser) -> Result<()> {
    let cannot_import =
        |why| SnapshotError::Unfit(format!("the user {:?} cannot be taken: {why}", user.name));
    let has_password = user.options.as_ref().is_none_or(|it| !it.no_password);
    import
        .manage(&Manage::AddUser(
            &user.name,
            has_password.then_some(&user.password),
        ))
        .map_err(cannot_import)?;
    let mut roles = user.roles.iter();
    roles.try_for_each(|role| {
        ignore_denial(
            Denial::NoRole,
            import.manage(&Manage::GrantRole(&user.name, role)),
        )
        .map_err(cannot_import)
    })
}

/// Returns `result`, but turns the error `ignored` into success. This skips grants that had no effect in etcd either,
/// such as the grant of a role that does not exist.
fn ignore_denial(
    ignored: Denial,
    result: std::result::Result<(), Refused>,
) -> std::result::Result<(), Refused> {
    result.or_else(|why| {
        if why == ignored.into() {
            Ok(())
        } else {
            Err(why)
        }
    })
}
