//! Stores the audit log in `System`, the state machine of group 0 (the metadata group). Its records describe the
//! actions of operators.
//!
//! The log holds at most `AUDIT_RECORDS_MAX` records. When it overflows, the principal with the most records loses its
//! oldest record. (A principal is the name in an operator's certificate.) A principal that floods the log therefore
//! cannot push out the records of one that has fewer.
//!
//! Before version 11 of the state machine, the oldest record of the whole log is dropped instead.

use super::system::System;
use crate::limits::AUDIT_RECORDS_MAX;
use margay_machine::{Answer, Apply, Commit, Context, View, shared};
use margay_types::BootId;
use margay_wire::admin::audit::{
    AUDIT_PAGE_RECORDS, AuditAppend, AuditPage, AuditRecord, AuditRequest, AuditStored,
};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The first version of the machine in which a full log drops records of the principal with the most records.
const FAIR_DROPPING_SINCE: u32 = 11;

/// The audit log. The key of `records` is the *record number*, which rises in the order in which records are stored.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Audit {
    records: shared::Map<u64, AuditRecord>,
    /// The sequence number of each server process's newest stored record, by the boot id of the process.
    ///
    /// Each process counts its own records, independently of the record numbers. A record whose sequence number is not
    /// above this value is ignored as a duplicate. A process leaves the map when its newest record is dropped.
    stored: shared::Map<BootId, u64>,
}

impl Audit {
    /// Returns the sequence number of the last record that the process `boot_id` has stored. Returns 0 if it has stored
    /// none, or if that record has been dropped.
    fn stored(&self, boot_id: BootId) -> u64 {
        self.stored.get(&boot_id).copied().unwrap_or(0)
    }

    fn next_number(&self) -> u64 {
        self.records.last().map_or(1, |(number, _)| number + 1)
    }

    /// Stores the records that are not duplicates, and keeps the log within its limit. `version` is the state machine's
    /// version. A record's `id` consists of the boot id of its process and its sequence number.
    fn append(&mut self, records: Vec<AuditRecord>, version: u32) {
        for record in records {
            let (boot_id, count) = record.id;
            if count > self.stored(boot_id) {
                self.stored.insert(boot_id, count);
                self.records.insert(self.next_number(), record);
            }
            if version < FAIR_DROPPING_SINCE {
                self.drop_record(self.next_number().saturating_sub(AUDIT_RECORDS_MAX + 1));
            }
        }
        self.numbers_to_drop()
            .into_iter()
            .for_each(|number| self.drop_record(number));
    }

    /// Returns the numbers of the records that must be dropped to bring the log back within its limit. Each is the
    /// oldest remaining record of the principal with the most records. In a tie, the older record goes.
    fn numbers_to_drop(&self) -> Vec<u64> {
        let count = (self.records.len() as u64).saturating_sub(AUDIT_RECORDS_MAX);
        let mut by_principal: BTreeMap<Option<&str>, Vec<u64>> = BTreeMap::new();
        for (number, record) in self.records.iter_rev().take_while(|_| count > 0) {
            by_principal
                .entry(record.principal.as_deref())
                .or_default()
                .push(*number);
        }
        let take_oldest = |_| {
            by_principal
                .values_mut()
                .max_by_key(|it| (it.len(), it.last().map(|it| Reverse(*it))))?
                .pop()
        };
        (0..count).filter_map(take_oldest).collect()
    }

    fn drop_record(&mut self, number: u64) {
        if let Some((boot_id, count)) = self.records.take(&number).map(|it| it.id)
            && self.stored(boot_id) == count
        {
            self.stored.remove(&boot_id);
        }
    }

    /// Returns one page of records, newest first. If `below` is given, only records with lower numbers are included.
    fn page(&self, below: Option<u64>) -> AuditPage {
        let records = self
            .records
            .iter_rev()
            .skip_while(|(number, _)| below.is_some_and(|it| **number >= it));
        records
            .take(AUDIT_PAGE_RECORDS)
            .map(|(number, it)| (*number, it.clone()))
            .collect()
    }
}

impl Apply<AuditAppend> for System {
    type Output = ();
    const SINCE: u32 = 10;

    fn apply(&mut self, commit: Commit<AuditAppend>, context: &mut Context<Self>) {
        self.audit.append(commit.command.records, context.version());
    }
}

impl Answer<AuditRequest> for System {
    type Output<'a> = AuditPage;

    fn answer(&self, query: AuditRequest, _: &View) -> AuditPage {
        self.audit.page(query.below)
    }
}

impl Answer<AuditStored> for System {
    type Output<'a> = u64;

    fn answer(&self, query: AuditStored, _: &View) -> u64 {
        self.audit.stored(query.boot_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_audit_keeps_each_record_once_and_only_the_newest() {
        let mut audit = Audit::default();
        for boot_id in 0..AUDIT_RECORDS_MAX + 10 {
            let mut record = AuditRecord::default();
            record.id = (BootId::new(boot_id), 1);
            audit.append(vec![record.clone(), record], FAIR_DROPPING_SINCE);
        }
        let counts = [audit.records.len(), audit.stored.len()];
        assert_eq!(counts.map(|it| it as u64), [AUDIT_RECORDS_MAX; 2]);
        let numbers = |below| audit.page(below).iter().map(|it| it.0).collect::<Vec<_>>();
        assert_eq!(numbers(None).len(), AUDIT_PAGE_RECORDS);
        assert_eq!(numbers(None)[0], AUDIT_RECORDS_MAX + 10);
        assert_eq!(numbers(Some(13)), [12, 11]);
    }

    #[test]
    fn a_flood_of_one_principal_pushes_out_only_its_own_records() {
        for (version, oldest) in [
            (FAIR_DROPPING_SINCE, "root"),
            (FAIR_DROPPING_SINCE - 1, "flood"),
        ] {
            let record = |count: u64| {
                let mut record = AuditRecord::default();
                record.id = (BootId::new(1), count);
                record.principal = Some(if count <= 3 { "root" } else { "flood" }.to_owned());
                record
            };
            let mut audit = Audit::default();
            for batch in 0..100 {
                audit.append(
                    (1..=100).map(|it| record(100 * batch + it)).collect(),
                    version,
                );
            }
            assert_eq!(audit.records.len() as u64, AUDIT_RECORDS_MAX);
            let page = audit.page(Some(10_000 - AUDIT_RECORDS_MAX + 4));
            assert_eq!(page.len(), 3);
            assert!(
                page.iter()
                    .all(|(_, it)| it.principal.as_deref() == Some(oldest))
            );
        }
    }
}
