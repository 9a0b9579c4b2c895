//! Reads whole revisions from the store, as events.

use super::event::Event;
use crate::etcd::failure::Result;
use crate::etcd::protocol::messages::KeyValue;
use crate::etcd::range::whole;
use crate::room::Share;
use futures_util::{StreamExt, TryStreamExt, stream};
use margay_client::{QueryLevel, Session};
use margay_resources::kv::{Change, Changes, Kv, Pair, Refused};
use margay_types::Index;

/// The hub gets this much of every value, and asks for the rest only if the key is watched. Otherwise it could not keep
/// up with writers of long values.
pub(super) const VALUE_HEAD_BYTES: u32 = 512;

/// A pull takes no further revision once it has this much.
const PULL_BYTES_MAX: usize = 4 << 20;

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

/// Reads a page, or as many as its first revision needs. The rest of a long value is read if its key `is_wanted`.
pub(super) async fn pull(
    session: &Session<Kv>,
    mut query: Changes<'_>,
    share: &mut Share,
    is_wanted: impl Fn(&[u8]) -> bool,
) -> Result<Pulled> {
    let (mut events, first) = (Vec::new(), query.from.revision);
    loop {
        let mut answer = session.ask(&query, QueryLevel::Sequential).await?;
        if answer.value()? == Err(Refused::FutureRevision) {
            answer = session.ask(&query, QueryLevel::Linearizable).await?;
        }
        let page = match answer.value()? {
            Err(Refused::Compacted(revision)) => return Ok(Pulled::Compacted(revision)),
            page => page?,
        };
        let (mut next, mut taken, mut last) = (page.next.revision, Vec::new(), first);
        for change in &page.changes {
            let revision = change.pair.position.revision;
            if revision > last && (revision == next || share.bytes() > PULL_BYTES_MAX) {
                next = revision;
                break;
            }
            last = revision;
            let is_long = pairs(change).any(|it| it.value_bytes > VALUE_HEAD_BYTES.into());
            let is_omitted = is_long && !is_wanted(change.pair.key);
            if is_omitted {
                // A large revision has more pages of them.
                query.value_bytes_max = VALUE_HEAD_BYTES;
            }
            let value_bytes = |pair: &Pair<'_>| match is_omitted {
                true => 0,
                false => usize::try_from(pair.value_bytes).unwrap_or(usize::MAX),
            };
            share.grow(
                pairs(change)
                    .map(|it| size_of::<KeyValue>() + it.key.len() + value_bytes(it))
                    .sum(),
            )?;
            taken.push(event(session, change, is_omitted));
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
                index: answer.index(),
            });
        }
        query.from = page.next;
    }
}

fn pairs<'a>(change: &'a Change<'_>) -> impl Iterator<Item = &'a Pair<'a>> {
    change.previous.iter().chain([&change.pair])
}

async fn event(session: &Session<Kv>, change: &Change<'_>, is_omitted: bool) -> Result<Event> {
    if is_omitted {
        return Ok(Event::omitted(
            change.pair.key,
            change.pair.position.revision,
        ));
    }
    let previous = match &change.previous {
        Some(previous) => Some(whole(session, previous).await?),
        None => None,
    };
    Ok(Event::new(whole(session, &change.pair).await?, previous))
}
