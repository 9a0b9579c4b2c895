//! Decodes a gRPC `TxnRequest` by hand, instead of with the code that `prost` derives.
//!
//! An empty comparison takes two bytes on the wire, but over a hundred bytes in memory. A small request could thus
//! exhaust the memory. This decoder prevents that: it counts comparisons and operations while it decodes, and stops at
//! the limit. It also allows deeper nesting than `prost` does.

use super::dialect::malformed;
use super::messages::{RequestOp, TxnRequest};
use super::oneof::{self, Alternative};
use crate::etcd::failure::{Result, TOO_MANY_OPERATIONS};
use crate::etcd::limits::{RequestLimits, TXN_DEPTH_MAX};
use bytes::Bytes;
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};

/// Decodes a transaction at nesting level `depth`, which is 0 at the top, and appends its lists to those of `txn`. Adds
/// the number of its comparisons and operations to `items`, including the nested ones.
pub(super) fn merge(
    txn: &mut TxnRequest,
    mut bytes: Bytes,
    limits: RequestLimits,
    depth: usize,
    items: &mut usize,
) -> Result<()> {
    while let Some((tag, field)) = next_field(&mut bytes)? {
        *items += 1;
        match tag {
            1 => txn.compare.push(oneof::decode(field).map_err(malformed)?),
            2 => txn
                .success
                .push(decode_operation(field, limits, depth, items)?),
            3 => txn
                .failure
                .push(decode_operation(field, limits, depth, items)?),
            _ => {}
        }
        let longest_list = txn
            .compare
            .len()
            .max(txn.success.len())
            .max(txn.failure.len());
        // Check the lengths of the three lists only at the top level. If a nested transaction is too long, etcd reports
        // the request's other errors first, so that check must wait until the request is validated.
        if (depth == 0 && longest_list > limits.operations) || *items > limits.items() {
            return Err(TOO_MANY_OPERATIONS);
        }
    }
    Ok(())
}

fn decode_operation(
    mut bytes: Bytes,
    limits: RequestLimits,
    depth: usize,
    items: &mut usize,
) -> Result<RequestOp> {
    fn merge_into<M: Message + Default>(message: &mut Option<M>, field: Bytes) -> Result<()> {
        let merged = message.get_or_insert_default().merge(field);
        merged.map_err(malformed)
    }
    let (mut op, mut alternative) = (RequestOp::default(), Alternative::default());
    while let Some((tag, field)) = next_field(&mut bytes)? {
        alternative.choose(&mut op, tag);
        match tag {
            1 => merge_into(&mut op.request_range, field)?,
            2 => merge_into(&mut op.request_put, field)?,
            3 => merge_into(&mut op.request_delete_range, field)?,
            4 if depth >= TXN_DEPTH_MAX => return Err(TOO_MANY_OPERATIONS),
            4 => {
                let nested = op.request_txn.get_or_insert_default();
                merge(nested, field, limits, depth + 1, items)?;
            }
            _ => {}
        }
    }
    Ok(op)
}

/// Returns the tag and the contents of the next length-delimited field. Skips fields of other wire types, because all
/// known fields of `TxnRequest` and `RequestOp` are length-delimited.
fn next_field(bytes: &mut Bytes) -> Result<Option<(u32, Bytes)>> {
    while !bytes.is_empty() {
        let (tag, wire_type) = decode_key(bytes).map_err(malformed)?;
        if wire_type == WireType::LengthDelimited {
            let length = prost::decode_length_delimiter(&mut *bytes).map_err(malformed)?;
            if length > bytes.len() {
                return Err(malformed("it ends too early"));
            }
            return Ok(Some((tag, bytes.split_to(length))));
        }
        skip_field(wire_type, tag, bytes, DecodeContext::default()).map_err(malformed)?;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::super::messages::Compare;
    use super::*;

    fn decode(
        bytes: Bytes,
        limits: RequestLimits,
        depth: usize,
        items: &mut usize,
    ) -> Result<TxnRequest> {
        let mut txn = TxnRequest::default();
        merge(&mut txn, bytes, limits, depth, items).map(|()| txn)
    }

    fn nested(depth: usize) -> TxnRequest {
        (0..depth).fold(TxnRequest::default(), |inner, _| TxnRequest {
            compare: vec![Compare::default()],
            success: vec![RequestOp {
                request_txn: Some(inner.into()),
                ..RequestOp::default()
            }],
            failure: Vec::new(),
        })
    }

    #[test]
    fn nesting_beyond_the_depth_limit_is_refused() {
        let decoded = |depth| {
            decode(
                nested(depth).encode_to_vec().into(),
                RequestLimits::DEFAULT,
                0,
                &mut 0,
            )
        };
        assert_eq!(decoded(127), Ok(nested(127)));
        assert_eq!(decoded(129), Err(TOO_MANY_OPERATIONS));
    }

    #[test]
    fn decoding_stops_at_the_first_item_beyond_the_limit() {
        let mut items = 0;
        assert_eq!(
            decode(
                [10, 0].repeat(1_000_000).into(),
                RequestLimits::DEFAULT,
                0,
                &mut items
            ),
            Err(TOO_MANY_OPERATIONS)
        );
        assert_eq!(items, RequestLimits::DEFAULT.operations + 1);
        assert!(
            decode(
                Bytes::from_static(&[10, 5, 0]),
                RequestLimits::DEFAULT,
                0,
                &mut 0
            )
            .is_err()
        );
    }
}
