//! Streams the *store* (the keyspace behind the etcd proxy) to a client as an etcd snapshot, while writes continue. The
//! snapshot is a bbolt database file, whose tables are called *buckets*.
//!
//! The file's layout depends on the size of every entry. To avoid keeping all values in memory or on disk, the export
//! reads the store's history twice. The first pass collects the key and the size of each version of each key, and keeps
//! the short values. The second pass fetches the other values in the order of the file.
//!
//! The export *pins* the history, which keeps it readable even if it is compacted. A compaction can still make the
//! export fail, for example in these cases:
//!
//! * The store is nearly full, and therefore ignores pins.
//! * The store has no leader, so no pin can be set (see the module `stale`).

use super::schema::{
    ALARMS, AUTH, AUTH_ENABLED, AUTH_REVISION, COMPACTION_KEYS, HASH_BYTES, KEYS, LEASES, META,
    ROLES, USERS, revision_key,
};
use super::stale;
use super::writer::{Buckets, Entry, Layout};
use crate::etcd::failure::{COMPACTED, Code, Failure, GONE, NO_ROLE, NO_USER, Result};
use crate::etcd::limits::{SMALL_BYTES_MAX, STALL_TIMEOUT};
use crate::etcd::maintenance::VERSION;
use crate::etcd::protocol::ResponseWriter;
use crate::etcd::protocol::accounts::{StoredLease, StoredRole, StoredUser, UserOptions};
use crate::etcd::protocol::messages::{KeyValue, ResponseHeader, SnapshotResponse};
use crate::etcd::range::{key_value, with_full_value};
use crate::etcd::store::Store;
use crate::etcd::store_access::{ReadSource, StoreAccess};
use crate::etcd::{auth, lease};
use crate::memory_pool::Reservation;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use margay_client::QueryLevel;
use margay_resources::kv::{
    As, At, Changes, Keys, Names, Overview, Pair, PasswordOf, Pin, Position, Range, TTL_SECONDS_MIN,
};
use prost::Message;
use prost::encoding::encoded_len_varint;
use ring::digest::{Context, SHA256};
use std::collections::BTreeMap;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// The first pass keeps values up to this size in memory, because a separate query for such a value would cost more.
const KEPT_VALUE_BYTES_MAX: u32 = 64;

/// The maximum number of values that are fetched concurrently.
const BATCH_VALUES_MAX: usize = 256;
/// A batch of concurrently fetched values is complete once it has this many bytes.
const BATCH_BYTES: usize = 4 << 20;

/// The number of file bytes in one response message. Such a message is small enough to need no memory reservation.
const BLOB_BYTES: usize = SMALL_BYTES_MAX - 1_024;

/// The maximum number of attempts to read the users and roles. An attempt fails if they change meanwhile.
const ACCOUNT_ATTEMPTS: usize = 5;

/// A version of a key.
struct KeyVersion {
    position: Position,
    is_deletion: bool,
    /// Where the version's encoded `KeyValue` is in [`Listing::records`]. That encoding lacks the value if
    /// `missing_bytes` is not 0.
    record: std::ops::Range<usize>,
    /// The length of the value if the second pass must fetch it, and otherwise 0.
    missing_bytes: u32,
}

impl KeyVersion {
    /// Returns the size of the encoded `KeyValue`, including its value.
    fn bytes(&self) -> usize {
        match self.missing_bytes {
            0 => self.record.len(),
            bytes => self.record.len() + 1 + encoded_len_varint(bytes.into()) + bytes as usize,
        }
    }
}

/// The result of the first pass: all key versions that go into the snapshot.
#[derive(Default)]
struct Listing {
    versions: Vec<KeyVersion>,
    /// The encoded `KeyValue` of each version, back to back. Values above `KEPT_VALUE_BYTES_MAX` are left out.
    records: Vec<u8>,
}

/// Answers etcd's `Snapshot` call.
pub(in crate::etcd) async fn send(
    access: StoreAccess<'_>,
    writer: &mut ResponseWriter,
) -> Result<()> {
    access.require_version_3().await?;
    let (store, sessions) = (access.store, access.store.sessions());
    // The pin belongs to this session. Dropping the session closes it, and releases the pin.
    let session;
    let (source, revision, history_start) = if store.situation().is_some() {
        session = sessions.reads.open().await?;
        let pinned = session.call(&As(access.caller, Pin(true))).await??;
        (ReadSource::Session(&session), pinned.revision, pinned.from)
    } else {
        let source = ReadSource::Replica(&sessions.replica);
        let (revision, history_start) = stale::begin_export(access, source).await?;
        (source, revision, history_start)
    };
    let mut export = Export {
        store,
        source,
        revision,
        history_start,
        reservation: store.pool.reserve(),
    };
    export
        .send(writer)
        .await
        .map_err(|failure| match failure == COMPACTED {
            true => Failure::new(
                Code::Unavailable,
                "the store is nearly full, and was compacted during the snapshot: repeat it",
            ),
            false => failure,
        })
}

