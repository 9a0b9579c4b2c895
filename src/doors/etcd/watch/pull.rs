//! Reads changes from the store (the `kv` keyspace), and converts them to watch events. One such read is a *pull*. The
//! store returns pages that may end inside a revision, but the result of a pull consists of complete revisions.

use super::event::Event;
use crate::etcd::failure::Result;
use crate::etcd::protocol::messages::KeyValue;
use crate::etcd::range::{key_value_from_parts, with_full_value};
use crate::etcd::store::Store;
use crate::etcd::store_access::{QueryAnswer, ReadSource};
use crate::memory_pool::Reservation;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use margay_client::{QueryLevel, Session};
use margay_resources::kv::{Change, ChangePage, Changes, Follow, Kv, Pair, Refused};
use margay_types::Index;

/// The default number of bytes to request of each value when changes are read for all watchers. A value is *long* if it
/// exceeds this size. The rest of a long value is fetched only if its key is watched, because the etcd proxy could
/// otherwise not keep up with writers of long values.
pub(super) const VALUE_PREFIX_BYTES: u32 = 512;

/// The size limit for the result of a pull. It is exceeded only to return at least one revision with events. gRPC
/// clients accept messages of up to 4 MiB by default.
const PULL_BYTES_MAX: usize = 3 << 20;

/// The maximum number of events whose long values are fetched concurrently.
const VALUES_AT_ONCE: usize = 64;

/// The result of reading changes from some revision on.
pub(super) enum PullResult {
    /// All events up to the revision `through`. `revision` and `index` are the store's revision and log index at the
    /// time of the read.
    Events {
        events: Vec<Event>,
        through: u64,
        revision: u64,
        index: Index,
    },
    /// The history before this revision has been compacted.
    Compacted(u64),
}

