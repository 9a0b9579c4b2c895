//! Delivers audit records to group 0 (the metadata group), which stores the cluster's audit log. A record describes one
//! command of an operator. Records are created by the *journal*, the module that writes such commands to the node's
//! text log.
//!
//! Each shard passes its records to shard 0, which queues them and sends them to the leader of group 0. Shard 0 resends
//! a record until its own replica of group 0 has applied it.
//!
//! A command does not wait until its record is stored. If it did, no command could repair a cluster that has no quorum.
//! The price is that queued records can be lost: when the process is killed, or when it stops while group 0 has no
//! quorum.

use crate::limits::{AUDIT_REPEAT_NS, AUDIT_WAITING_MAX};
use crate::shard::control::SystemGroup;
use crate::shard::parts::{Environment, Outbox, PeerId, SiblingMessage, SiblingPayload};
use crate::shard::replica::{ShardContext, journal};
use margay_types::ShardId;
use margay_wire::admin::audit::{
    AUDIT_PAGE_RECORDS, AUDIT_TEXT_BYTES_MAX, AuditAppend, AuditPage, AuditRecord, AuditRequest,
    AuditStored,
};
use margay_wire::admin::decode;
use margay_wire::refusal::Refusal;
use std::collections::VecDeque;

/// The queue of this process's audit records that group 0 has not stored yet.
#[derive(Debug, Default)]
pub(crate) struct Audit {
    waiting: VecDeque<AuditRecord>,
    /// The sequence number of the last record that was queued.
    count: u64,
    /// The number of records that did not fit into `waiting`, and the `time_ms` of the last of them.
    dropped: (u64, u64),
    /// The sequence number of the last record that was sent, and the time of sending in nanoseconds.
    sent: (u64, u64),
}

/// Replaces control characters and truncates `text`. The text comes from the network, and must not be able to forge a
/// line of output or to fill the audit log.
fn sanitize(text: &mut String) {
    *text = text.replace(char::is_control, "\u{fffd}");
    text.truncate(text.floor_char_boundary(AUDIT_TEXT_BYTES_MAX));
}

impl Audit {
    /// Runs `produce`, a function of the journal that outputs the records of finished commands, and queues those
    /// records.
    pub(crate) fn record_from<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        produce: impl FnOnce(&mut ShardContext<S>, &mut Vec<AuditRecord>),
    ) {
        let mut records = Vec::new();
        produce(context, &mut records);
        records.into_iter().for_each(|it| self.record(context, it));
    }

    /// Queues the record of a finished operator command. A shard other than shard 0 forwards the record to shard 0
    /// instead. If the queue is full, the record is dropped and counted.
    ///
    /// A queued record gets an id that consists of the process's boot id and a sequence number.
    pub(crate) fn record<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        mut record: AuditRecord,
    ) {
        let texts = [&mut record.address, &mut record.action, &mut record.outcome];
        texts
            .into_iter()
            .chain(&mut record.principal)
            .for_each(sanitize);
        if context.facts.shard != ShardId::FIRST {
            let message = SiblingMessage(SiblingPayload::Audit(Box::new(record)));
            return context.send_sibling(ShardId::FIRST, message);
        }
        if self.waiting.len() >= AUDIT_WAITING_MAX {
            self.dropped = (self.dropped.0 + 1, record.time_ms);
            return;
        }
        self.count += 1;
        record.id = (context.facts.boot_id, self.count);
        self.waiting.push_back(record);
    }

    /// Removes the records that group 0 has stored from the queue, and sends the oldest remaining ones to its leader.
    /// Called periodically. A node that belongs to no cluster keeps its records.
    pub(crate) fn send<S: Environment>(&mut self, system: &mut SystemGroup<'_, S>) {
        if self.waiting.is_empty() || system.context.cluster.is_zero() {
            return;
        }
        let mut query = AuditStored::default();
        query.boot_id = system.context.facts.boot_id;
        let last_stored = system.ask(&query).unwrap_or(0);
        self.waiting.retain(|it| it.id.1 > last_stored);
        self.record_drop_count(system.context);
        let now_ns = system.context.now_ns;
        let (sent, sent_ns) = self.sent;
        let mut append = AuditAppend::default();
        let page = self.waiting.iter().take(AUDIT_PAGE_RECORDS);
        append.records.extend(page.cloned());
        let Some(last_sequence) = append.records.last().map(|it| it.id.1) else {
            return;
        };
        if last_sequence <= sent && now_ns < sent_ns + AUDIT_REPEAT_NS {
            return;
        }
        // The node number is filled in this late because a node has none yet when it records the command that forms its
        // cluster.
        for record in &mut append.records {
            record.node = system.context.node;
        }
        let group = system.replica();
        match group.and_then(|it| it.routing().leader_node()) {
            None => return,
            Some(node) if node == system.context.node => propose_records(system, &append),
            Some(node) => {
                let shard = ShardId::FIRST;
                let leader = PeerId { node, shard };
                system.context.outbox.send_peer(leader, &append.frame());
            }
        }
        self.sent = (last_sequence, now_ns);
    }

    /// Returns whether this shard has records that it should still deliver to group 0 before the process stops.
    pub(crate) fn has_pending<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        let has_records = !self.waiting.is_empty() || journal::has_commands_to_record(context);
        has_records && context.facts.shard == ShardId::FIRST && !context.cluster.is_zero()
    }

    /// Queues one record that says how many records were dropped, as soon as the queue has space for it.
    fn record_drop_count<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if self.dropped.0 > 0 && self.waiting.len() < AUDIT_WAITING_MAX {
            let (count, time_ms) = std::mem::take(&mut self.dropped);
            let mut record = AuditRecord::default();
            record.time_ms = time_ms;
            record.action = format!("{count} more commands");
            record.outcome = "not recorded: see the log of the node".to_owned();
            self.record(context, record);
        }
    }
}

/// Proposes the records that another node has sent, if this node leads group 0.
pub(crate) fn on_peer_records<S: Environment>(system: &mut SystemGroup<'_, S>, body: &[u8]) {
    if let Ok(append) = decode::<AuditAppend>("records of the audit", body) {
        propose_records(system, &append);
    }
}

fn propose_records<S: Environment>(system: &mut SystemGroup<'_, S>, append: &AuditAppend) {
    if append.is_valid() {
        // Ignore a failure: the node that has the records sends them again.
        let _ = system.propose(None, append);
    }
}

/// Returns one page of the audit log for an operator. Fails if this node does not lead group 0.
pub(crate) fn page<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    request: AuditRequest,
) -> Result<AuditPage, Refusal> {
    system.require_leader()?;
    system.ask(&request)
}
