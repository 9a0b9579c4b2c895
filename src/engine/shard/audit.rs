//! Carries the commands of operators from the journal into group 0.
//!
//! ```text
//!   journal of any shard ──> waits at shard 0 ──> leader of group 0 ──> its log
//!                                 └── until the replica here has it; sent again meanwhile
//! ```
//!
//! A command does not wait for its record, or nothing could repair a cluster without a quorum. So a record is lost if
//! its process is killed first, or stops without a quorum.

use crate::limits::{AUDIT_REPEAT_NS, AUDIT_WAITING_MAX};
use crate::shard::links::address::PeerId;
use crate::shard::links::message::{SiblingMessage, Word};
use crate::shard::links::outbox::Outbox;
use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use margay_types::{GroupId, Rules, ShardId};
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
    /// The number of records that found no place, and the time of the last one.
    dropped: (u64, u64),
    /// The last record that was sent, and when.
    sent: (u64, u64),
}

/// A text from the network must not forge a line, or fill the audit.
fn clean(text: &mut String) {
    *text = text.replace(char::is_control, "\u{fffd}");
    text.truncate(text.floor_char_boundary(AUDIT_TEXT_BYTES_MAX));
}

impl<S: Seams> Shard<S> {
    /// A command of an operator is over.
    pub(crate) fn audit(&mut self, mut record: AuditRecord) {
        let texts = [&mut record.address, &mut record.action, &mut record.outcome];
        texts
            .into_iter()
            .chain(&mut record.principal)
            .for_each(clean);
        if self.facts.shard != ShardId::FIRST {
            let word = SiblingMessage(Word::Audit(Box::new(record)));
            return self.context.send_sibling(ShardId::FIRST, word);
        }
        let audit = &mut self.audit;
        if audit.waiting.len() >= AUDIT_WAITING_MAX {
            audit.dropped = (audit.dropped.0 + 1, record.time_ms);
            return;
        }
        audit.count += 1;
        record.id = (self.facts.life, audit.count);
        audit.waiting.push_back(record);
    }

    /// Periodic: forgets the records that group 0 has, and sends it the others.
    pub(crate) fn send_audit(&mut self) {
        if self.audit.waiting.is_empty() || self.rules() < Rules::ACCESS {
            return;
        }
        let mut query = AuditStored::default();
        query.life = self.facts.life;
        let stored = self.ask_system(&query).unwrap_or(0);
        self.audit.waiting.retain(|it| it.id.1 > stored);
        self.audit_dropped();
        let (audit, now_ns) = (&mut self.audit, self.context.now_ns);
        let (sent, sent_ns) = audit.sent;
        let mut append = AuditAppend::default();
        let page = audit.waiting.iter().take(AUDIT_PAGE_RECORDS);
        append.records.extend(page.cloned());
        let Some(last) = append.records.last().map(|it| it.id.1) else {
            return;
        };
        if last <= sent && now_ns < sent_ns + AUDIT_REPEAT_NS {
            return;
        }
        // A node has no number yet when it is asked to form a cluster.
        for record in &mut append.records {
            record.node = self.context.node;
        }
        let system = self.groups.get(&GroupId::SYSTEM);
        match system.and_then(|it| it.routing().leader_node()) {
            None => return,
            Some(node) if node == self.context.node => self.store_audit(&append),
            Some(node) => {
                let shard = ShardId::FIRST;
                let leader = PeerId { node, shard };
                self.context.outbox.send_peer(leader, &append.frame());
            }
        }
        self.audit.sent = (last, now_ns);
    }

    /// Are there records that group 0 could still get before this process ends?
    pub(crate) fn has_audit_to_send(&self) -> bool {
        let waits = !self.audit.waiting.is_empty() || self.has_commands_to_tell();
        waits && self.facts.shard == ShardId::FIRST && self.rules() >= Rules::ACCESS
    }

    fn audit_dropped(&mut self) {
        if self.audit.dropped.0 > 0 && self.audit.waiting.len() < AUDIT_WAITING_MAX {
            let (count, time_ms) = std::mem::take(&mut self.audit.dropped);
            let mut record = AuditRecord::default();
            record.time_ms = time_ms;
            record.action = format!("{count} more commands");
            record.outcome = "not recorded: see the log of the node".to_owned();
            self.audit(record);
        }
    }

    /// Another node sends its records.
    pub(crate) fn on_peer_audit(&mut self, body: &[u8]) {
        if let Ok(append) = decode::<AuditAppend>("records of the audit", body) {
            self.store_audit(&append);
        }
    }

    fn store_audit(&mut self, append: &AuditAppend) {
        if append.is_valid() && self.demand_access_rules().is_ok() {
            // If the log does not take them, they come again.
            let _ = self.propose_to_system(None, append);
        }
    }

    /// A page of the audit, for an operator.
    pub(crate) fn audit_page(&mut self, asked: AuditRequest) -> Result<AuditPage, Refusal> {
        self.demand_access_rules()?;
        self.ask_system(&asked)
    }
}
