//! A state machine that maps byte keys to byte values.
//!
//! The version of a value is the serial number of the log entry that wrote it. A serial number is like a log index, but
//! does not repeat even after a restore from a backup. So versions increase across all keys, and no version is used
//! twice.
//!
//! **The size is limited.** The whole state is in memory, so the map counts the bytes of its keys and values. A write
//! that would grow the state past [`Limits::state_bytes_max`] changes nothing and returns [`Full`]. A full map still
//! accepts reads, deletes, and writes that do not make a value longer.
//!
//! All replicas agree on whether the map is full, because the limit is replicated and the count depends only on the log
//! entries. A checkpoint does not contain the count; a restored map computes it again.

mod catch_up;
mod change;
mod list;
mod state;
mod watch;
mod watchers;

pub use crate::shared_bytes::SharedBytes;
pub use catch_up::{ChangedAfter, ChangedPage, Deletion, DeletionsAfter};
pub use change::Change;
pub use list::{List, Listed, Page};
pub use state::{ENTRY_OVERHEAD_BYTES, State, Versioned};
pub use watch::{
    DeletedAfter, KEY_WATCHES_MAX, NotWatched, SESSION_WATCHES_MAX, Unwatch, WATCHED_BYTES_MAX,
    WATCHES_MAX, Watch,
};
pub use watchers::{DELETED_BYTES_MAX, Reach};

use crate::key::Key;
use crate::shared_bytes::whole;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::error::Error;
use core::fmt;
use core::time::Duration;
use margay_machine::{
    Answer, Apply, Commit, Context, Fullness, Machine, Residual, SessionChange, SessionId,
    TimerKey, Upcoming, View, operations, shared,
};
use serde::{Deserialize, Serialize};
use state::entry_bytes;
use watchers::Watchers;

/// The maximum size of an encoded output, in bytes: an enum tag and up to two versions.
const OUTPUT_BYTES: usize = 24;

/// The default size limit of a map, which equals etcd's default quota. The default is not recorded in the log, so
/// changing this number requires a new version of the machine. Test:
/// `a_full_map_refuses_only_writes_that_grow_it`.
pub const STATE_BYTES_MAX: u64 = 2 << 30;

/// The options of a map.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Limits {
    /// Size limit of the state, in bytes: keys, values, and [`ENTRY_OVERHEAD_BYTES`] for each key.
    pub state_bytes_max: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            state_bytes_max: STATE_BYTES_MAX,
        }
    }
}

/// The error for a write that would have grown the state past its limit. Nothing was changed. Delete some keys, or
/// raise the limit with `margay keyspace alter`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Full {
    /// Present size of the state, in bytes.
    pub state_bytes: u64,
    /// Size limit of the state, in bytes.
    pub state_bytes_max: u64,
}

impl fmt::Display for Full {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (have, max) = (self.state_bytes, self.state_bytes_max);
        write!(formatter, "the map is full: it has {have} bytes of {max}")
    }
}

impl Error for Full {}

/// Sets a key's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Put<'a> {
    /// The key, which may be any bytes.
    #[serde(serialize_with = "whole")]
    #[cfg_attr(feature = "json", schemars(extend("x-routing-key" = true)))]
    pub key: &'a [u8],
    /// The new value of the key.
    #[serde(serialize_with = "whole")]
    pub value: &'a [u8],
}

/// The output of a `Put`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Written {
    /// The version of the new value.
    pub version: u64,
    /// The version of the old value; `None` if the key had none.
    pub replaced: Option<u64>,
}

/// Removes a key, and returns the version that it had.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Delete<'a> {
    /// The key to remove.
    #[serde(serialize_with = "whole")]
    #[cfg_attr(feature = "json", schemars(extend("x-routing-key" = true)))]
    pub key: &'a [u8],
}

/// Sets a key's value if the key has the expected version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct CompareAndSet<'a> {
    /// The key, which may be any bytes.
    #[serde(serialize_with = "whole")]
    #[cfg_attr(feature = "json", schemars(extend("x-routing-key" = true)))]
    pub key: &'a [u8],
    /// The expected version; `None` if the key must have no value.
    pub expected: Option<u64>,
    /// The new value of the key.
    #[serde(serialize_with = "whole")]
    pub value: &'a [u8],
}