struct Export<'a> {
    store: &'a Store,
    source: ReadSource<'a>,
    /// The revision that the snapshot shows.
    revision: u64,
    /// The position of the oldest change that the store's history still has.
    history_start: Position,
    reservation: Reservation,
}

impl Export<'_> {
    async fn send(&mut self, writer: &mut ResponseWriter) -> Result<()> {
        // The store keeps no history of leases, users and roles. Read them first, so that they are as close as possible
        // to the snapshot's revision.
        let leases = lease::ids_and_ttls(
            StoreAccess::as_owner(self.store),
            self.source,
            &mut self.reservation,
        )
        .await?;
        let (mut small_buckets, mut leases) =
            (self.read_accounts().await?, BTreeMap::from_iter(leases));
        let mut listing = self.list_versions(&mut leases).await?;
        let lease_entry = |(id, ttl): (i64, u64)| {
            (
                id.to_be_bytes().to_vec(),
                StoredLease {
                    id,
                    ttl: ttl.cast_signed(),
                    remaining_ttl: 0,
                }
                .encode_to_vec(),
            )
        };
        small_buckets.insert(LEASES, leases.into_iter().map(lease_entry).collect());
        add_meta(&mut small_buckets, self.revision, self.history_start);
        let planned = spawn_blocking(move || {
            listing.versions.sort_unstable_by_key(|it| it.position);
            let entry = |index: usize| {
                let it: &KeyVersion = &listing.versions[index];
                (revision_key(it.position, it.is_deletion), it.bytes())
            };
            (
                Layout::plan(KEYS, listing.versions.len(), entry, small_buckets),
                listing,
            )
        });
        let (layout, listing) = planned.await.map_err(|_| GONE)?;
        self.reservation
            .grow(layout.tail.len() + size_of_val(&layout.leaves[..]) + BATCH_BYTES)?;
        let mut file = FileSender {
            writer,
            header: self.store.header(self.revision),
            hash: Context::new(&SHA256),
            buffer: Vec::new(),
            left_bytes: layout.file_bytes,
        };
        file.write(&layout.head).await?;
        let (mut entries, mut read) = (Vec::new(), 0);
        for leaf in &layout.leaves {
            while read < leaf.entries.end {
                let batch = self.read_batch(&listing, read).await?;
                read += batch.len();
                entries.extend(batch);
            }
            file.write(&leaf.encode(entries.drain(..leaf.entries.len()).as_slice()))
                .await?;
        }
        file.write(&layout.tail).await?;
        file.finish().await
    }

    /// Runs the first pass. Lists the keys as they were at the start of the history, and then all changes up to the
    /// snapshot's revision.
    ///
    /// `leases` maps lease ids to TTLs. It was read after that revision, so it may lack the lease of a listed key. Such
    /// a lease is added with the minimum TTL.
    async fn list_versions(&mut self, leases: &mut BTreeMap<i64, u64>) -> Result<Listing> {
        let (owner, source) = (StoreAccess::as_owner(self.store), self.source);
        let (revision, history_start, mut listing) =
            (self.revision, self.history_start, Listing::default());
        // Maps a key to its lease if that lease is missing from `leases`. A later version of the key replaces or
        // removes the entry.
        let mut missing_leases: BTreeMap<Vec<u8>, i64> = BTreeMap::new();
        let mut add = |pair: &Pair<'_>, reservation: &mut Reservation| {
            match pair.lease == 0 || leases.contains_key(&pair.lease) {
                true => missing_leases.remove(pair.key),
                false => missing_leases.insert(pair.key.to_vec(), pair.lease),
            };
            listing.add(pair, reservation)
        };
        let mut next = Some(Vec::new());
        while let Some(first) = next {
            let mut range = Range::new(Keys::From(&[]));
            (range.at, range.from) = (At::Before(history_start), &first);
            let answer = owner.ask(source, range, QueryLevel::Sequential).await?;
            let page = answer.value()??;
            page.pairs
                .iter()
                .try_for_each(|it| add(it, &mut self.reservation))?;
            next = page.next.map(<[u8]>::to_vec);
        }
        let mut changes = Changes::new(Keys::From(&[]), history_start);
        (changes.through, changes.value_bytes_max) = (revision, KEPT_VALUE_BYTES_MAX);
        while changes.from.revision <= revision {
            let answer = owner.ask(source, changes, QueryLevel::Sequential).await?;
            let page = answer.value()??;
            page.changes
                .iter()
                .try_for_each(|it| add(&it.pair, &mut self.reservation))?;
            changes.from = page.next;
        }
        leases.extend(missing_leases.into_values().map(|id| (id, TTL_SECONDS_MIN)));
        Ok(listing)
    }

    /// Returns the file entries for a batch of versions, starting at index `first` of the listing.
    async fn read_batch(&self, listing: &Listing, first: usize) -> Result<Vec<Entry>> {
        let (mut bytes, mut reads) = (0, Vec::new());
        for version in listing.versions[first..].iter().take(BATCH_VALUES_MAX) {
            reads.push(self.read(version, &listing.records[version.record.clone()]));
            bytes += version.bytes();
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        stream::iter(reads)
            .buffered(BATCH_VALUES_MAX)
            .try_collect()
            .await
    }

    /// Returns the file entry for a version, and fetches its value if the first pass has left it out. For that fetch,
    /// `Pair::deleted` only serves to build a pair with an empty value.
    async fn read(&self, version: &KeyVersion, record: &[u8]) -> Result<Entry> {
        let key = revision_key(version.position, version.is_deletion);
        if version.missing_bytes == 0 {
            return Ok((key, record.to_vec()));
        }
        let mut full_record = KeyValue::decode(record).expect("the door has encoded it");
        let mut pair = Pair::deleted(&full_record.key, 0);
        (pair.position, pair.value_bytes) = (version.position, version.missing_bytes.into());
        full_record.value = with_full_value(self.store, self.source, &pair).await?.value;
        Ok((key, full_record.encode_to_vec()))
    }

    /// Returns the buckets for users, roles and the authentication settings.
    ///
    /// They take several queries to read. The read is repeated if a user or role disappears meanwhile, or if
    /// `rights_epoch` changes. That number increases with each change of users or roles.
    async fn read_accounts(&mut self) -> Result<Buckets> {
        for _ in 0..ACCOUNT_ATTEMPTS {
            let before = self.source.ask(&Overview).await?.value()?;
            let mut buckets = match self.users_and_roles().await {
                Err(failure) if failure == NO_USER || failure == NO_ROLE => continue,
                read => read?,
            };
            if self.source.ask(&Overview).await?.value()?.rights_epoch == before.rights_epoch {
                let revision = before
                    .account_changes
                    .saturating_add(1)
                    .to_be_bytes()
                    .to_vec();
                let entries = [
                    (AUTH_ENABLED.into(), vec![before.has_users.into()]),
                    (AUTH_REVISION.into(), revision),
                ];
                buckets.insert(AUTH, entries.into());
                return Ok(buckets);
            }
        }
        Err(Failure::new(
            Code::Unavailable,
            "users or roles kept changing during the snapshot: repeat it",
        ))
    }

    async fn users_and_roles(&mut self) -> Result<Buckets> {
        let (owner, mut users, mut roles) = (
            StoreAccess::as_owner(self.store),
            BTreeMap::new(),
            BTreeMap::new(),
        );
        for name in auth::all_names(
            owner,
            self.source,
            |it| Names::UsersAfter(it),
            &mut self.reservation,
        )
        .await?
        {
            let hash = match self.source {
                ReadSource::Session(it) => it.call(&As(owner.caller, PasswordOf(&name))).await??,
                ReadSource::Replica(_) => stale::password_of(self.source, &name).await?,
            };
            let user = StoredUser {
                options: Some(UserOptions {
                    no_password: hash.is_none(),
                }),
                password: hash.unwrap_or_default().into(),
                roles: auth::names(owner, self.source, Names::RolesOf(&name)).await?,
                name,
            };
            self.reservation.grow(2 * user.encoded_len())?;
            users.insert(user.name.clone().into_bytes(), user.encode_to_vec());
        }
        for name in auth::all_names(
            owner,
            self.source,
            |it| Names::RolesAfter(it),
            &mut self.reservation,
        )
        .await?
        {
            let role = StoredRole {
                permissions: auth::permissions(owner, self.source, &name).await?,
                name,
            };
            self.reservation.grow(2 * role.encoded_len())?;
            roles.insert(role.name.clone().into_bytes(), role.encode_to_vec());
        }
        Ok([(USERS, users), (ROLES, roles)].into())
    }
}

