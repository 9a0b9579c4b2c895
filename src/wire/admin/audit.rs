//! Defines the audit log, which records the actions of operators.
//!
//! The node that handles an operator's request creates a record, and sends it to the leader of group 0 (the metadata
//! group). Group 0 stores the records.

use super::encoding::encode;
use super::system::{SystemCommand, SystemQuery};
use crate::frame::{FrameKind, FrameWriter};
use margay_types::{BootId, NodeId, OperationId};
use serde::{Deserialize, Serialize};

/// The maximum length in bytes of each text in an audit record. Longer texts are truncated.
pub const AUDIT_TEXT_BYTES_MAX: usize = 256;

/// The maximum number of records in one `AuditAppend`, and in one `AuditPage`.
pub const AUDIT_PAGE_RECORDS: usize = 128;

/// The record of one action of an operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AuditRecord {
    /// The node that received the request.
    pub node: NodeId,
    /// The id by which a record that was sent twice is detected. It consists of the random id of the node's process
    /// (its boot id), and the record's sequence number within that process.
    pub id: (BootId, u64),
    /// The time at which the request arrived, by the node's clock, in milliseconds since 1970.
    pub time_ms: u64,
    /// The name in the operator's certificate; `None` without TLS.
    pub principal: Option<String>,
    /// The network address from which the operator connected.
    pub address: String,
    /// A description of the request.
    pub action: String,
    /// A description of the request's result.
    pub outcome: String,
}

/// A batch of audit records from one process, oldest first. A node sends it to the leader of group 0 (the metadata
/// group) in a `PeerAudit` frame. The same type is the command with which group 0 stores the records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AuditAppend {
    /// The records, at most [`AUDIT_PAGE_RECORDS`].
    pub records: Vec<AuditRecord>,
}

impl AuditAppend {
    /// Returns whether the number of records and the lengths of their texts are within the limits.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let has_short_texts = |it: &AuditRecord| {
            let texts = [&it.address, &it.action, &it.outcome].into_iter();
            let mut texts = texts.chain(&it.principal);
            texts.all(|text| text.len() <= AUDIT_TEXT_BYTES_MAX)
        };
        self.records.len() <= AUDIT_PAGE_RECORDS && self.records.iter().all(has_short_texts)
    }

    /// Returns a `PeerAudit` frame with these records, to be sent to the leader of group 0. The result is empty if the
    /// records cannot be encoded.
    #[must_use]
    pub fn frame(&self) -> Vec<u8> {
        let mut out = Vec::new();
        let mut frame = FrameWriter::begin(&mut out, FrameKind::PeerAudit, 0);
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

/// Asks the leader of group 0 (the metadata group) for a page of audit records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AuditRequest {
    /// Requests only records whose numbers in the audit log are below this number. `None` requests the newest records.
    pub below: Option<u64>,
}

/// A page of audit records, each with its number in the audit log, newest first. Numbers begin at 1. The page is empty
/// if no older records are retained.
pub type AuditPage = Vec<(u64, AuditRecord)>;

impl SystemQuery for AuditRequest {
    const OPERATION: OperationId = OperationId::new(51);
    type Output = AuditPage;
}

/// A query that asks group 0 (the metadata group) how far it has stored the audit records of one process.
///
/// The output is the sequence number (see `AuditRecord::id`) of the newest stored record from that process, or 0 if no
/// such number is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AuditStored {
    /// The boot id of the process: the random id that it chose when it started.
    pub boot_id: BootId,
}

impl SystemQuery for AuditStored {
    const OPERATION: OperationId = OperationId::new(52);
    type Output = u64;
}
