//! What all groups of a shard share: the log, the outputs, the clock and reusable buffers.

use crate::limits::{DROPPED_AT_ONCE_BYTES_MAX, SHARD_APPLY_BYTES_PER_TURN};
use crate::shard::catch_up::{FeedId, FeedPace};
use crate::shard::checkpoint::Encoders;
use crate::shard::facts::NodeFacts;
use crate::shard::group::agenda::Agenda;
use crate::shard::health::Newsroom;
use crate::shard::links::address::ConnectionId;
use crate::shard::links::clock::Clock;
use crate::shard::links::exit::Exit;
use crate::shard::links::message::SiblingMessage;
use crate::shard::links::outbox::Outbox;
use crate::shard::links::peers::Peers;
use crate::shard::links::seams::Seams;
use crate::shard::requests::attachments::{Attachment, Attachments, NotAttached};
use crate::shard::requests::requester::Requester;
use crate::shard::requests::responses::Responses;
use crate::shard::schedule::alarms::Alarms;
use crate::shard::schedule::cold::{ColdDone, ColdInbox, Loads};
use crate::shard::schedule::log_clock::Observed;
use crate::shard::upkeep::Upkeep;
use crate::shard::versions::{Format, Versions};
use crate::storage::record::{RecordKind, RecordView};
use crate::storage::{Disk, Log, Room, StorageError};
use margay_machine::{Answers, Host, LimitsLayout, Registry, Settings};
use margay_raft::{Effect, EntryKind};
use margay_types::{GroupId, NodeId, Rules, ShardId};
use margay_wire::client::{Attached, Attachment as AttachmentNumber, ResponseHead};
use margay_wire::refusal::Refusal;
use std::rc::Rc;
use std::time::Duration;

impl<S: Seams> Means<S> {
    /// A feed has to wait for its turn.
    pub(crate) fn wait_to_feed(&mut self, feed: FeedId) {
        let pause = self.feed_pace.wait(self.now_ns, feed);
        self.begin_feed_pause(pause);
    }

    pub(crate) fn begin_feed_pause(&mut self, pause: Option<Duration>) {
        let Some(pause) = pause else { return };
        let (disk, inbox) = (self.log.disk().clone(), self.cold.clone());
        self.log.disk().spawn(Box::pin(async move {
            if disk.pause(pause).await.is_ok() {
                inbox.push(ColdDone::FeedsDue);
            }
        }));
    }
}

/// The machines of a shard may apply for this long in a turn. Heartbeats are sent every 60 ms and must be on time.
/// Test: `a_turn_ends_in_time_however_long_commands_take`.
const APPLY_NS_PER_TURN: u64 = 2_000_000;

