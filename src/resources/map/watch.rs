//! Lets sessions watch keys of a map, and receive their changes as events.
//!
//! Each change has a *version*, which is a number that increases across all keys. A watcher that has lost events uses
//! the last version that it saw to ask what it has missed.
//!
//! Watches need at least *machine version* 3. That is the version of the state machine itself, and is unrelated to the
//! version of a change.
//!
//! Applications should not use these operations directly, but through the watch API of the client library. That API has
//! its own session, and catches up after lost events.

use super::Map;
use super::watchers::{CUT_KEY_BYTES, Reach};
use crate::shared_bytes::whole;
use alloc::vec::Vec;
use core::fmt;
use margay_machine::{Answer, Apply, Commit, Context, SessionId, View};
use serde::{Deserialize, Serialize};

/// The maximum length, in bytes, of a watched key or prefix. Test: `watches_beyond_the_limits_are_refused`.
pub const WATCHED_BYTES_MAX: usize = 1_024;

/// The maximum number of watches of one session. Test: `watches_beyond_the_limits_are_refused`.
pub const SESSION_WATCHES_MAX: usize = 1_024;

/// The maximum number of watches in a group. Further watches are refused with `NotWatched::TooMany`.
pub const WATCHES_MAX: usize = 200_000;
const _: () = assert!(
    WATCHES_MAX <= margay_machine::TIMERS_MAX,
    "each ended session can have a timer"
);

/// The maximum number of watches on one key and on all its prefixes together. The limit bounds the number of events
/// that one change can cause. Since machine version 4, further watches are refused with `NotWatched::TooMany`.
/// Test: `no_key_has_more_watches_than_its_limit`.
pub const KEY_WATCHES_MAX: usize = 16_384;

/// Makes the session watch a key or a prefix, until `Unwatch` or the end of the session. Returns the version at which
/// the watch begins: the session receives all later changes as events.
///
/// Repeating a watch does not add a second one. So if several parts of a program watch the same key through one
/// session, a single [`Unwatch`] ends the watch for all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "json", schemars(extend("x-spans-groups" = {"if": ["reach", "Prefix"]})))]
pub struct Watch<'a> {
    /// The key, or the prefix.
    #[serde(serialize_with = "whole")]
    #[cfg_attr(
        feature = "json",
        schemars(extend("x-routing-key" = {"unless": ["reach", "Prefix"]}))
    )]
    pub key: &'a [u8],
    /// Whether `key` is a single key or a prefix.
    #[cfg_attr(feature = "json", serde(default = "crate::defaults::key"))]
    pub reach: Reach,
}

/// Ends a watch. Returns whether the session had it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Unwatch<'a>(#[serde(borrow)] pub Watch<'a>);

/// Why a [`Watch`] was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub enum NotWatched {
    /// The key has more than 1,024 bytes.
    TooLong,
    /// There are too many watches: in the session, in the group, or on a key that this watch would cover.
    TooMany,
    /// Watches need events, which the cluster does not support until `margay upgrade finalize` has run.
    NotInForce,
}

impl fmt::Display for NotWatched {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLong => write!(
                formatter,
                "a watched key has at most {WATCHED_BYTES_MAX} bytes"
            ),
            Self::TooMany => formatter.write_str("there are too many watches"),
            Self::NotInForce => {
                formatter.write_str("there are no events before `margay upgrade finalize`")
            }
        }
    }
}

impl core::error::Error for NotWatched {}

/// Asks for the deletions of `keys` after `version`. Returns the version and the key of each deletion, oldest first.
///
/// Returns `None` if the map does not remember that far back. Also returns `None` if one of the deleted keys was so
/// long that the map remembers only its beginning.
///
/// A map starts to record deletions at its first change or watch under machine version 3 or later. When the record
/// exceeds [`super::DELETED_BYTES_MAX`], the oldest deletions are dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct DeletedAfter<'a> {
    /// The key or the prefix whose deletions are wanted.
    #[serde(borrow)]
    pub keys: Watch<'a>,
    /// The last version that the client has seen.
    pub version: u64,
}

