//! The newest records of what operators have done.

use super::system::System;
use crate::limits::AUDIT_RECORDS_MAX;
use margay_machine::{Answer, Apply, Commit, Context, View, shared};
use margay_types::ProcessLife;
use margay_wire::admin::audit::{
    AUDIT_PAGE_RECORDS, AuditAppend, AuditPage, AuditRecord, AuditRequest, AuditStored,
};
use serde::{Deserialize, Serialize};

/// The records, by ascending number.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Audit {
    records: shared::Map<u64, AuditRecord>,
    /// For each process that has a record here, the count of its newest.
    stored: shared::Map<ProcessLife, u64>,
}

impl Audit {
    fn stored(&self, life: ProcessLife) -> u64 {
        self.stored.get(&life).copied().unwrap_or(0)
    }

    fn next(&self) -> u64 {
        self.records.last().map_or(1, |(number, _)| number + 1)
    }

    fn append(&mut self, record: AuditRecord) {
        let ((life, count), number) = (record.id, self.next());
        if count <= self.stored(life) {
            return;
        }
        self.stored.insert(life, count);
        self.records.insert(number, record);
        let dropped = number.saturating_sub(AUDIT_RECORDS_MAX);
        if let Some((life, count)) = self.records.take(&dropped).map(|it| it.id)
            && self.stored(life) == count
        {
            self.stored.remove(&life);
        }
    }

    fn page(&self, below: Option<u64>) -> AuditPage {
        let numbers = (0..below.unwrap_or(u64::MAX).min(self.next())).rev();
        let records = numbers.map_while(|it| Some((it, self.records.get(&it)?.clone())));
        records.take(AUDIT_PAGE_RECORDS).collect()
    }
}

impl Apply<AuditAppend> for System {
    type Output = ();
    const SINCE: u32 = 10;

    fn apply(&mut self, commit: Commit<AuditAppend>, _: &mut Context<Self>) {
        for record in commit.command.records {
            self.audit.append(record);
        }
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
        self.audit.stored(query.life)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_audit_keeps_each_record_once_and_only_the_newest() {
        let mut audit = Audit::default();
        for life in 0..AUDIT_RECORDS_MAX + 10 {
            let mut record = AuditRecord::default();
            record.id = (ProcessLife::new(life), 1);
            audit.append(record.clone());
            audit.append(record);
        }
        let counts = [audit.records.len(), audit.stored.len()];
        assert_eq!(counts.map(|it| it as u64), [AUDIT_RECORDS_MAX; 2]);
        let numbers = |below| audit.page(below).iter().map(|it| it.0).collect::<Vec<_>>();
        assert_eq!(numbers(None).len(), AUDIT_PAGE_RECORDS);
        assert_eq!(numbers(None)[0], AUDIT_RECORDS_MAX + 10);
        assert_eq!(numbers(Some(13)), [12, 11]);
    }
}