/// The output of a `CompareAndSet`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub enum Compared {
    /// The value was set.
    Set {
        /// The version of the new value.
        version: u64,
    },
    /// The key has another version, and nothing was changed.
    Differs {
        /// The version of the key; `None` if it has no value.
        version: Option<u64>,
    },
    /// The version is as expected, but the state is full, and nothing was changed.
    Full(Full),
}

/// Removes a key if it has the expected version. Since version 2 of the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct CompareAndDelete<'a> {
    /// The key to remove.
    #[serde(serialize_with = "whole")]
    #[cfg_attr(feature = "json", schemars(extend("x-routing-key" = true)))]
    pub key: &'a [u8],
    /// The expected version.
    pub expected: u64,
}

/// The output of a `CompareAndDelete`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub enum ComparedDelete {
    /// The key had the expected version, and was removed.
    Deleted,
    /// The key has another version, and nothing was changed.
    Differs {
        /// The version of the key; `None` if it has no value.
        version: Option<u64>,
    },
}

/// Asks for a key's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Get<'a> {
    /// The key to look up.
    #[serde(serialize_with = "whole")]
    #[cfg_attr(feature = "json", schemars(extend("x-routing-key" = true)))]
    pub key: &'a [u8],
}

/// A value and its version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Found<'a> {
    /// The version of the value, which is the serial number of the log entry that wrote it.
    pub version: u64,
    /// The value of the key.
    #[serde(borrow, serialize_with = "whole")]
    pub value: &'a [u8],
}

/// The state machine for keyspaces with keys and values.
#[derive(Debug)]
pub struct Map {
    entries: shared::BytesMap<SharedBytes, Versioned>,
    /// Size of the state, in bytes, as defined by [`entry_bytes`].
    state_bytes: u64,
    limits: Limits,
    /// The watches and the recent deletions. They are created by the first change or watch, and only from version 3 of
    /// the machine on.
    watchers: Option<Watchers>,
    /// The buffers of the last event, which are reused for the next event. They are not part of the replicated state.
    event_buffers: EventBuffers,
}

/// Reusable buffers for an event and the list of its receivers.
#[derive(Debug, Default)]
struct EventBuffers {
    /// The last event that reported a put, kept so that its buffers can be reused.
    put: Option<Change>,
    sessions: Vec<SessionId>,
}

operations! { Map {
    described by crate::json;
    command 1 Put<'_>;
    command 2 Delete<'_>;
    command 3 CompareAndSet<'_>;
    command 4 CompareAndDelete<'_>;
    command 5 Watch<'_>;
    command 6 Unwatch<'_>;
    query 1 Get<'_>;
    query 2 List<'_>;
    query 3 DeletedAfter<'_>;
    query 4 ChangedAfter<'_>;
    query 5 DeletionsAfter<'_>;
    residual
} }

impl Map {
    /// Returns the version of a key's value, or `None` if the key does not exist.
    fn version(&self, key: &[u8]) -> Option<u64> {
        self.entries
            .get(Key::of(key))
            .map(|versioned| versioned.version)
    }

    /// Sets a key's value, unless the state would grow past its limit. Returns the version of the old value.
    fn set(
        &mut self,
        key: &[u8],
        value: &[u8],
        context: &mut Context<Self>,
    ) -> Result<Option<u64>, Full> {
        let version = context.serial();
        let existing = self.entries.get_mut(Key::of(key));
        let replaced = existing.as_ref().map(|existing| existing.version);
        let old_bytes = existing
            .as_ref()
            .map_or(0, |existing| entry_bytes(key, existing.value.borrow()));
        let new_bytes = entry_bytes(key, value);
        let state_bytes = self.state_bytes - old_bytes + new_bytes;
        let state_bytes_max = self.limits.state_bytes_max;
        if new_bytes > old_bytes && state_bytes > state_bytes_max {
            return Err(Full {
                state_bytes: self.state_bytes,
                state_bytes_max,
            });
        }
        self.state_bytes = state_bytes;
        if let Some(existing) = existing {
            existing.version = version;
            existing.value.replace(value);
        } else {
            let value = value.into();
            self.entries
                .insert(key.into(), Versioned { version, value });
        }
        self.notify_watchers(key, Some(value), context);
        Ok(replaced)
    }

