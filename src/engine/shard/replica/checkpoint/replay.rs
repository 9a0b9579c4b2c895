//! The state of a replica whose node does not run: its checkpoint or creation, with the entries behind it applied.

use crate::shard::replica::group::applying::keeping_entry;
use crate::shard::stored::identity::is_tombstone;
use crate::shard::stored::recovery::{BaseState, ReplicaError};
use crate::storage::payload::CreatedRecord;
use crate::storage::record::RecordView;
use margay_machine::{Answers, Host, HostError, Input, Registry, Stopped, Stream};
use margay_raft::{Configuration, EntryKind};
use margay_types::{GroupId, History, Index, Stamp};
use std::collections::VecDeque;
use std::rc::Rc;

/// What a replica has below its entries.
pub struct StoredReplica {
    base: BaseState,
    /// The host's part of its checkpoint.
    state: Option<Rc<VecDeque<Vec<u8>>>>,
}

impl StoredReplica {
    /// Decodes a checkpoint, or else a creation. `None` if the replica has left its group, and has no data.
    pub fn of(
        group: GroupId,
        created: Option<CreatedRecord>,
        checkpoint: Option<VecDeque<Vec<u8>>>,
    ) -> Result<Option<Self>, ReplicaError> {
        let mut base = match checkpoint {
            Some(chunks) => BaseState::of_checkpoint(group, chunks)?,
            None => BaseState::of_creation(group, created)?,
        };
        let state = base.host.take().map(Rc::new);
        Ok((!is_tombstone(&base.created)).then_some(Self { base, state }))
    }

    /// The name of its keyspace.
    pub fn keyspace(&self) -> &str {
        self.base.description.keyspace()
    }

    /// The name of its machine.
    pub fn machine(&self) -> &str {
        &self.base.created.machine
    }

    /// The entry of group 0 that created it, and its stamp.
    pub fn origin(&self) -> (Index, Stamp) {
        self.base.description.origin()
    }

    /// The history of its group at its checkpoint.
    pub fn history(&self) -> &History {
        &self.base.configuration.1.history
    }

    /// The state in its checkpoint, if it has one.
    pub fn state(&self) -> Option<Stream> {
        let pieces = Rc::clone(self.state.as_ref()?);
        Some(Stream::new(
            (0..pieces.len()).map(move |at| pieces[at].clone()),
        ))
    }

    /// Makes its machine.
    pub fn replay(&self, registry: &Registry) -> Result<Replay, HostError> {
        let description = &self.base.description;
        let mut host = match self.state() {
            Some(mut state) => Host::restore_from(registry, &mut state)?,
            None => description.host_of(registry, &self.base.created)?,
        };
        if let Some(seed) = description.seed() {
            host.close_until(seed.era);
        }
        Ok(Replay {
            host,
            history: self.history().clone(),
            answers: Answers::default(),
        })
    }
}

/// A machine that applies records, and answers nobody.
pub struct Replay {
    host: Host,
    history: History,
    answers: Answers,
}

impl Replay {
    /// The host, as far as it has applied.
    pub fn host(&mut self) -> &mut Host {
        &mut self.host
    }

    /// The history of the group, as far as it has applied.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Gives the machine the kept entry that it needs next.
    pub fn reinstate(&mut self, record: &RecordView<'_>) -> Result<(), Stopped> {
        match keeping_entry(record) {
            Ok(entry) => self.host.reinstate(&entry),
            Err(_) => Err(self.host.stop_unfit(record.index())),
        }
    }

    /// Looks at an entry before any is applied. It may skip a callback of an earlier one.
    pub fn preview(&mut self, record: &RecordView<'_>) {
        let input = record
            .entry()
            .map(|it| Input::decode(it.kind.number(), it.payload));
        if let Some(Ok(Input::SkipCallback(callback))) = input
            && callback.index() > self.host.applied_index()
        {
            self.host.announce_skip(callback);
        }
    }

    /// Applies the next entry.
    pub fn apply(&mut self, record: &RecordView<'_>) -> Result<(), Stopped> {
        let (host, answers, index) = (&mut self.host, &mut self.answers, record.index());
        answers.clear();
        let (Some(entry), Some(time)) = (record.entry(), record.log_time()) else {
            return Err(host.stop_unfit(index));
        };
        match (
            Input::decode(entry.kind.number(), entry.payload),
            keeping_entry(record),
        ) {
            (Ok(input), _) => host.apply(index, time, record.term(), input, answers)?,
            (Err(_), Ok(kept)) => host.apply_keeping(&kept, answers)?,
            (Err(_), Err(_)) => return Err(host.stop_unfit(index)),
        }
        if entry.kind == EntryKind::Configuration {
            let members =
                Configuration::decode(entry.payload).map_err(|_| host.stop_unfit(index))?;
            let before = std::mem::replace(&mut self.history, members.history);
            let count = |history: &History| history.recoveries().len();
            host.on_recovered(count(&self.history).saturating_sub(count(&before)));
        }
        Ok(())
    }
}
