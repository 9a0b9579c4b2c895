//! Answers the basic queries of the `kv` machine. Long answers are split into pages, so that no answer takes long to
//! compute or is too large for a network frame.
//!
//! `check_anonymous_allowed` refuses a query while users are enabled, which means that authentication is on.

use super::commands::{Committed, Refused};
use core::cell::LazyCell;
use margay_machine::shared::prefetch_ends;

use super::keys::Position;
use super::machine::Kv;
use super::past_versions::Version;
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

/// A page ends when this many keys or changes have been visited for it. Test: `pages_of_a_pinned_state_add_up_to_it`.
pub(super) const PAGE_VISITS_MAX: usize = 2_048;

/// When a page of changes is full, the start of the next page may be moved past the changes of unrelated keys. That
/// costs one lookup for each key in the queried range, so it is done only for ranges of at most this many keys. Test:
/// `the_changes_of_quiet_keys_are_found_without_reading_those_of_all_others`.
const SKIP_KEYS_MAX: usize = 4_096;

/// To count the keys of an older state, a query starts from the current count, and undoes the changes made since. This
/// is the maximum number of changes to undo. If there are more, the keys are counted page by page. Test:
/// `one_page_counts_all_keys_unless_its_state_is_long_past`.
pub(super) const UNDONE_CHANGES_MAX: usize = 16_384;

/// The number of keys or changes that a query visits one by one before it tries a shortcut, such as counting keys in
/// bulk or skipping unrelated changes. For fewer items, a shortcut costs more than it saves.
const SHORTCUT_MIN: usize = 32;

/// The size to which a long value is normally truncated in a `Pair`. Test: `a_large_transaction_comes_in_two_pieces`.
const VALUE_HEAD_BYTES_MAX: usize = 128 << 10;

/// The maximum encoded size of a pair, apart from its key and its value.
const PAIR_OVERHEAD_BYTES: usize = 64;

/// Builds the `Pair` (a key with its value and metadata) for a version. The value is truncated to `value_bytes_max`
/// bytes. If that is `None`, the value is empty and its length is reported as 0.
fn pair<'a>(
    key: &'a SharedBytes,
    version: &'a Version,
    value_bytes_max: Option<usize>,
) -> Pair<'a> {
    let value = value_bytes_max.map_or(&[][..], |_| version.value());
    let bytes = value_bytes_max.unwrap_or(0);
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

/// Fills `page` from `entries`, which yields each key with its version, or with `None` if the key did not exist in the
/// queried state. Values are truncated to `value_limit`.
///
/// Keys beyond the query's `pairs_max` are only counted. `count_from` is a shortcut for that: it returns the number of
/// keys from a given key on, or `None` if it cannot count them cheaply.
fn fill_page<'a>(
    page: &mut Page<'a>,
    (range, value_limit): (&Range<'_>, usize),
    entries: impl Iterator<Item = (&'a SharedBytes, Option<&'a Version>)>,
    count_from: impl Fn(&[u8]) -> Option<u64>,
) {
    let (mut bytes, mut beyond_limit) = (0, 0);
    for (visits, (key, version)) in entries.enumerate() {
        let is_full = visits == PAGE_VISITS_MAX || bytes >= PAGE_BYTES_MAX;
        beyond_limit += usize::from(page.count >= range.pairs_max);
        if (beyond_limit == SHORTCUT_MIN || (is_full && beyond_limit > 0))
            && let Some(rest) = count_from(key.borrow())
        {
            page.count += rest;
            return;
        }
        if is_full {
            page.next = Some(key.borrow());
            return;
        }
        let Some(version) = version else { continue };
        page.count += 1;
        if page.count <= range.pairs_max {
            let allowed_bytes = value_limit.min(PAGE_BYTES_MAX + VALUE_HEAD_BYTES_MAX - bytes);
            let pair = pair(key, version, range.has_values.then_some(allowed_bytes));
            prefetch_ends(pair.value);
            bytes += pair_bytes(&pair);
            page.pairs.push(pair);
        }
    }
}

/// Selects which previous version of a key is returned with a change.
#[derive(Clone, Copy)]
pub(super) enum PreviousVersion {
    /// The version that the change replaced.
    OfChange,
    /// The version that the key had before the change's whole revision.
    OfRevision,
}