/// Shared by all groups of a shard, and lent to one group at a time.
pub(crate) struct Means<S: Seams> {
    /// The id of this node.
    pub(crate) node: NodeId,
    /// The log of all groups.
    pub(crate) log: Log<S::Disk>,
    /// The way out for frames.
    pub(crate) outbox: Exit<S::Outbox>,
    /// The source of time.
    pub(crate) clock: S::Clock,
    /// The time of this turn. All events of a turn have the same time.
    pub(crate) now_ns: u64,
    /// The time that log time is derived from.
    pub(crate) observed: Observed,
    /// The tick at which each group is due.
    pub(crate) alarms: Alarms,
    /// The number of ticks for which a leader that is not at home leads before it hands over.
    pub(crate) homing_ticks: u64,
    /// The groups that need periodic upkeep.
    pub(crate) upkeep: Upkeep,
    /// The connections to other nodes.
    pub(crate) peers: Peers,
    /// The sessions that are attached to connections.
    pub(crate) attachments: Attachments,
    /// Encodes responses.
    pub(crate) responses: Responses,
    /// The results of cold tasks.
    pub(crate) cold: ColdInbox<S::Disk>,
    /// Reads of log entries that are under way.
    pub(crate) loads: Loads,
    /// Encoders of large states that are running.
    pub(crate) encoders: Encoders,
    /// Threads that read states which arrived.
    pub(crate) readers: Encoders,
    /// The versions that groups should have.
    pub(crate) versions: Rc<Versions>,
    /// The log format that may be written.
    pub(crate) format: Format,
    /// The machines of this binary.
    pub(crate) registry: Registry,
    /// Decides when followers that are far behind receive entries.
    pub(crate) feed_pace: FeedPace,
    /// Effects of the current step. Empty between steps.
    pub(crate) effects: Vec<Effect>,
    /// Answers of the entry that is being applied. Empty between entries.
    pub(crate) answers: Option<Box<Answers>>,
    /// Groups that have work at the end of the turn.
    pub(crate) agenda: Agenda,
    /// The time that machines may still apply in this turn, in nanoseconds.
    pub(crate) apply_ns_left: u64,
    /// How long the thread has waited for a processor in total, and when that was measured, both in nanoseconds.
    pub(crate) waited: (u64, u64),
    /// Bytes of entries that machines may still apply in this turn.
    pub(crate) apply_bytes_left: usize,
    /// Requests for the map that can be answered now.
    pub(crate) maps_due: Vec<Requester>,
    /// Is there a query that could be answered, but whose connection has no room for the answer?
    pub(crate) waits_for_clients: bool,
    /// Groups with such queries. They try again at the next tick.
    pub(crate) unread: Vec<GroupId>,
    /// Messages for the log file of the process.
    pub(crate) news: Newsroom,
    /// The first failure of the log in this turn. It ends the shard.
    pub(crate) failure: Option<StorageError>,
}

impl<S: Seams> Means<S> {
    /// Creates the shared parts when the shard starts.
    pub(crate) fn new(
        facts: &NodeFacts,
        (node, log): (NodeId, Log<S::Disk>),
        outbox: S::Outbox,
        clock: S::Clock,
        registry: &Registry,
    ) -> Self {
        let now_ns = clock.now_ns();
        Self {
            node,
            log,
            outbox: Exit::new(outbox, facts.shard),
            clock,
            now_ns,
            observed: Observed::new(now_ns),
            alarms: Alarms::new(u64::from(facts.raft.heartbeat_ticks.number())),
            homing_ticks: facts.homing_ticks,
            upkeep: Upkeep::default(),
            peers: Peers::default(),
            attachments: Attachments::new(facts.shard, facts.shard_count),
            responses: Responses::default(),
            cold: ColdInbox::default(),
            loads: Loads::default(),
            encoders: Encoders::default(),
            readers: Encoders::default(),
            registry: registry.clone(),
            versions: Rc::default(),
            format: Format::default(),
            feed_pace: FeedPace::default(),
            effects: Vec::new(),
            answers: None,
            maps_due: Vec::new(),
            waits_for_clients: false,
            unread: Vec::new(),
            news: Newsroom::default(),
            agenda: Agenda::default(),
            apply_ns_left: 0,
            waited: (0, 0),
            apply_bytes_left: SHARD_APPLY_BYTES_PER_TURN,
            failure: None,
        }
    }

    /// Answers a request with an output.
    pub(crate) fn answer(&mut self, to: Requester, head: ResponseHead, output: &[u8]) {
        self.responses.done(to, head, output, &mut self.outbox);
    }

    /// Answers a request with a refusal.
    pub(crate) fn refuse(&mut self, to: Requester, head: ResponseHead, refusal: &Refusal) {
        self.responses.refused(to, head, refusal, &mut self.outbox);
    }

    /// Sends a frame to a client or an operator.
    pub(crate) fn send_client(&mut self, connection: ConnectionId, frame: &[u8]) {
        self.outbox.send_client(connection, frame);
    }

    /// Attaches a session to the connection that asked, and answers. If the connection is gone, nothing is sent.
    pub(crate) fn attach(
        &mut self,
        to: Requester,
        head: ResponseHead,
        attachment: Attachment,
        attached: Attached,
    ) {
        match self.attachments.attach(to.connection, attachment) {
            Ok(number) => {
                let attached = Attached {
                    attachment: AttachmentNumber(number),
                    ..attached
                };
                self.responses
                    .attached(to, head, &attached, &mut self.outbox);
            }
            Err(NotAttached::TooMany) => self.refuse(to, head, &Refusal::TooManySessions),
            Err(NotAttached::Gone) => {}
        }
    }

