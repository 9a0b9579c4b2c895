//! Reconstructs the state of a replica from the files of a node that is not running.
//!
//! `StoredReplica` holds the starting point, which is the replica's checkpoint (a snapshot) or the record of its
//! creation. `Replay` applies the later log entries to that state.

use crate::shard::replica::group::applying::decode_keeping_entry;
use crate::shard::stored::identity::is_tombstone;
use crate::shard::stored::recovery::{BaseState, ReplicaError};
use crate::storage::payload::CreatedRecord;
use crate::storage::record::RecordView;
use margay_machine::{Answers, Host, HostError, Input, Registry, Stopped, Stream};
use margay_raft::{Configuration, EntryKind};
use margay_types::{GroupId, History, Index, Stamp};
use std::collections::VecDeque;
use std::rc::Rc;

/// The state from which a replica's log is replayed: its checkpoint or, if it has none, the record of its creation.
pub struct StoredReplica {
    base: BaseState,
    /// The encoded state in the replica's checkpoint, without the preamble that describes the group.
    state: Option<Rc<VecDeque<Vec<u8>>>>,
}

impl StoredReplica {
    /// Creates the starting point from the header of `checkpoint`. If there is no checkpoint, uses the creation record
    /// `created` instead. Returns `None` if the replica was removed from its group, and so has no data.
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

    /// Returns the name of the keyspace that the replica's group belongs to.
    pub fn keyspace(&self) -> &str {
        self.base.description.keyspace()
    }

    /// Returns the name of the replica's state machine type.
    pub fn machine(&self) -> &str {
        &self.base.created.machine
    }

    /// Identifies the creation of the group. Returns the index of the entry that created the group, in the log of the
    /// cluster's metadata group. Also returns a `Stamp`, which distinguishes groups that were given the same id.
    pub fn origin(&self) -> (Index, Stamp) {
        self.base.description.origin()
    }

    /// Returns the group's history (the list of its forced recoveries) as of the replica's checkpoint or creation.
    pub fn history(&self) -> &History {
        &self.base.configuration.1.history
    }

    /// Returns the encoded state in the replica's checkpoint, or `None` if there is no checkpoint.
    pub fn state(&self) -> Option<Stream> {
        let pieces = Rc::clone(self.state.as_ref()?);
        Some(Stream::new(
            (0..pieces.len()).map(move |at| pieces[at].clone()),
        ))
    }

    /// Starts a replay: creates the replica's state machine, either from the checkpoint or in its initial state.
    pub fn replay(&self, registry: &Registry) -> Result<Replay, HostError> {
        let description = &self.base.description;
        let mut host = match self.state() {
            Some(mut state) => Host::restore_from(registry, &mut state)?,
            None => description.host_for_replica(registry, &self.base.created)?,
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

/// A state machine that applies log records offline. Its responses to clients are discarded.
pub struct Replay {
    host: Host,
    history: History,
    answers: Answers,
}

impl Replay {
    /// Returns the host (the runner of the state machine), which reflects the entries that were applied so far.
    pub fn host(&mut self) -> &mut Host {
        &mut self.host
    }

    /// Returns the group's history (the list of its forced recoveries) as of the last applied entry.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Gives the machine `record`, which must be the next *kept entry* that it needs. Kept entries are log entries that
    /// are part of the machine's state. A checkpoint only lists them, so the machine must be given them again.
    pub fn reinstate(&mut self, record: &RecordView<'_>) -> Result<(), Stopped> {
        match decode_keeping_entry(record) {
            Ok(entry) => self.host.reinstate(&entry),
            Err(_) => Err(self.host.stop_unfit(record.index())),
        }
    }

    /// Notifies the host in advance if `record` is a *skip entry*. With a skip entry, an operator makes the machine
    /// omit a callback of an earlier entry. The host must know that before it reaches the earlier entry, so call this
    /// for all entries before applying any of them.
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

    /// Applies the next log entry to the state machine.
    pub fn apply(&mut self, record: &RecordView<'_>) -> Result<(), Stopped> {
        let (host, answers, index) = (&mut self.host, &mut self.answers, record.index());
        answers.clear();
        let (Some(entry), Some(time)) = (record.entry(), record.log_time()) else {
            return Err(host.stop_unfit(index));
        };
        match (
            Input::decode(entry.kind.number(), entry.payload),
            decode_keeping_entry(record),
        ) {
            (Ok(input), _) => host.apply(index, time, record.term(), input, answers)?,
            (Err(_), Ok(kept)) => host.apply_keeping(&kept, answers)?,
            (Err(_), Err(_)) => return Err(host.stop_unfit(index)),
        }
        if entry.kind == EntryKind::Configuration {
            let configuration =
                Configuration::decode(entry.payload).map_err(|_| host.stop_unfit(index))?;
            let old_history = std::mem::replace(&mut self.history, configuration.history);
            let recovery_count = |history: &History| history.recoveries().len();
            host.on_recovered(
                recovery_count(&self.history).saturating_sub(recovery_count(&old_history)),
            );
        }
        Ok(())
    }
}