impl Kv {
    /// Returns one page of a range. Each pair contains at most `value_limit` bytes of its value.
    pub(super) fn range(&self, range: &Range<'_>, value_limit: usize) -> Result<Page<'_>, Refused> {
        let (history, versions) = (&self.state.history, &self.state.versions);
        let newest = Position::after(history.revision());
        let before = match range.at {
            At::Now => newest,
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
        let count =
            |from: &[u8]| versions.count_before(range.keys, from, before, UNDONE_CHANGES_MAX);
        if before != newest {
            let entries = versions.before(range.keys, range.from, before);
            fill_page(&mut page, (range, value_limit), entries, count);
        } else {
            let live = versions.live_in(range.keys, range.from);
            let entries = live.map(|(key, version)| (key, Some(version)));
            fill_page(&mut page, (range, value_limit), entries, count);
        }
        Ok(page)
    }

    /// Returns one page of the changes of a range of keys.
    pub(super) fn changes(
        &self,
        query: &Changes<'_>,
        previous: PreviousVersion,
    ) -> Result<ChangePage<'_>, Refused> {
        let (history, versions) = (&self.state.history, &self.state.versions);
        history.check_position(query.from)?;
        let end = Position::after(history.revision().min(query.through)).max(query.from);
        let (mut changes, mut next, mut bytes) = (Vec::new(), end, 0);
        let value_limit = Some(VALUE_HEAD_BYTES_MAX.min(query.value_bytes_max as usize));
        let key_count = LazyCell::new(|| versions.count_with_deleted(query.keys));
        let (mut all_changes, mut visits, mut misses) = (versions.changes(query.from), 0, 0);
        while let Some((position, key)) = all_changes.next().filter(|(it, _)| *it < end) {
            if visits == PAGE_VISITS_MAX || bytes >= PAGE_BYTES_MAX {
                next = match misses >= SHORTCUT_MIN && *key_count <= SKIP_KEYS_MAX {
                    true => versions.next_change(query.keys, position).min(end),
                    false => position,
                };
                break;
            }
            visits += 1;
            if !query.keys.contains(key.borrow()) {
                misses += 1;
                // A miss is a change to a key outside the queried range. Once there have been as many misses in a row
                // as the range has keys, it is cheaper to look up each key's next change, and to skip to the earliest
                // of those.
                if misses >= SHORTCUT_MIN && misses >= *key_count {
                    all_changes = versions.changes(versions.next_change(query.keys, position));
                }
                continue;
            }
            misses = 0;
            let version = versions.written_at(key, position);
            let version = version.expect("a change above the floor has its version");
            let previous = match previous {
                _ if !query.has_previous => None,
                PreviousVersion::OfChange => versions.replaced_by(version),
                PreviousVersion::OfRevision => versions.before_revision_of(version),
            };
            let change = Change {
                pair: pair(key, version, value_limit),
                previous: previous.map(|it| pair(key, it, value_limit)),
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
            .written_at(&query.key.into(), query.position);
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

    pub(super) fn status(&self) -> Standing {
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
        self.check_anonymous_allowed()?;
        self.range(&range, VALUE_HEAD_BYTES_MAX)
    }
}

impl Answer<Changes<'_>> for Kv {
    type Output<'a> = Result<ChangePage<'a>, Refused>;

    fn answer<'a>(&'a self, query: Changes<'_>, _: &View) -> Self::Output<'a> {
        self.check_anonymous_allowed()?;
        self.changes(&query, PreviousVersion::OfChange)
    }
}

impl Answer<Value<'_>> for Kv {
    type Output<'a> = Result<&'a [u8], Refused>;

    fn answer<'a>(&'a self, query: Value<'_>, _: &View) -> Self::Output<'a> {
        self.check_anonymous_allowed()?;
        self.value(&query)
    }
}

impl Answer<Check<'_>> for Kv {
    type Output<'a> = Result<Committed, Refused>;

    fn answer<'a>(&'a self, Check(txn): Check<'_>, _: &View) -> Self::Output<'a> {
        self.check_anonymous_allowed()?;
        self.dry_run(&txn)
    }
}

/// This query's answer cannot express a refusal, so the answer is empty while users are enabled.
impl Answer<Leases> for Kv {
    type Output<'a> = Vec<i64>;

    fn answer<'a>(&'a self, Leases(from): Leases, _: &View) -> Self::Output<'a> {
        let ids = self
            .state
            .leases
            .from(from)
            .take(PAGE_VISITS_MAX)
            .map(|(id, _)| id);
        self.check_anonymous_allowed()
            .map(|()| ids.collect())
            .unwrap_or_default()
    }
}

/// This query's answer cannot express a refusal, so the answer is empty while users are enabled.
impl Answer<Attached<'_>> for Kv {
    type Output<'a> = Vec<&'a [u8]>;

    fn answer<'a>(&'a self, query: Attached<'_>, _: &View) -> Self::Output<'a> {
        self.check_anonymous_allowed()
            .map(|()| self.attached(query))
            .unwrap_or_default()
    }
}

impl Answer<Status> for Kv {
    type Output<'a> = Standing;

    fn answer<'a>(&'a self, _: Status, _: &View) -> Self::Output<'a> {
        self.status()
    }
}
