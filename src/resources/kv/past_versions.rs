//! Stores the *past*: the versions of keys that were overwritten or deleted, in the order in which they were replaced.
//! A deletion also adds a version that marks its key as deleted.
//!
//! The past is a queue that all keys share. It grows at its end, and is reclaimed at its front. Each item has an
//! `ItemNumber`, which stays the same when earlier items are reclaimed, and an index, which counts from the current
//! front. Each version links to the previous version of the same key, by its `ItemNumber`.
//!
//! Following these links one by one would be slow for a key with many versions. So a version also has a *jump link* to
//! an older version, chosen by the skew-binary rule of Myers (1983). A search then takes a few dozen steps, even if the
//! whole history belongs to one key.

use super::keys::Position;
use super::sequence::{ItemNumber, Sequence};
use crate::shared_bytes::SharedBytes;
use core::borrow::Borrow;
use core::iter;
use serde::{Deserialize, Serialize};

/// A link to a previous version is *long* if it spans more than `1 / LONG_STEPS_MAX` of the past. A version with a long
/// link gets no jump link of its own, because computing one would read the distant version and cause a cache miss. It
/// needs none either: a search can follow only about `LONG_STEPS_MAX` long links before it runs out of past.
const LONG_STEPS_MAX: u32 = 64;
/// A link that spans at most this many items never counts as long, however short the past is.
const NEAR_DISTANCE: u32 = 4_096;

/// The state of a key after one change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Version {
    /// The revision of the change. `revision` and `change` together are the version's `Position`, and are encoded like
    /// one. They are separate fields so that `previous` can use the four bytes that a `Position` would waste on
    /// padding.
    pub(super) revision: u64,
    /// The number of the change within its revision.
    pub(super) change: u32,
    /// The link to the key's previous version. That version may be a deletion, or may have been reclaimed.
    #[serde(skip, default = "unlinked")]
    pub(super) previous: ItemNumber,
    /// The revision that created the key.
    pub(super) created: u64,
    /// The key's version number, as in etcd: the count of puts since the key was created, or 0 for a deletion.
    pub(super) number: u64,
    /// The id of the key's lease, or 0 for none.
    pub(super) lease: i64,
    pub(super) value: SharedBytes,
}

const _: () = assert!(size_of::<Version>() == 64);

const fn unlinked() -> ItemNumber {
    ItemNumber::NONE
}

impl Version {
    pub(super) const fn position(&self) -> Position {
        Position::new(self.revision, self.change)
    }

    pub(super) fn value(&self) -> &[u8] {
        self.value.borrow()
    }

    pub(super) const fn is_deletion(&self) -> bool {
        self.number == 0
    }
}

/// A version in the past, with its jump link.
#[derive(Clone, Debug)]
pub(super) struct PastVersion {
    pub(super) version: Version,
    /// The jump link: the version of the same key that is `span` versions older.
    jump: ItemNumber,
    /// The number of versions that `jump` goes back.
    span: u32,
}

impl PastVersion {
    /// Wraps a version with a jump link that skips nothing: it points to `previous`.
    pub(super) const fn new(version: Version) -> Self {
        Self {
            jump: version.previous,
            span: 1,
            version,
        }
    }
}

pub(super) type PastVersions = Sequence<PastVersion>;

impl PastVersions {
    /// Returns `version` with its jump link, for storing at `index`. All older versions of its key must be at lower
    /// indexes.
    ///
    /// The skew-binary rule looks at two consecutive jumps, starting at the previous version. If they are equally long,
    /// the new link leads to where the second one ends. Otherwise it leads to the previous version.
    pub(super) fn with_jump_link(&self, version: Version, index: u32) -> PastVersion {
        let distance = index.wrapping_sub(self.index_of(version.previous));
        if distance > NEAR_DISTANCE.max(self.len() / LONG_STEPS_MAX) {
            return PastVersion::new(version);
        }
        let predecessor = self.get(version.previous);
        let target = predecessor.and_then(|predecessor| {
            self.get(predecessor.jump)
                .filter(|target| target.span == predecessor.span && self.has(target.jump))
        });
        match target {
            Some(target) => PastVersion {
                version,
                jump: target.jump,
                span: 2 * target.span + 1,
            },
            None => PastVersion::new(version),
        }
    }

    pub(super) fn append(&mut self, version: Version) -> ItemNumber {
        self.push(self.with_jump_link(version, self.len()))
    }

    /// Returns the version `newest` and all older versions of the same key, newest first.
    pub(super) fn back_from(&self, newest: ItemNumber) -> impl Iterator<Item = &Version> {
        iter::successors(self.get(newest), |it| self.get(it.version.previous)).map(|it| &it.version)
    }

    /// Searches backwards from `newest` for the first version whose position satisfies `is_old_enough`. If
    /// `is_old_enough` holds for a version, it must hold for all older ones. Yields each version that the search
    /// visits. If there is a match, it is the last version yielded.
    pub(super) fn search(
        &self,
        newest: ItemNumber,
        is_old_enough: impl Fn(Position) -> bool + Copy,
    ) -> impl Iterator<Item = &Version> {
        let is_too_new = move |it: &&PastVersion| !is_old_enough(it.version.position());
        let next = move |it: &&PastVersion| {
            let current = Some(*it).filter(is_too_new)?;
            self.get(current.jump)
                .filter(is_too_new)
                .or_else(|| self.get(current.version.previous))
        };
        iter::successors(self.get(newest), next).map(|it| &it.version)
    }
}