impl Apply<Watch<'_>> for Map {
    type Output = Result<u64, NotWatched>;
    const OUTPUT_BYTES_MAX: usize = 16;
    const SINCE: u32 = 3;

    fn apply(&mut self, commit: Commit<Watch<'_>>, context: &mut Context<Self>) -> Self::Output {
        let Watch { key, reach } = commit.command;
        let has_key_limit = context.version() >= 4;
        let watchers = self.watchers(context).filter(|_| context.has_events());
        let (watchers, session) = watchers.zip(commit.session).ok_or(NotWatched::NotInForce)?;
        if key.len() > WATCHED_BYTES_MAX {
            return Err(NotWatched::TooLong);
        }
        // A repeated watch is removed first, so that it does not count twice towards the limits.
        let is_new = !watchers.remove(session.number(), reach, key);
        if watchers.len() >= WATCHES_MAX
            || watchers.of_session(session.number()).count() >= SESSION_WATCHES_MAX
            || has_key_limit && is_new && watchers.is_at_key_limit(key, reach, KEY_WATCHES_MAX)
        {
            return Err(NotWatched::TooMany);
        }
        watchers.add(session.number(), reach, key);
        Ok(context.serial())
    }
}

impl Apply<Unwatch<'_>> for Map {
    type Output = bool;
    const OUTPUT_BYTES_MAX: usize = 1;
    const SINCE: u32 = 3;
    const GROWS_STATE: bool = false;

    fn apply(&mut self, commit: Commit<Unwatch<'_>>, _: &mut Context<Self>) -> bool {
        let (Watch { key, reach }, session) = (
            commit.command.0,
            commit.session.map_or(0, SessionId::number),
        );
        self.watchers
            .as_mut()
            .is_some_and(|it| it.remove(session, reach, key))
    }
}