    /// Removes a key, and returns the version that it had.
    fn remove(&mut self, key: &[u8], context: &mut Context<Self>) -> Option<u64> {
        let existing = self.entries.get(Key::of(key))?;
        let version = existing.version;
        self.state_bytes -= entry_bytes(key, existing.value.borrow());
        self.entries.take(Key::of(key));
        self.notify_watchers(key, None, context);
        Some(version)
    }

    /// Returns the watchers, and creates them if needed. Returns `None` before version 3 of the machine, because the
    /// checkpoints of older versions must keep their format.
    fn watchers(&mut self, context: &Context<Self>) -> Option<&mut Watchers> {
        let create = || Watchers::recording_after(context.serial() - 1);
        (context.version() >= 3).then(|| self.watchers.get_or_insert_with(create))
    }

    /// Removes a batch of the watches of an ended session. If more remain, sets a timer to remove the next batch.
    fn remove_watches(&mut self, session: u64, context: &mut Context<Self>) {
        if self
            .watchers
            .as_mut()
            .is_some_and(|it| it.remove_batch(session))
        {
            // This cannot fail, because the limit on timers is at least as high as the limit on watches.
            let _ = context.schedule((0, session), Duration::ZERO, None);
        }
    }

    /// Sends a change event to the sessions that watch `key`. A `value` of `None` means a deletion, which is also
    /// recorded for watchers that catch up later.
    fn notify_watchers(&mut self, key: &[u8], value: Option<&[u8]>, context: &mut Context<Self>) {
        let Some(watchers) = self.watchers(context) else {
            return;
        };
        let version = context.serial();
        if value.is_none() {
            watchers.record_deletion(key, version, context.version());
        }
        let (Some(watchers), event_buffers) = (&self.watchers, &mut self.event_buffers) else {
            return;
        };
        watchers.collect_sessions(key, &mut event_buffers.sessions);
        event_buffers
            .sessions
            .retain(|session| context.is_open(*session));
        if event_buffers.sessions.is_empty() {
            return;
        }
        let change = Change::build((key, value), version, &mut event_buffers.put);
        // This cannot fail: the change fits into an event, and the sessions are open.
        let _ = context.publish_to(event_buffers.sessions.iter().copied(), &change);
    }
}

impl Machine for Map {
    type Options = Limits;
    type Event = Change;
    const NAME: Option<&'static str> = Some("map");
    /// Lists the commands that acquire something for the rest of their session: `Watch`, whose id is 5.
    const COMMANDS_THAT_HOLD: &'static [u16] = &[5];
    /// Version 2 added [`CompareAndDelete`], and version 3 added [`Watch`]. Version 4 enforces [`KEY_WATCHES_MAX`], and
    /// truncates very long keys in the record of recent deletions.
    const VERSION: u32 = 4;
    const VERSION_OLDEST: u32 = 1;
    const VERSIONS_WITHOUT_COMMANDS: &'static [u32] = &[4];
    /// A client that may only read can send commands 5 and 6, [`Watch`] and [`Unwatch`].
    const COMMANDS_FOR_READERS: &'static [u16] = &[5, 6];

    fn new(limits: Limits) -> Self {
        Self::restore(limits, State::default())
    }

    fn may_alter(_: &Limits, _: &Limits) -> Result<(), &'static str> {
        Ok(())
    }

    fn on_session(&mut self, session: SessionId, _: SessionChange, context: &mut Context<Self>) {
        self.remove_watches(session.number(), context);
    }

    fn on_timer(&mut self, (_, session): TimerKey, context: &mut Context<Self>) {
        self.remove_watches(session, context);
    }

    fn look_ahead(&self, upcoming: &Upcoming<'_, Self>) {
        let keys = upcoming.of::<Put<'_>>().map(|put| Key::of(put.key));
        for existing in self.entries.prefetch(keys) {
            shared::prefetch::<[u8]>(existing.value.borrow());
        }
    }

    fn fullness(&self) -> Option<Fullness> {
        Some(Fullness::new(self.state_bytes).limited(self.state_bytes, self.limits.state_bytes_max))
    }
}

impl Apply<Put<'_>> for Map {
    type Output = Result<Written, Full>;
    const OUTPUT_BYTES_MAX: usize = OUTPUT_BYTES;

    fn apply(
        &mut self,
        commit: Commit<Put<'_>>,
        context: &mut Context<Self>,
    ) -> Result<Written, Full> {
        let (Put { key, value }, version) = (commit.command, context.serial());
        let replaced = self.set(key, value, context)?;
        Ok(Written { version, replaced })
    }
}

