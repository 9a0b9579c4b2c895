//! Reads whole revisions from the store, as events.

use crate::etcd::failure::Result;
use crate::etcd::protocol::messages::{Event, KeyValue};
use crate::etcd::range::{size_bytes, whole};
use crate::room::Share;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use margay_client::{QueryLevel, Session};
use margay_resources::kv::{Change, Changes, Kv, Pair, Refused};

pub(super) const DELETE: i32 = 1;

/// The kind of an event that has only key and revision, because nobody wanted its long values. No client gets one.
pub(super) const OMITTED: i32 = -1;

/// The hub gets this much of every value, and asks for the rest only if the key is watched. Otherwise it could not keep
/// up with writers of long values.
pub(super) const VALUE_HEAD_BYTES: u32 = 512;

/// A pull takes no further revision once it has this much.
const PULL_BYTES_MAX: usize = 4 << 20;

/// Events whose long values are asked for at once.
const VALUES_AT_ONCE: usize = 64;

/// What the store has from some revision on.
pub(super) enum Pulled {
    /// All events up to `through`, while the store was at `revision`.
    Events {
        events: Vec<Event>,
        through: u64,
        revision: u64,
    },
    /// The history before this revision is gone.
    Compacted(u64),
}

pub(super) fn revision_of(event: &Event) -> u64 {
    event
        .kv
        .as_ref()
        .map_or(0, |it| it.mod_revision.cast_unsigned())
}

pub(super) fn key_of(event: &Event) -> &[u8] {
    event.kv.as_ref().map_or(&[], |it| &it.key)
}

pub(super) fn event_bytes(event: &Event) -> usize {
    event.kv.iter().chain(&event.prev_kv).map(size_bytes).sum()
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
        let pair = KeyValue {
            key: Bytes::copy_from_slice(change.pair.key),
            mod_revision: change.pair.position.revision.cast_signed(),
            ..KeyValue::default()
        };
        return Ok(Event {
            kind: OMITTED,
            kv: Some(pair),
            prev_kv: None,
        });
    }
    Ok(Event {
        kind: if change.pair.version == 0 { DELETE } else { 0 },
        kv: Some(whole(session, &change.pair).await?),
        prev_kv: match &change.previous {
            Some(previous) => Some(whole(session, previous).await?),
            None => None,
        },
    })
}