impl Listing {
    /// Adds a version of a key. A pair with `version` 0 is a deletion.
    fn add(&mut self, pair: &Pair<'_>, reservation: &mut Reservation) -> Result<()> {
        // Skip the empty key, which etcd does not allow. Only Margay's own clients can create it.
        if pair.key.is_empty() {
            return Ok(());
        }
        let (is_kept, start) = (
            pair.value_bytes <= KEPT_VALUE_BYTES_MAX.into(),
            self.records.len(),
        );
        let mut record = key_value(
            pair,
            Bytes::copy_from_slice(if is_kept { pair.value } else { &[] }),
        );
        if pair.version == 0 {
            record.mod_revision = 0;
        }
        reservation.grow(size_of::<KeyVersion>() + record.encoded_len())?;
        record.encode(&mut self.records).expect("a vector grows");
        self.versions.push(KeyVersion {
            position: pair.position,
            is_deletion: pair.version == 0,
            record: start..self.records.len(),
            missing_bytes: if is_kept {
                0
            } else {
                u32::try_from(pair.value_bytes).expect("a value is one upload")
            },
        });
        Ok(())
    }
}

/// Adds the bucket `meta`, which holds the compacted revision. Also adds the empty buckets that etcd's tools expect.
/// The buckets for members can stay empty, because the tools fill them in during a restore.
fn add_meta(buckets: &mut Buckets, revision: u64, history_start: Position) {
    let compacted = revision_key(
        Position::new(history_start.revision.min(revision), 0),
        false,
    );
    let compactions = COMPACTION_KEYS
        .into_iter()
        .filter(|_| history_start.revision > 0);
    let mut meta: BTreeMap<Vec<u8>, Vec<u8>> = compactions
        .map(|it| (it.into(), compacted.clone()))
        .collect();
    // A file that has `term` but no `storageVersion` counts as written by etcd 3.5. Later versions upgrade such a file,
    // and 3.4 can read it too.
    meta.extend(["consistent_index", "term"].map(|it| (it.into(), 1_u64.to_be_bytes().to_vec())));
    buckets.insert(META, meta);
    buckets
        .extend([ALARMS, "cluster", "members", "members_removed"].map(|it| (it, BTreeMap::new())));
}

