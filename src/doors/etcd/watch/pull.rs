//! Reads changes from the store (the `kv` keyspace), and converts them to watch events. The store's pages may end
//! inside a revision, but the result always consists of complete revisions.

use super::event::Event;
use crate::etcd::failure::Result;
use crate::etcd::protocol::messages::KeyValue;
use crate::etcd::range::{with_bytes, with_full_value};
use crate::etcd::store::Store;
use crate::etcd::store_access::{QueryAnswer, ReadSource};
use crate::memory_pool::Reservation;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use margay_client::{QueryLevel, Session};
use margay_resources::kv::{Change, ChangePage, Changes, Follow, Kv, Pair, Refused};
use margay_types::Index;

/// How many bytes of each value are requested by default when changes are read for all watchers. The rest is fetched
/// only if the key is watched. If it fetched every value completely, the proxy could not keep up with writers of long
/// values.
pub(super) const VALUE_PREFIX_BYTES: u32 = 512;

/// A pull stops before a further revision would make its result larger than this. gRPC clients accept messages of up to
/// 4 MiB by default.
const PULL_BYTES_MAX: usize = 3 << 20;

/// The maximum number of events whose long values are fetched concurrently.
const VALUES_AT_ONCE: usize = 64;

/// The result of reading changes from some revision on.
pub(super) enum PullResult {
    /// All events up to the revision `through`. At the time of the read, the store was at `revision` and its log at
    /// `index`.
    Events {
        events: Vec<Event>,
        through: u64,
        revision: u64,
        index: Index,
    },
    /// The history before this revision has been compacted.
    Compacted(u64),
}

/// A page of changes. `Followed` needs version 3 of `kv`, and differs from `Plain` in two ways:
///
/// * It has the *rights epoch*, a number that changes when a user may have lost a right.
/// * As in etcd, a previous value is the key's value before the whole revision.
enum ChangesAnswer<'a> {
    Plain(QueryAnswer<Changes<'a>>),
    Followed(QueryAnswer<Follow<'a>>),
}

impl<'a> ChangesAnswer<'a> {
    /// Queries a page. Returns it with the log index of the state from which it was read.
    async fn of(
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

    /// Decodes the response into the rights epoch and the page.
    fn read(&self) -> Result<(u64, std::result::Result<ChangePage<'_>, Refused>)> {
        match self {
            Self::Plain(answer) => Ok((0, answer.value()?)),
            Self::Followed(answer) => answer.value(),
        }
    }

    fn slice(&self, part: &[u8]) -> Bytes {
        match self {
            Self::Plain(answer) => answer.slice(part),
            Self::Followed(answer) => answer.slice(part),
        }
    }

    /// Returns the event for a change whose values are completely contained in the page.
    fn event(&self, change: &Change<'_>) -> Event {
        let shared = |it: &Pair<'_>| with_bytes(it, self.slice(it.key), self.slice(it.value));
        Event::new(shared(&change.pair), change.previous.as_ref().map(shared))
    }
}

/// Reads one page of changes, or as many pages as the first revision needs. The rest of a long value is fetched only if
/// `is_wanted` returns true for its key. Otherwise the event is a placeholder without values.
pub(super) async fn pull(
    store: &Store,
    session: &Session<Kv>,
    mut query: Changes<'_>,
    reservation: &mut Reservation,
    is_wanted: impl Fn(&[u8]) -> bool,
) -> Result<PullResult> {
    let (mut events, first) = (Vec::new(), query.from.revision);
    let mut level = QueryLevel::Sequential;
    loop {
        let (answer, index) = ChangesAnswer::of(store, session, query, level).await?;
        let (rights_epoch, page) = answer.read()?;
        let was = std::mem::replace(&mut level, QueryLevel::Sequential);
        if was == QueryLevel::Sequential && matches!(page, Err(Refused::FutureRevision)) {
            level = QueryLevel::Linearizable;
            continue;
        }
        store.note_rights(rights_epoch);
        let page = match page {
            Err(Refused::Compacted(revision)) => return Ok(PullResult::Compacted(revision)),
            page => page?,
        };
        let (mut next, mut taken) = (page.next.revision, Vec::new());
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
            if revision > first
                && (revision == next
                    || (!taken.is_empty() || !events.is_empty())
                        && reservation.bytes() + bytes > PULL_BYTES_MAX)
            {
                next = revision;
                break;
            }
            reservation.grow(bytes)?;
            for (change, is_omitted) in changes {
                if is_omitted {
                    // A large revision may have more pages of unwanted values, so request less of each value.
                    query.value_bytes_max = VALUE_PREFIX_BYTES;
                }
                let is_whole = pairs(change).all(|it| it.value.len() as u64 == it.value_bytes);
                match is_whole && !is_omitted && taken.is_empty() {
                    true => events.push(answer.event(change)),
                    false => taken.push(event(
                        store,
                        ReadSource::Session(session),
                        change,
                        is_omitted,
                    )),
                }
            }
        }
        let mut taken = stream::iter(taken).buffered(VALUES_AT_ONCE);
        while let Some(event) = taken.try_next().await? {
            events.push(event);
        }
        if next > first || page.next.change == 0 {
            return Ok(PullResult::Events {
                events,
                through: next - 1,
                revision: page.revision,
                index,
            });
        }
        query.from = page.next;
    }
}

fn pairs<'a>(change: &'a Change<'_>) -> impl Iterator<Item = &'a Pair<'a>> {
    change.previous.iter().chain([&change.pair])
}

/// Returns the memory that a change needs. The values of an omitted change do not count.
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
