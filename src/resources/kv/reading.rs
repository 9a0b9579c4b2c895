//! The answers to queries. No answer takes long, or is too large for a frame.

use super::commands::{Committed, Refused};

use super::keys::Position;
use super::machine::Kv;
use super::past::Version;
use super::queries::{
    At, Attached, Change, ChangePage, Changes, Check, Leases, Page, Pair, Range, Standing, Status,
    Value,
};

use crate::shared_bytes::SharedBytes;
use alloc::vec::Vec;
use core::borrow::Borrow;
use margay_machine::{Answer, View};

/// A page ends when it has this many bytes. Test: `pages_of_a_pinned_state_add_up_to_it`.
const PAGE_BYTES_MAX: usize = 512 << 10;

/// A page ends when it has looked at this many keys or changes. Test: `pages_of_a_pinned_state_add_up_to_it`.
pub(super) const PAGE_VISITS_MAX: usize = 2_048;

/// Keys with fewer versions than this are asked where they change next, which spares reading the changes of all others.
/// Test: `the_changes_of_quiet_keys_are_found_without_reading_those_of_all_others`.
const SKIP_VISITS_MAX: usize = 512;

/// A pair has at most this much of its value. Test: `a_large_transaction_comes_in_two_pieces`.
const VALUE_HEAD_BYTES_MAX: usize = 128 << 10;

/// The encoded numbers of a pair have at most this many bytes.
const PAIR_OVERHEAD_BYTES: usize = 64;

fn pair<'a>(key: &'a SharedBytes, version: &'a Version, value_bytes_max: Option<u32>) -> Pair<'a> {
    let value = value_bytes_max.map_or(&[][..], |_| version.value());
    let bytes = VALUE_HEAD_BYTES_MAX.min(value_bytes_max.unwrap_or(0) as usize);
    Pair {
        key: key.borrow(),
        position: version.position(),
        created: version.created,
        version: version.number,
        lease: version.lease,
        value: &value[..value.len().min(bytes)],
        value_bytes: value.len() as u64,
    }
}

const fn pair_bytes(pair: &Pair<'_>) -> usize {
    pair.key.len() + pair.value.len() + PAIR_OVERHEAD_BYTES
}

fn fill<'a>(
    page: &mut Page<'a>,
    range: &Range<'_>,
    found: impl Iterator<Item = (&'a SharedBytes, Option<&'a Version>)>,
) {
    let mut bytes = 0;
    for (visits, (key, version)) in found.enumerate() {
        if visits == PAGE_VISITS_MAX || bytes >= PAGE_BYTES_MAX {
            page.next = Some(key.borrow());
            return;
        }
        let Some(version) = version else { continue };
        page.count += 1;
        if page.count <= range.pairs_max {
            let pair = pair(key, version, range.has_values.then_some(u32::MAX));
            bytes += pair_bytes(&pair);
            page.pairs.push(pair);
        }
    }
}

/// Which version a change comes with.
#[derive(Clone, Copy)]
pub(super) enum Previous {
    /// The one that it has replaced.
    OfChange,
    /// The one before its revision.
    OfRevision,
}

impl Kv {
    pub(super) fn range(&self, range: &Range<'_>) -> Result<Page<'_>, Refused> {
        let (history, versions) = (&self.state.history, &self.state.versions);
        let now = Position::after(history.revision());
        let before = match range.at {
            At::Now => now,
            At::Revision(revision) => history
                .check_revision(revision)
                .map(|()| Position::after(revision))?,
            At::Before(position) => history.check_position(position).map(|()| position)?,
        };
        let mut page = Page {
            revision: history.revision(),
            before,
            pairs: Vec::new(),
            count: 0,
            next: None,
        };
        if before == now {
            let living = versions.living(range.keys, range.from);
            fill(
                &mut page,
                range,
                living.map(|(key, version)| (key, Some(version))),
            );
        } else {
            fill(
                &mut page,
                range,
                versions.before(range.keys, range.from, before),
            );
        }
        Ok(page)
    }

    pub(super) fn changes(
        &self,
        query: &Changes<'_>,
        previous: Previous,
    ) -> Result<ChangePage<'_>, Refused> {
        let (history, versions) = (&self.state.history, &self.state.versions);
        history.check_position(query.from)?;
        let end = Position::after(history.revision().min(query.through)).max(query.from);
        let (mut changes, mut next, mut bytes) = (Vec::new(), end, 0);
        let listed = versions.changes(query.from).take_while(|(it, _)| *it < end);
        for (visits, (position, key)) in listed.enumerate() {
            if visits == PAGE_VISITS_MAX || bytes >= PAGE_BYTES_MAX {
                next = versions
                    .skip(query.keys, position, SKIP_VISITS_MAX)
                    .min(end);
                break;
            }
            if !query.keys.contains(key.borrow()) {
                continue;
            }
            let version = versions.made_at(key, position);
            let version = version.expect("a change above the floor has its version");
            let previous = match previous {
                _ if !query.has_previous => None,
                Previous::OfChange => versions.replaced_by(version),
                Previous::OfRevision => versions.before_revision_of(version),
            };
            let change = Change {
                pair: pair(key, version, Some(query.value_bytes_max)),
                previous: previous.map(|it| pair(key, it, Some(query.value_bytes_max))),
            };
            bytes += pair_bytes(&change.pair) + change.previous.as_ref().map_or(0, pair_bytes);
            changes.push(change);
        }
        Ok(ChangePage {
            revision: history.revision(),
            changes,
            next,
        })
    }