/// Sends the file to the client in messages of `BLOB_BYTES`, followed by its hash.
struct FileSender<'a> {
    writer: &'a mut ResponseWriter,
    header: Option<ResponseHeader>,
    hash: Context,
    buffer: Vec<u8>,
    /// The number of file bytes that remain to be sent, without the hash.
    left_bytes: usize,
}

impl FileSender<'_> {
    async fn write(&mut self, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            let (fitting, rest) = bytes.split_at(bytes.len().min(BLOB_BYTES - self.buffer.len()));
            self.buffer.extend_from_slice(fitting);
            bytes = rest;
            if self.buffer.len() == BLOB_BYTES {
                self.flush().await?;
            }
        }
        Ok(())
    }

    async fn finish(mut self) -> Result<()> {
        self.flush().await?;
        assert_eq!(self.left_bytes, 0, "the file has the size that was planned");
        let hash = self.hash.clone().finish();
        self.send(hash.as_ref()[..HASH_BYTES].to_vec()).await
    }

    async fn flush(&mut self) -> Result<()> {
        let blob = std::mem::replace(&mut self.buffer, Vec::with_capacity(BLOB_BYTES));
        self.hash.update(&blob);
        self.left_bytes -= blob.len();
        self.send(blob).await
    }

    /// Sends one message. Without the timeout, a client that stops reading could keep the history pinned forever.
    async fn send(&mut self, blob: Vec<u8>) -> Result<()> {
        let (remaining_bytes, version) = (self.left_bytes as u64, VERSION.to_owned());
        let response = SnapshotResponse {
            header: self.header.clone(),
            remaining_bytes,
            blob: blob.into(),
            version,
        };
        timeout(STALL_TIMEOUT, self.writer.send(response))
            .await
            .map_err(|_| GONE)?
    }
}