impl Apply<Delete<'_>> for Map {
    type Output = Option<u64>;
    const OUTPUT_BYTES_MAX: usize = OUTPUT_BYTES;
    const GROWS_STATE: bool = false;

    fn apply(&mut self, commit: Commit<Delete<'_>>, context: &mut Context<Self>) -> Option<u64> {
        self.remove(commit.command.key, context)
    }
}

impl Apply<CompareAndSet<'_>> for Map {
    type Output = Compared;
    const OUTPUT_BYTES_MAX: usize = OUTPUT_BYTES;

    fn apply(
        &mut self,
        commit: Commit<CompareAndSet<'_>>,
        context: &mut Context<Self>,
    ) -> Compared {
        let CompareAndSet {
            key,
            expected,
            value,
        } = commit.command;
        let version = self.version(key);
        if version != expected {
            return Compared::Differs { version };
        }
        let version = context.serial();
        match self.set(key, value, context) {
            Ok(_) => Compared::Set { version },
            Err(full) => Compared::Full(full),
        }
    }
}

impl Apply<CompareAndDelete<'_>> for Map {
    type Output = ComparedDelete;
    const OUTPUT_BYTES_MAX: usize = OUTPUT_BYTES;
    const SINCE: u32 = 2;
    const GROWS_STATE: bool = false;

    fn apply(
        &mut self,
        commit: Commit<CompareAndDelete<'_>>,
        context: &mut Context<Self>,
    ) -> ComparedDelete {
        let CompareAndDelete { key, expected } = commit.command;
        let version = self.version(key);
        if version != Some(expected) {
            return ComparedDelete::Differs { version };
        }
        self.remove(key, context);
        ComparedDelete::Deleted
    }
}

impl Answer<Get<'_>> for Map {
    type Output<'a> = Option<Found<'a>>;

    fn answer<'a>(&'a self, query: Get<'_>, _: &View) -> Option<Found<'a>> {
        let Versioned { version, value } = self.entries.get(Key::of(query.key))?;
        Some(Found {
            version: *version,
            value: value.borrow(),
        })
    }
}

impl Residual for Map {
    type Frozen = State;
    const FROZEN_SINCE: u32 = 1;

    fn freeze(&self) -> Self::Frozen {
        State {
            entries: self.entries.clone(),
            state_bytes: self.state_bytes,
            watchers: self.watchers.clone(),
        }
    }