    pub(super) fn value(&self, query: &Value<'_>) -> Result<&[u8], Refused> {
        let history = &self.state.history;
        if query.position.revision > history.revision() {
            return Err(Refused::FutureRevision);
        }
        let version = self
            .state
            .versions
            .made_at(&query.key.into(), query.position);
        let value = version
            .ok_or(Refused::Compacted(history.compacted()))?
            .value();
        let offset = usize::try_from(query.offset).unwrap_or(usize::MAX);
        let rest = value.get(offset..).unwrap_or_default();
        Ok(&rest[..rest.len().min(PAGE_BYTES_MAX)])
    }

    pub(super) fn attached(&self, Attached(id, from): Attached<'_>) -> Vec<&[u8]> {
        let mut bytes = 0;
        let keys = self.state.leases.keys(id, from).map(Borrow::<[u8]>::borrow);
        let page = keys.take(PAGE_VISITS_MAX).take_while(|key| {
            bytes += key.len();
            bytes <= PAGE_BYTES_MAX
        });
        page.collect()
    }

    pub(super) fn standing(&self) -> Standing {
        let state = &self.state;
        Standing {
            id: state.id,
            revision: state.history.revision(),
            compacted: state.history.compacted(),
            bytes: self.bytes(),
            history_bytes: state.versions.history_bytes(),
            bytes_max: self.limits.bytes_max,
            keys: state.versions.key_count(),
            leases: state.leases.count(),
        }
    }
}

impl Answer<Range<'_>> for Kv {
    type Output<'a> = Result<Page<'a>, Refused>;

    fn answer<'a>(&'a self, range: Range<'_>, _: &View) -> Self::Output<'a> {
        self.admit_anonymous()?;
        self.range(&range)
    }
}

impl Answer<Changes<'_>> for Kv {
    type Output<'a> = Result<ChangePage<'a>, Refused>;

    fn answer<'a>(&'a self, query: Changes<'_>, _: &View) -> Self::Output<'a> {
        self.admit_anonymous()?;
        self.changes(&query, Previous::OfChange)
    }
}

impl Answer<Value<'_>> for Kv {
    type Output<'a> = Result<&'a [u8], Refused>;

    fn answer<'a>(&'a self, query: Value<'_>, _: &View) -> Self::Output<'a> {
        self.admit_anonymous()?;
        self.value(&query)
    }
}

impl Answer<Check<'_>> for Kv {
    type Output<'a> = Result<Committed, Refused>;

    fn answer<'a>(&'a self, Check(txn): Check<'_>, _: &View) -> Self::Output<'a> {
        self.admit_anonymous()?;
        self.check(&txn)
    }
}

/// It cannot be refused, so it is empty while users are enabled. So is the next.
impl Answer<Leases> for Kv {
    type Output<'a> = Vec<i64>;

    fn answer<'a>(&'a self, Leases(from): Leases, _: &View) -> Self::Output<'a> {
        let ids = self
            .state
            .leases
            .from(from)
            .take(PAGE_VISITS_MAX)
            .map(|(id, _)| id);
        self.admit_anonymous()
            .map(|()| ids.collect())
            .unwrap_or_default()
    }
}

impl Answer<Attached<'_>> for Kv {
    type Output<'a> = Vec<&'a [u8]>;

    fn answer<'a>(&'a self, query: Attached<'_>, _: &View) -> Self::Output<'a> {
        self.admit_anonymous()
            .map(|()| self.attached(query))
            .unwrap_or_default()
    }
}

impl Answer<Status> for Kv {
    type Output<'a> = Standing;

    fn answer<'a>(&'a self, _: Status, _: &View) -> Self::Output<'a> {
        self.standing()
    }
}
