//! Reads whole revisions from the store, as events.

use super::event::Event;
use crate::etcd::acting::Source;
use crate::etcd::failure::Result;
use crate::etcd::protocol::messages::KeyValue;
use crate::etcd::range::whole;
use crate::etcd::store::Store;
use crate::room::Share;
use futures_util::{StreamExt, TryStreamExt, stream};
use margay_client::{Answered, QueryLevel, Session};
use margay_resources::kv::{Change, ChangePage, Changes, Follow, Kv, Pair, Refused};
use margay_types::Index;

/// The hub gets this much of every value, and asks for the rest only if the key is watched. Otherwise it could not keep
/// up with writers of long values.
pub(super) const VALUE_HEAD_BYTES: u32 = 512;

/// A pull takes no further revision that would take it above this. Clients of gRPC take 4 MiB by default.
const PULL_BYTES_MAX: usize = 3 << 20;

/// Events whose long values are asked for at once.
const VALUES_AT_ONCE: usize = 64;

/// What the store has from some revision on.
pub(super) enum Pulled {
    /// All events up to `through`, while the store was at `revision`, and its log at `index`.
    Events {
        events: Vec<Event>,
        through: u64,
        revision: u64,
        index: Index,
    },
    /// The history before this revision is gone.
    Compacted(u64),
}

/// A page of changes. Only version 3 of the machine has rights, and etcd's previous values.
enum Asked<'a> {
    Plain(Answered<Kv, Changes<'a>>),
    Followed(Answered<Kv, Follow<'a>>),
}

impl<'a> Asked<'a> {
    async fn of(
        store: &Store,
        session: &Session<Kv>,
        query: Changes<'a>,
        level: QueryLevel,
    ) -> Result<Self> {
        Ok(match store.takes_callers() {
            true => Self::Followed(session.ask(&Follow(query), level).await?),
            false => Self::Plain(session.ask(&query, level).await?),
        })
    }

    /// The index of the state, its epoch of rights, and the page.
    fn read(&self) -> Result<(Index, u64, std::result::Result<ChangePage<'_>, Refused>)> {
        Ok(match self {
            Self::Plain(answer) => (answer.index(), 0, answer.value()?),
            Self::Followed(answer) => answer
                .value()
                .map(|(epoch, page)| (answer.index(), epoch, page))?,
        })
    }
}

/// Reads a page, or as many as its first revision needs. The rest of a long value is read if its key `is_wanted`.
pub(super) async fn pull(
    store: &Store,
    session: &Session<Kv>,
    mut query: Changes<'_>,
    share: &mut Share,
    is_wanted: impl Fn(&[u8]) -> bool,
) -> Result<Pulled> {
    let (mut events, first) = (Vec::new(), query.from.revision);
    loop {
        let mut answer = Asked::of(store, session, query, QueryLevel::Sequential).await?;
        if answer.read()?.2 == Err(Refused::FutureRevision) {
            answer = Asked::of(store, session, query, QueryLevel::Linearizable).await?;
        }
        let (index, rights_epoch, page) = answer.read()?;
        store.note_rights(rights_epoch);
        let page = match page {
            Err(Refused::Compacted(revision)) => return Ok(Pulled::Compacted(revision)),
            page => page?,
        };
        let (mut next, mut taken) = (page.next.revision, Vec::new());
        for changes in page
            .changes
            .chunk_by(|one, other| one.pair.position.revision == other.pair.position.revision)
        {
            let is_omitted = |it: &Change<'_>| {
                pairs(it).any(|it| it.value_bytes > VALUE_HEAD_BYTES.into())
                    && !is_wanted(it.pair.key)
            };
            let changes: Vec<(&Change<'_>, bool)> =
                changes.iter().map(|it| (it, is_omitted(it))).collect();
            let (revision, bytes) = (
                changes[0].0.pair.position.revision,
                changes.iter().map(memory_bytes).sum(),
            );
            if revision > first
                && (revision == next
                    || (!taken.is_empty() || !events.is_empty())
                        && share.bytes() + bytes > PULL_BYTES_MAX)
            {
                next = revision;
                break;
            }
            share.grow(bytes)?;
            for (change, is_omitted) in changes {
                if is_omitted {
                    // A large revision has more pages of them.
                    query.value_bytes_max = VALUE_HEAD_BYTES;
                }
                taken.push(event(store, Source::Session(session), change, is_omitted));
            }
        }
        let mut taken = stream::iter(taken).buffered(VALUES_AT_ONCE);
        while let Some(event) = taken.try_next().await? {
            events.push(event);
        }
        if next > first || page.next.change == 0 {
            return Ok(Pulled::Events {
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

/// The memory of a change, which may be without its values.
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
    source: Source<'_>,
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
        Some(previous) => Some(whole(store, source, previous).await?),
        None => None,
    };
    Ok(Event::new(
        whole(store, source, &change.pair).await?,
        previous,
    ))
}
