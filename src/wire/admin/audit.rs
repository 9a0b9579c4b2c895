//! The record of what operators have done. The node that did it sends it to the leader of group 0, which stores it.

use super::encoding::encode;
use super::system::{SystemCommand, SystemQuery};
use crate::frame::{AnyKind, FrameWriter};
use margay_types::{NodeId, OperationId, ProcessLife};
use serde::{Deserialize, Serialize};

/// The longest text in a record. The rest is cut off.
pub const AUDIT_TEXT_BYTES_MAX: usize = 256;

/// Most records in one command, and in one answer.
pub const AUDIT_PAGE_RECORDS: usize = 128;

/// One action of an operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AuditRecord {
    /// The node that got the request.
    pub node: NodeId,
    /// The process of that node, and its count of records. By these a record is known that was sent twice.
    pub id: (ProcessLife, u64),
    /// When it came, by the clock of that node, in milliseconds since 1970.
    pub time_ms: u64,
    /// The name in the operator's certificate; `None` without TLS.
    pub principal: Option<String>,
    /// The operator's address.
    pub address: String,
    /// What was asked.
    pub action: String,
    /// What came of it.
    pub outcome: String,
}

/// Records of one process, in order: a command of group 0, and the body of a frame `PeerAudit`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AuditAppend {
    /// At most [`AUDIT_PAGE_RECORDS`].
    pub records: Vec<AuditRecord>,
}

impl AuditAppend {
    /// Whether it is within its bounds.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let is_short = |it: &AuditRecord| {
            let texts = [&it.address, &it.action, &it.outcome].into_iter();
            let mut texts = texts.chain(&it.principal);
            texts.all(|text| text.len() <= AUDIT_TEXT_BYTES_MAX)
        };
        self.records.len() <= AUDIT_PAGE_RECORDS && self.records.iter().all(is_short)
    }

    /// The frame for the leader of group 0. Empty if the records cannot be encoded.
    #[must_use]
    pub fn frame(&self) -> Vec<u8> {
        let mut out = Vec::new();
        let mut frame = FrameWriter::begin(&mut out, AnyKind::PeerAudit, 0);
        match encode(frame.body(), self) {
            Ok(()) => frame.finish(),
            Err(_) => frame.abandon(),
        }
        out
    }
}

impl SystemCommand for AuditAppend {
    const OPERATION: OperationId = OperationId::new(51);
    type Output = ();
}

/// Asks the leader of group 0 for a page of records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AuditRequest {
    /// The page ends below this number. `None` for the newest.
    pub below: Option<u64>,
}

/// Records with their numbers, the newest first. Numbers begin at 1. Empty if no older ones are kept.
pub type AuditPage = Vec<(u64, AuditRecord)>;

impl SystemQuery for AuditRequest {
    const OPERATION: OperationId = OperationId::new(51);
    type Output = AuditPage;
}

/// Asks group 0 how many records of a process it has stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AuditStored {
    /// The process.
    pub life: ProcessLife,
}

impl SystemQuery for AuditStored {
    const OPERATION: OperationId = OperationId::new(52);
    type Output = u64;
}