impl Answer<DeletedAfter<'_>> for Map {
    type Output<'a> = Option<Vec<(u64, &'a [u8])>>;

    fn answer<'a>(&'a self, query: DeletedAfter<'_>, _: &View) -> Self::Output<'a> {
        let deleted = self.watchers.as_ref()?.deleted_after(query.version)?;
        let covered = deleted.filter(|(_, key)| query.keys.reach.covers(query.keys.key, key));
        let untruncated = covered.map(|it| (it.1.len() != CUT_KEY_BYTES).then_some(it));
        untruncated.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::map::{Change, Delete, Put};
    use core::assert_matches;
    use margay_machine::testing::Host;

    const ALL: Watch<'static> = Watch {
        key: b"",
        reach: Reach::Prefix,
    };

    fn put(host: &mut Host<Map>, session: SessionId, key: &[u8], value: &[u8]) -> u64 {
        host.call(session, &Put { key, value }).unwrap().version
    }

    #[test]
    fn a_watcher_gets_each_change_of_its_keys_once() {
        let mut host = Host::<Map>::new().rebuilding();
        let [one, many] = [(); 2].map(|()| host.open());
        let [key, prefix] = [Reach::Key, Reach::Prefix].map(|reach| Watch { key: b"a", reach });
        for (session, watch) in [(one, key), (many, key), (many, prefix)] {
            host.call(session, &watch).unwrap();
        }
        let versions = [&b"a"[..], b"ab", b"b"].map(|key| put(&mut host, one, key, b"1"));
        let change = Change::Put {
            key: b"a".into(),
            version: versions[0],
            value: Some(b"1".into()),
        };
        assert_eq!(host.events(one), [change]);
        assert!(
            host.events(many)
                .iter()
                .map(Change::version)
                .eq(versions[..2].iter().copied())
        );
        assert!(host.call(one, &Unwatch(key)));
        host.call(one, &Delete { key: b"a" });
        assert_eq!(host.events(one), []);
        assert_matches!(host.events(many)[..], [Change::Deleted { .. }]);
    }

    #[test]
    fn events_omit_oversized_keys_and_values() {
        let mut host = Host::<Map>::new();
        let (session, large) = (host.open(), alloc::vec![7; 70_000]);
        host.call(session, &ALL).unwrap();
        put(&mut host, session, b"a", &large);
        put(&mut host, session, &large, b"1");
        assert_matches!(
            host.events(session)[..],
            [Change::Put { value: None, .. }, Change::Untold { .. }]
        );
    }

    #[test]
    fn a_query_for_forgotten_deletions_returns_none() {
        let mut host = Host::<Map>::of_version(3, &[]);
        let (session, key) = (host.open(), &alloc::vec![7; 300_000]);
        let versions = [(); 3].map(|()| {
            let version = put(&mut host, session, key, b"1");
            host.call(session, &Delete { key });
            version
        });
        let deleted = versions.map(|version| {
            host.query(session, &DeletedAfter { keys: ALL, version }, |it| {
                it.map(|it| it.len())
            })
        });
        assert_eq!(deleted, [None, Some(2), Some(1)]);
    }

    /// The "first version" is that of the map's first change, not machine version 1.
    #[test]
    fn deletions_are_remembered_from_the_first_version_on() {
        let mut host = Host::<Map>::new();
        let session = host.open();
        let version = put(&mut host, session, b"a", b"1");
        host.call(session, &Delete { key: b"a" });
        let query = DeletedAfter { keys: ALL, version };
        assert_eq!(
            host.query(session, &query, |it| it.map(|it| it.len())),
            Some(1)
        );
    }

    /// The limit must hold in whatever order the watches are added.
    #[test]
    fn no_key_has_more_watches_than_its_limit() {
        for (version, refused) in [(3, false), (4, true)] {
            let mut host = Host::<Map>::of_version(version, &[]);
            let sessions = [(); 32].map(|()| host.open());
            let long = [b'a'; KEY_WATCHES_MAX / 32 + 1];
            let mut is_refused = |session, key: &[u8], reach| {
                host.call(session, &Watch { key, reach }) == Err(NotWatched::TooMany)
            };
            for length in (1..long.len()).rev() {
                for session in sessions {
                    assert!(!is_refused(session, &long[..length], Reach::Prefix));
                }
            }
            let one = sessions[0];
            assert_eq!(is_refused(one, &long, Reach::Key), refused);
            assert_eq!(is_refused(one, b"", Reach::Prefix), refused);
            assert!(!is_refused(one, b"a", Reach::Prefix), "it is repeated");
            assert!(!is_refused(one, b"ab", Reach::Prefix));
            assert!(!is_refused(one, b"", Reach::Key));
        }
    }

    #[test]
    fn an_ended_sessions_watches_are_removed_in_batches() {
        let mut host = Host::<Map>::new().rebuilding();
        let [ended, writer] = [(); 2].map(|()| host.open());
        for key in 0..40 {
            host.call(ended, &Watch { key: &[key], ..ALL }).unwrap();
        }
        host.close(ended);
        assert_eq!(host.timers().len(), 1);
        put(&mut host, writer, &[39], b"1");
        (0..2).for_each(|_| host.pass(core::time::Duration::from_millis(10)));
        assert_eq!(host.timers(), []);
    }

    margay_machine::wire_snapshot! { published_bytes_stay for Map {
        command Put { key: b"a", value: b"b" } => "1: 01 61 01 62";
        command Delete { key: b"a" } => "2: 01 61";
        command ALL => "5: 00 01";
        command Unwatch(ALL) => "6: 00 01";
        query DeletedAfter { keys: ALL, version: 7 } => "3: 00 01 07";
        value Change::Put { key: b"a".into(), version: 7, value: Some(b"b".into()) } => "00 01 61 07 01 01 62";
        value Change::Deleted { key: b"a".into(), version: 7 } => "01 01 61 07";
        value Change::Untold { version: 7 } => "02 07";
    } }

    #[test]
    fn watches_beyond_the_limits_are_refused() {
        let mut host = Host::<Map>::new();
        let session = host.open();
        let mut watch = |key: &[u8]| host.call(session, &Watch { key, ..ALL });
        assert_eq!(watch(&[0; WATCHED_BYTES_MAX + 1]), Err(NotWatched::TooLong));
        assert!((0..SESSION_WATCHES_MAX).all(|number| watch(&number.to_le_bytes()).is_ok()));
        assert_eq!(watch(b"more"), Err(NotWatched::TooMany));
    }
}
