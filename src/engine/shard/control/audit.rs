//! Carries the commands of operators from the journal into group 0.
//!
//! ```text
//!   journal of any shard ──> waits at shard 0 ──> leader of group 0 ──> its log
//!                                 └── until the replica here has it; sent again meanwhile
//! ```
//!
//! A command does not wait for its record: otherwise no command could repair a cluster that has no quorum. So a record
//! is lost if its process is killed first, or stops without a quorum.

use crate::limits::{AUDIT_REPEAT_NS, AUDIT_WAITING_MAX};
use crate::shard::control::SystemGroup;
use crate::shard::parts::{Environment, Outbox, PeerId, SiblingMessage, SiblingPayload};
use crate::shard::replica::{ShardContext, journal};
use margay_types::{Rules, ShardId};
use margay_wire::admin::audit::{
    AUDIT_PAGE_RECORDS, AUDIT_TEXT_BYTES_MAX, AuditAppend, AuditPage, AuditRecord, AuditRequest,
    AuditStored,
};
use margay_wire::admin::decode;
use margay_wire::refusal::Refusal;
use std::collections::VecDeque;

/// The records of this process that group 0 does not have yet.
#[derive(Debug, Default)]
pub(crate) struct Audit {
    waiting: VecDeque<AuditRecord>,
    count: u64,
    /// The number of records that did not fit into `waiting`, and the time of the last one.
    dropped: (u64, u64),
    /// The last record that was sent, and when.
    sent: (u64, u64),
}

/// A text from the network must not forge a line, or fill the audit.
fn sanitize(text: &mut String) {
    *text = text.replace(char::is_control, "\u{fffd}");
    text.truncate(text.floor_char_boundary(AUDIT_TEXT_BYTES_MAX));
}

impl Audit {
    /// Takes the records of the commands that a call of the journal finds to be over.
    pub(crate) fn collect<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        call: impl FnOnce(&mut ShardContext<S>, &mut Vec<AuditRecord>),
    ) {
        let mut records = Vec::new();
        call(context, &mut records);
        records.into_iter().for_each(|it| self.record(context, it));
    }

    /// A command of an operator is over.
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

    /// Periodic: forgets the records that group 0 has, and sends it the others.
    pub(crate) fn send<S: Environment>(&mut self, system: &mut SystemGroup<'_, S>) {
        if self.waiting.is_empty() || system.context.rules() < Rules::ACCESS {
            return;
        }
        let mut query = AuditStored::default();
        query.life = system.context.facts.boot_id;
        let stored = system.ask(&query).unwrap_or(0);
        self.waiting.retain(|it| it.id.1 > stored);
        self.record_dropped(system.context);
        let now_ns = system.context.now_ns;
        let (sent, sent_ns) = self.sent;
        let mut append = AuditAppend::default();
        let page = self.waiting.iter().take(AUDIT_PAGE_RECORDS);
        append.records.extend(page.cloned());
        let Some(last) = append.records.last().map(|it| it.id.1) else {
            return;
        };
        if last <= sent && now_ns < sent_ns + AUDIT_REPEAT_NS {
            return;
        }
        // A node has no number yet when it is asked to form a cluster.
        for record in &mut append.records {
            record.node = system.context.node;
        }
        let group = system.replica();
        match group.and_then(|it| it.routing().leader_node()) {
            None => return,
            Some(node) if node == system.context.node => store(system, &append),
            Some(node) => {
                let shard = ShardId::FIRST;
                let leader = PeerId { node, shard };
                system.context.outbox.send_peer(leader, &append.frame());
            }
        }
        self.sent = (last, now_ns);
    }

    /// Are there records that group 0 could still get before this process ends?
    pub(crate) fn has_to_send<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        let waits = !self.waiting.is_empty() || journal::has_commands_to_record(context);
        waits && context.facts.shard == ShardId::FIRST && context.rules() >= Rules::ACCESS
    }

    fn record_dropped<S: Environment>(&mut self, context: &mut ShardContext<S>) {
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

/// Another node sends its records.
pub(crate) fn on_peer_records<S: Environment>(system: &mut SystemGroup<'_, S>, body: &[u8]) {
    if let Ok(append) = decode::<AuditAppend>("records of the audit", body) {
        store(system, &append);
    }
}

fn store<S: Environment>(system: &mut SystemGroup<'_, S>, append: &AuditAppend) {
    if append.is_valid() && system.require_rules(Rules::ACCESS).is_ok() {
        // If the log does not take them, they come again.
        let _ = system.propose(None, append);
    }
}

/// A page of the audit, for an operator.
pub(crate) fn page<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    request: AuditRequest,
) -> Result<AuditPage, Refusal> {
    system.require_rules(Rules::ACCESS)?;
    system.ask(&request)
}
