//! The versions of keys that are no longer the living ones, in the order in which that happened.
//!
//! ```text
//!   past    ── a1 ── b1 ── a2 ── b2 ── a3 ──>      grows at its end, and is reclaimed at its front
//!              ▲           │▲          │▲
//!              └───────────┘└──────────┘└── a4     each version names the one before it
//! ```
//!
//! A version also names one further back, by the skew-binary rule of Myers (1983). So a search takes a few dozen steps
//! even if one key has all the history.

use super::keys::Position;
use super::sequence::{ItemNumber, Sequence};
use crate::shared_bytes::SharedBytes;
use core::borrow::Borrow;
use core::iter;
use serde::{Deserialize, Serialize};

/// A version is linked further back only if the one before it is near: reading a distant one would wait for memory. A
/// search can take only about this many such long steps.
const LONG_STEPS_MAX: u32 = 64;
const LINKED_DISTANCE_MIN: u32 = 4_096;

/// What a change made of a key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Version {
    /// These two are its position, with the same encoding. Apart, they leave room for `previous`.
    pub(super) revision: u64,
    pub(super) change: u32,
    /// The version before it, which may be a deletion, or reclaimed.
    #[serde(skip, default = "unlinked")]
    pub(super) previous: ItemNumber,
    pub(super) created: u64,
    /// 0 for a deletion.
    pub(super) number: u64,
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

/// A version in the past.
#[derive(Clone, Debug)]
pub(super) struct PastVersion {
    pub(super) version: Version,
    /// The version of its key that is `span` before it.
    jump: ItemNumber,
    span: u32,
}

impl PastVersion {
    /// It knows no way back but its `previous`.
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
    /// The version, as it belongs at a place behind all earlier ones of its key.
    pub(super) fn linked(&self, version: Version, index: u32) -> PastVersion {
        let distance = index.wrapping_sub(self.index_of(version.previous));
        if distance > LINKED_DISTANCE_MIN.max(self.len() / LONG_STEPS_MAX) {
            return PastVersion::new(version);
        }
        let near = self.get(version.previous);
        let far = near.and_then(|near| {
            self.get(near.jump)
                .filter(|far| far.span == near.span && self.has(far.jump))
        });
        match far {
            Some(far) => PastVersion {
                version,
                jump: far.jump,
                span: 2 * far.span + 1,
            },
            None => PastVersion::new(version),
        }
    }

    pub(super) fn append(&mut self, version: Version) -> ItemNumber {
        self.push(self.linked(version, self.len()))
    }

    /// This version of a key, and all before it.
    pub(super) fn back_from(&self, newest: ItemNumber) -> impl Iterator<Item = &Version> {
        iter::successors(self.get(newest), |it| self.get(it.version.previous)).map(|it| &it.version)
    }

    /// The versions that a search looks at, until one is early enough.
    pub(super) fn search(
        &self,
        newest: ItemNumber,
        is_early: impl Fn(Position) -> bool + Copy,
    ) -> impl Iterator<Item = &Version> {
        let is_late = move |it: &&PastVersion| !is_early(it.version.position());
        let next = move |it: &&PastVersion| {
            let late = Some(*it).filter(is_late)?;
            self.get(late.jump)
                .filter(is_late)
                .or_else(|| self.get(late.version.previous))
        };
        iter::successors(self.get(newest), next).map(|it| &it.version)
    }
}