    /// Sends a message to another shard of this node.
    pub(crate) fn send_sibling(&mut self, shard: ShardId, message: SiblingMessage) {
        self.outbox.send_sibling(shard, message);
    }

    /// Records the result of a write to the log. If the write was refused, nothing that depends on it may happen, and
    /// the shard ends.
    pub(crate) fn note<T>(&mut self, written: Result<T, StorageError>) {
        if let Err(error) = written {
            self.failure.get_or_insert(error);
        }
    }

    /// Drops a state. What was frozen shares it, so a large one can be dropped on another thread.
    pub(crate) fn drop_apart(&mut self, host: Host, bytes: u64) {
        if bytes < DROPPED_AT_ONCE_BYTES_MAX {
            return;
        }
        if let Ok(frozen) = host.freeze() {
            drop(host);
            let disk = self.log.disk().clone();
            self.log.disk().spawn(Box::pin(async move {
                // Without a thread it is dropped here.
                let _ = disk.aside(Box::new(move || drop(frozen))).await;
            }));
        }
    }

    /// Writes down what a replica remembers of the other members. This must not cost the room that others need, and
    /// earlier binaries must not find it. Returns whether it was possible.
    pub(crate) fn save_recollections(&mut self, group: GroupId, recollections: &[u8]) -> bool {
        let can = self.format.demand(Rules::HEALING) && self.log.make_room(recollections.len());
        if can {
            let written = self.log.save_recollections(group, recollections.to_vec());
            self.note(written);
        }
        can
    }

    /// Makes room for entries from a leader. Returns whether they may be accepted. At the hard mark, the rest of the
    /// log is reserved for the writes that free room. Those of group 0 may do that: they delete keyspaces.
    pub(crate) fn make_room_for_append(
        &mut self,
        group: GroupId,
        records: &[RecordView<'_>],
    ) -> bool {
        let bytes = records.iter().map(|record| record.bytes().len()).sum();
        let log = &mut self.log;
        let has_room = records.is_empty()
            || (log.room() < Room::Hard && log.make_room(bytes))
            || (group == GroupId::SYSTEM && log.make_room_for_upkeep(bytes));
        has_room && self.knows_format_of(records)
    }

    /// Resets the limits in bytes and time that machines may apply.
    pub(crate) fn begin_applying(&mut self) {
        self.apply_bytes_left = SHARD_APPLY_BYTES_PER_TURN;
        self.apply_ns_left = APPLY_NS_PER_TURN;
    }

    /// How long the thread has waited for a processor since the last call, in nanoseconds.
    pub(crate) fn take_waited_ns(&mut self) -> u64 {
        let (before_ns, _) = self.waited;
        let waited_ns = self.clock.waited_ns();
        // The thread often loses its processor in that very call. The next entry must not be charged for it.
        self.waited = (waited_ns, self.clock.now_ns());
        waited_ns.saturating_sub(before_ns)
    }

    /// Hands the collected messages for peers to the outbox.
    pub(crate) fn flush_peers(&mut self) {
        self.peers.flush(&mut self.outbox);
    }

    /// Does the log format allow these entries of a leader?
    pub(crate) fn knows_format_of(&mut self, records: &[RecordView<'_>]) -> bool {
        // Entries of the first rules have only limits.
        let settings = records.iter().filter_map(|record| {
            let is_settings = record.kind() == RecordKind::Entry(EntryKind::Settings);
            let payload = record.entry().filter(|_| is_settings)?.payload;
            (payload.len() != size_of::<LimitsLayout>()).then_some(payload)
        });
        let rules = settings.map(|it| Settings::decode(it).map_or(Rules::NEWEST, |it| it.rules));
        rules.max().is_none_or(|rules| self.format.demand(rules))
    }
}