    fn restore(limits: Limits, state: State) -> Self {
        Self {
            state_bytes: state.state_bytes,
            entries: state.entries,
            limits,
            watchers: state.watchers,
            event_buffers: EventBuffers::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;
    use margay_machine::testing::{self, Drawn, Host, Random, Workload};
    use margay_machine::{Decode, Encode, SessionId};

    const KEYS: [&[u8]; 4] = [b"", b"a", b"b", b"long enough to be a key of its own"];

    impl Workload for Map {
        fn draw_options(random: &mut Random) -> Option<Limits> {
            Some(Limits {
                state_bytes_max: random.below(2_000),
            })
        }

        fn draw(random: &mut Random) -> Drawn<Self> {
            if random.chance(1, 5) {
                let watch = Watch {
                    key: b"",
                    reach: *random.pick(&[Reach::Key, Reach::Prefix]),
                };
                return match random.chance(1, 3) {
                    true => Drawn::command(&Unwatch(watch)),
                    false => Drawn::command(&watch),
                };
            }
            if random.below(4) > 0 {
                return Self::draw_old(1, random);
            }
            let key = *random.pick(&KEYS);
            let expected = random.below(100);
            Drawn::command(&CompareAndDelete { key, expected })
        }

        fn draw_old(_: u32, random: &mut Random) -> Drawn<Self> {
            let key = *random.pick(&KEYS);
            let value = random.next_number().to_le_bytes();
            match random.below(3) {
                0 => Drawn::command(&Put { key, value: &value }),
                1 => Drawn::command(&Delete { key }),
                _ => {
                    let version = random.below(100);
                    let expected = *random.pick(&[None, Some(version)]);
                    Drawn::command(&CompareAndSet {
                        key,
                        expected,
                        value: &value,
                    })
                }
            }
        }
    }

    #[test]
    fn a_value_is_found_with_the_index_that_wrote_it() {
        let mut host = Host::<Map>::new();
        let session = host.open();
        let written = host.call(
            session,
            &Put {
                key: b"k",
                value: b"v",
            },
        );
        assert_eq!(
            written,
            Ok(Written {
                version: 2,
                replaced: None
            })
        );
        host.query(session, &Get { key: b"k" }, |found| {
            assert_eq!(
                found,
                Some(Found {
                    version: 2,
                    value: b"v"
                })
            );
        });
        host.query(session, &Get { key: b"other" }, |found| {
            assert_eq!(found, None)
        });
    }

    #[test]
    fn compare_and_set_changes_nothing_when_the_version_differs() {
        let mut host = Host::<Map>::new();
        let session = host.open();
        let set = |expected| CompareAndSet {
            key: b"k",
            expected,
            value: b"v",
        };
        assert_eq!(
            host.call(session, &set(Some(1))),
            Compared::Differs { version: None }
        );
        assert_eq!(host.call(session, &set(None)), Compared::Set { version: 3 });
        assert_eq!(
            host.call(session, &set(None)),
            Compared::Differs { version: Some(3) }
        );
        assert_eq!(
            host.call(session, &set(Some(3))),
            Compared::Set { version: 5 }
        );
    }

    #[test]
    fn a_deleted_key_has_no_value() {
        let mut host = Host::<Map>::new();
        let session = host.open();
        put(&mut host, session, b"k", b"v").unwrap();
        assert_eq!(host.call(session, &Delete { key: b"k" }), Some(2));
        assert_eq!(host.call(session, &Delete { key: b"k" }), None);
        host.query(session, &Get { key: b"k" }, |found| assert_eq!(found, None));
    }

    #[test]
    fn compare_and_delete_changes_nothing_when_the_version_differs() {
        let (mut host, session) = host_with_limit(TWO_ENTRIES_BYTES);
        put(&mut host, session, b"a", b"1").unwrap();
        put(&mut host, session, b"b", b"2").unwrap();
        let mut delete = |key, expected| {
            let deleted = host.call(session, &CompareAndDelete { key, expected });
            host.rebuild();
            deleted
        };
        let differs = |version| ComparedDelete::Differs { version };
        assert_eq!(delete(b"a", 3), differs(Some(2)));
        assert_eq!(delete(b"a", 2), ComparedDelete::Deleted);
        assert_eq!(delete(b"a", 2), differs(None));
        put(&mut host, session, b"c", b"3").expect("a place is free");
        assert_eq!(
            put(&mut host, session, b"d", b"4"),
            Err(full(TWO_ENTRIES_BYTES))
        );
    }

    /// The expected bytes are the encoding of machine version 1: one key, with its version and its value.
    #[test]
    fn a_state_of_version_1_is_read_and_upgraded() {
        let mut host = Host::<Map>::of_version(1, &[]);
        let session = host.open();
        put(&mut host, session, b"k", b"v").unwrap();
        let mut bytes = Vec::new();
        host.host().freeze().unwrap().encode(&mut bytes);
        assert!(bytes.ends_with(b"\x01\x01k\x02\x01v"), "{bytes:?}");
        host.rebuild();
        host.raise();
        let (key, expected) = (b"k", 2);
        let deleted = host.call(session, &CompareAndDelete { key, expected });
        assert_eq!(deleted, ComparedDelete::Deleted);
    }

    /// The size of two entries, each with a one-byte key and a one-byte value.
    const TWO_ENTRIES_BYTES: u64 = 2 * (ENTRY_OVERHEAD_BYTES + 2);

    /// Returns a test host whose map has this size limit, and an open session.
    fn host_with_limit(state_bytes_max: u64) -> (Host<Map>, SessionId) {
        let mut options = Vec::new();
        Limits { state_bytes_max }.encode(&mut options);
        let mut host = Host::with_options(&options);
        let session = host.open();
        (host, session)
    }

    fn put(
        host: &mut Host<Map>,
        session: SessionId,
        key: &[u8],
        value: &[u8],
    ) -> Result<Written, Full> {
        host.call(session, &Put { key, value })
    }

    fn full(state_bytes: u64) -> Full {
        Full {
            state_bytes,
            state_bytes_max: TWO_ENTRIES_BYTES,
        }
    }

    #[test]
    fn a_full_map_refuses_only_writes_that_grow_it() {
        let (mut host, session) = host_with_limit(TWO_ENTRIES_BYTES);
        put(&mut host, session, b"a", b"1").unwrap();
        put(&mut host, session, b"b", b"").unwrap();
        put(&mut host, session, b"b", b"2").expect("to the limit, and not past it");
        assert_eq!(
            put(&mut host, session, b"c", b""),
            Err(full(TWO_ENTRIES_BYTES))
        );
        assert_eq!(
            put(&mut host, session, b"a", b"11"),
            Err(full(TWO_ENTRIES_BYTES))
        );
        let found = |host: &Host<Map>, key: &[u8]| {
            host.query(session, &Get { key }, |found| {
                found.map(|it| it.value.to_vec())
            })
        };
        assert_eq!(found(&host, b"a").unwrap(), b"1", "nothing was changed");
        assert_eq!(found(&host, b"c"), None);
        put(&mut host, session, b"a", b"3").expect("as long as before");
        put(&mut host, session, b"a", b"").expect("shorter");
        put(&mut host, session, b"b", b"22").expect("there was a byte of room");
        assert_eq!(
            put(&mut host, session, b"a", b"1"),
            Err(full(TWO_ENTRIES_BYTES))
        );
    }

    #[test]
    fn a_delete_makes_room() {
        let (mut host, session) = host_with_limit(TWO_ENTRIES_BYTES);
        put(&mut host, session, b"a", b"1").unwrap();
        put(&mut host, session, b"b", b"2").unwrap();
        assert_eq!(host.call(session, &Delete { key: b"none" }), None);
        assert_eq!(
            put(&mut host, session, b"c", b"3"),
            Err(full(TWO_ENTRIES_BYTES))
        );
        assert!(host.call(session, &Delete { key: b"a" }).is_some());
        put(&mut host, session, b"c", b"3").expect("a place is free");
        assert_eq!(
            put(&mut host, session, b"d", b"4"),
            Err(full(TWO_ENTRIES_BYTES))
        );
    }

    #[test]
    fn compare_and_set_of_a_full_state_says_whether_the_version_differs_first() {
        let (mut host, session) = host_with_limit(TWO_ENTRIES_BYTES);
        put(&mut host, session, b"a", b"1").unwrap();
        put(&mut host, session, b"b", b"2").unwrap();
        let set = |expected| CompareAndSet {
            key: b"c",
            expected,
            value: b"3",
        };
        let differs = Compared::Differs { version: None };
        assert_eq!(host.call(session, &set(Some(1))), differs);
        assert_eq!(
            host.call(session, &set(None)),
            Compared::Full(full(TWO_ENTRIES_BYTES))
        );
    }

    /// A restored map must compute the same size as the original, so that it refuses the same commands and reports the
    /// same size.
    #[test]
    fn a_restored_map_has_the_same_size_as_the_original() {
        let (mut host, session) = host_with_limit(TWO_ENTRIES_BYTES);
        put(&mut host, session, b"gone", b"with its value").unwrap();
        host.call(session, &Delete { key: b"gone" });
        put(&mut host, session, b"a", b"longer than it stays").unwrap();
        put(&mut host, session, b"a", b"1").unwrap();
        host.rebuild();
        assert_eq!(
            put(&mut host, session, b"b", b"22"),
            Err(full(TWO_ENTRIES_BYTES / 2))
        );
        put(&mut host, session, b"b", b"2").expect("to the limit");
        host.rebuild();
        assert_eq!(
            put(&mut host, session, b"c", b"3"),
            Err(full(TWO_ENTRIES_BYTES))
        );
    }

    #[test]
    fn the_options_are_one_number() {
        let told = Limits::decode(b"\x80\x80\x80\x20").unwrap();
        assert_eq!(told.state_bytes_max, 64 << 20);
        assert!(
            Limits::decode(b"\x80\x80\x80\x20\0").is_err(),
            "one byte more"
        );
    }

    #[test]
    fn the_machine_passes_the_standard_checks() {
        testing::check::<Map>(testing::seeds(100));
    }

    #[test]
    fn decoding_arbitrary_bytes_never_panics() {
        testing::check_decoding::<Map>(testing::seeds(2_000));
    }
}