/// The store's response with one page of changes. `Plain` answers the query `Changes`. `Followed` answers the query
/// `Follow`, which needs version 3 of `kv` (`takes_callers`) and differs in two ways:
///
/// * It has the *rights epoch*, a number that changes when a user may have lost a right.
/// * As in etcd, a previous value is the key's value before the whole revision.
enum ChangesAnswer<'a> {
    Plain(QueryAnswer<Changes<'a>>),
    Followed(QueryAnswer<Follow<'a>>),
}

impl<'a> ChangesAnswer<'a> {
    /// Queries a page. Returns it with the log index of the state from which it was read.
    async fn fetch(
        store: &Store,
        session: &Session<Kv>,
        query: Changes<'a>,
        level: QueryLevel,
    ) -> Result<(Self, Index)> {
        Ok(if store.takes_callers() {
            let answer = session.ask(&Follow(query), level).await?;
            let index = answer.index();
            (Self::Followed(answer.into()), index)
        } else {
            let answer = session.ask(&query, level).await?;
            let index = answer.index();
            (Self::Plain(answer.into()), index)
        })
    }

    /// Decodes the response into the rights epoch (0 for `Plain`) and the page.
    fn read(&self) -> Result<(u64, std::result::Result<ChangePage<'_>, Refused>)> {
        match self {
            Self::Plain(answer) => Ok((0, answer.value()?)),
            Self::Followed(answer) => answer.value(),
        }
    }

    /// Converts a slice of the decoded page to `Bytes` without copying.
    fn slice(&self, part: &[u8]) -> Bytes {
        match self {
            Self::Plain(answer) => answer.slice(part),
            Self::Followed(answer) => answer.slice(part),
        }
    }

    /// Returns the event for a change whose values are completely contained in the page.
    fn event(&self, change: &Change<'_>) -> Event {
        let zero_copy =
            |it: &Pair<'_>| key_value_from_parts(it, self.slice(it.key), self.slice(it.value));
        Event::new(
            zero_copy(&change.pair),
            change.previous.as_ref().map(zero_copy),
        )
    }
}

/// Reads one page of changes, or as many pages as the first revision needs. A later revision is left for the next pull
/// if the page ends inside it.
///
/// A change with a long value becomes a placeholder event without values, unless `is_wanted` returns true for its key.
///
/// Queries are sequential, so they may see a stale state. If that state lacks the requested revision, the query is
/// repeated as linearizable.
pub(super) async fn pull(
    store: &Store,
    session: &Session<Kv>,
    mut query: Changes<'_>,
    reservation: &mut Reservation,
    is_wanted: impl Fn(&[u8]) -> bool,
) -> Result<PullResult> {
    let (mut events, first_revision) = (Vec::new(), query.from.revision);
    let mut level = QueryLevel::Sequential;
    loop {
        let (answer, index) = ChangesAnswer::fetch(store, session, query, level).await?;
        let (rights_epoch, page) = answer.read()?;
        let level_used = std::mem::replace(&mut level, QueryLevel::Sequential);
        if level_used == QueryLevel::Sequential && matches!(page, Err(Refused::FutureRevision)) {
            level = QueryLevel::Linearizable;
            continue;
        }
        store.note_rights(rights_epoch);
        let page = match page {
            Err(Refused::Compacted(revision)) => return Ok(PullResult::Compacted(revision)),
            page => page?,
        };
        let (mut next_revision, mut deferred) = (page.next.revision, Vec::new());
        for changes in page
            .changes
            .chunk_by(|one, other| one.pair.position.revision == other.pair.position.revision)
        {
            let is_omitted = |it: &Change<'_>| {
                pairs(it).any(|it| it.value_bytes > VALUE_PREFIX_BYTES.into())
                    && !is_wanted(it.pair.key)
            };
            let changes: Vec<(&Change<'_>, bool)> =
                changes.iter().map(|it| (it, is_omitted(it))).collect();
            let revision = changes[0].0.pair.position.revision;
            let bytes = changes.iter().map(memory_bytes).sum();
            if revision > first_revision
                && (revision == next_revision
                    || (!deferred.is_empty() || !events.is_empty())
                        && reservation.bytes() + bytes > PULL_BYTES_MAX)
            {
                next_revision = revision;
                break;
            }
            reservation.grow(bytes)?;
            for (change, is_omitted) in changes {
                if is_omitted {
                    // The following pages of this revision probably have unwanted values too, so request less of each
                    // value.
                    query.value_bytes_max = VALUE_PREFIX_BYTES;
                }
                let is_complete = pairs(change).all(|it| it.value.len() as u64 == it.value_bytes);
                match is_complete && !is_omitted && deferred.is_empty() {
                    true => events.push(answer.event(change)),
                    false => deferred.push(event(
                        store,
                        ReadSource::Session(session),
                        change,
                        is_omitted,
                    )),
                }
            }
        }
        let mut deferred = stream::iter(deferred).buffered(VALUES_AT_ONCE);
        while let Some(event) = deferred.try_next().await? {
            events.push(event);
        }
        if next_revision > first_revision || page.next.change == 0 {
            return Ok(PullResult::Events {
                events,
                through: next_revision - 1,
                revision: page.revision,
                index,
            });
        }
        query.from = page.next;
    }
}

/// Returns the key's previous version, if any, and its new version.
fn pairs<'a>(change: &'a Change<'_>) -> impl Iterator<Item = &'a Pair<'a>> {
    change.previous.iter().chain([&change.pair])
}

/// Returns the memory that a change needs. If `is_omitted`, the change becomes a placeholder, and its values do not
/// count.
fn memory_bytes((change, is_omitted): &(&Change<'_>, bool)) -> usize {
    let value_bytes = |it: &Pair<'_>| {
        if *is_omitted {
            0
        } else {
            usize::try_from(it.value_bytes).unwrap_or(0)
        }
    };
    pairs(change)
        .map(|it| size_of::<KeyValue>() + it.key.len() + value_bytes(it))
        .sum()
}

/// Returns a placeholder if `is_omitted`. Otherwise returns the full event, and fetches the rest of any truncated
/// value.
async fn event(
    store: &Store,
    source: ReadSource<'_>,
    change: &Change<'_>,
    is_omitted: bool,
) -> Result<Event> {
    if is_omitted {
        return Ok(Event::omitted(
            change.pair.key,
            change.pair.position.revision,
        ));
    }
    let previous = match &change.previous {
        Some(previous) => Some(with_full_value(store, source, previous).await?),
        None => None,
    };
    Ok(Event::new(
        with_full_value(store, source, &change.pair).await?,
        previous,
    ))
}
