//! Reads whole revisions from the store, as events.

use crate::etcd::failure::Result;
use crate::etcd::protocol::messages::Event;
use crate::etcd::range::{size_bytes, whole};
use crate::etcd::room::Share;
use margay_client::{QueryLevel, Session};
use margay_resources::kv::{Changes, Kv, Refused};

pub(super) const DELETE: i32 = 1;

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

/// Reads a page, or as many as its first revision needs.
pub(super) async fn pull(
    session: &Session<Kv>,
    mut query: Changes<'_>,
    share: &mut Share,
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
        let is_whole = page.next.revision > first || page.next.change == 0;
        for change in &page.changes {
            if is_whole && change.pair.position.revision == page.next.revision {
                break;
            }
            let event = Event {
                kind: if change.pair.version == 0 { DELETE } else { 0 },
                kv: Some(whole(session, &change.pair).await?),
                prev_kv: match &change.previous {
                    Some(previous) => Some(whole(session, previous).await?),
                    None => None,
                },
            };
            share.grow(event_bytes(&event))?;
            events.push(event);
        }
        if is_whole {
            let (through, revision) = (page.next.revision - 1, page.revision);
            return Ok(Pulled::Events {
                events,
                through,
                revision,
            });
        }
        query.from = page.next;
    }
}
