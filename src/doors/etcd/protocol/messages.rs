//! The messages of etcd's API, with only the fields that the etcd proxy reads or writes.
//!
//! The declarations simplify etcd's `.proto` files in two ways that keep them compatible on the wire. The alternatives
//! of a `oneof` are separate fields, and messages with the same layout share a type.

use super::json::{Json, SeenFields, is_name_of};
use super::oneof::Fields;
use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{DecodeContext, WireType};
use prost::{DecodeError, Message};
use serde_json::{Map, Value};

/// Declares protobuf messages and their JSON conversion. A field is declared as `tag name as "jsonName": Type =
/// (protobuf encoding) [ENUM_VALUES];`. The JSON name and the enum values are optional. `one_of[TAGS]` after the name
/// of a message lists the fields that are alternatives.
///
/// In the expansion, `[$($json,)? stringify!($field)][0]` selects the JSON name if there is one, and otherwise the name
/// of the field.
macro_rules! messages {
    ($($message:ident $(one_of[$($alternative:literal),*])? {
        $($tag:tt $field:ident $(as $json:literal)?: $type:ty = ($($encoding:tt)*) $([$($name:ident),*])?;)*
    })*) => {$(
        #[derive(Clone, PartialEq, prost::Message)]
        pub(in crate::etcd) struct $message {
            $(#[prost($($encoding)*, tag = $tag)] pub(in crate::etcd) $field: $type,)*
        }

        #[allow(unused_variables, reason = "one message has no fields")]
        impl Fields for $message {
            const ALTERNATIVES: &[u32] = &[$($($alternative),*)?];

            fn clear_field(&mut self, tag: u32) {
                $(if tag == $tag {
                    self.$field = Default::default();
                })*
            }
        }

        #[allow(unused_mut, unused_variables, reason = "one message has no fields")]
        impl Json for $message {
            fn write(&self) -> Value {
                let mut object = Map::new();
                $(if self.$field != <$type>::default() {
                    let value = self.$field.write_named(&[$($(stringify!($name)),*)?]);
                    object.insert([$($json,)? stringify!($field)][0].to_owned(), value);
                })*
                object.into()
            }

            fn read(value: &Value) -> Result<Self, String> {
                let (mut message, mut seen) = (Self::default(), SeenFields::default());
                for (name, value) in value.as_object().ok_or("expected an object")? {
                    let in_field = |why: String| format!("{name}: {why}");
                    $(if is_name_of(name, [$($json,)? stringify!($field)][0])
                        && seen.insert::<Self>($tag, value).map_err(in_field)?
                    {
                        let read = Json::read_named(value, &[$($(stringify!($name)),*)?]);
                        message.$field = read.map_err(in_field)?;
                    })*
                }
                Ok(message)
            }
        }
    )*};
}

pub(super) use messages;

messages! {
    ResponseHeader {
        1 cluster_id: u64 = (uint64);
        2 member_id: u64 = (uint64);
        3 revision: i64 = (int64);
        4 raft_term: u64 = (uint64);
    }
    KeyValue {
        1 key: Bytes = (bytes = "bytes");
        2 create_revision: i64 = (int64);
        3 mod_revision: i64 = (int64);
        4 version: i64 = (int64);
        5 value: Bytes = (bytes = "bytes");
        6 lease: i64 = (int64);
    }
    Event {
        1 kind as "type": i32 = (int32) [PUT, DELETE];
        2 kv: Option<KeyValue> = (message, optional);
        3 prev_kv: Option<KeyValue> = (message, optional);
    }
    RangeRequest {
        1 key: Bytes = (bytes = "bytes");
        2 range_end: Bytes = (bytes = "bytes");
        3 limit: i64 = (int64);
        4 revision: i64 = (int64);
        5 sort_order: i32 = (int32) [NONE, ASCEND, DESCEND];
        6 sort_target: i32 = (int32) [KEY, VERSION, CREATE, MOD, VALUE];
        7 serializable: bool = (bool);
        8 keys_only: bool = (bool);
        9 count_only: bool = (bool);
        10 min_mod_revision: i64 = (int64);
        11 max_mod_revision: i64 = (int64);
        12 min_create_revision: i64 = (int64);
        13 max_create_revision: i64 = (int64);
    }
    RangeResponse {
        1 header: Option<ResponseHeader> = (message, optional);
        2 kvs: Vec<KeyValue> = (message, repeated);
        3 more: bool = (bool);
        4 count: i64 = (int64);
    }
    RangeStreamResponse {
        1 range_response: Option<RangeResponse> = (message, optional);
    }
    PutRequest {
        1 key: Bytes = (bytes = "bytes");
        2 value: Bytes = (bytes = "bytes");
        3 lease: i64 = (int64);
        4 prev_kv: bool = (bool);
        5 ignore_value: bool = (bool);
        6 ignore_lease: bool = (bool);
    }
    PutResponse {
        1 header: Option<ResponseHeader> = (message, optional);
        2 prev_kv: Option<KeyValue> = (message, optional);
    }
    DeleteRangeRequest {
        1 key: Bytes = (bytes = "bytes");
        2 range_end: Bytes = (bytes = "bytes");
        3 prev_kv: bool = (bool);
    }
    DeleteRangeResponse {
        1 header: Option<ResponseHeader> = (message, optional);
        2 deleted: i64 = (int64);
        3 prev_kvs: Vec<KeyValue> = (message, repeated);
    }
    RequestOp one_of[1, 2, 3, 4] {
        1 request_range: Option<Box<RangeRequest>> = (message, optional, boxed);
        2 request_put: Option<Box<PutRequest>> = (message, optional, boxed);
        3 request_delete_range: Option<Box<DeleteRangeRequest>> = (message, optional, boxed);
        4 request_txn: Option<Box<TxnRequest>> = (message, optional, boxed);
    }
    ResponseOp {
        1 response_range: Option<Box<RangeResponse>> = (message, optional, boxed);
        2 response_put: Option<Box<PutResponse>> = (message, optional, boxed);
        3 response_delete_range: Option<Box<DeleteRangeResponse>> = (message, optional, boxed);
        4 response_txn: Option<Box<TxnResponse>> = (message, optional, boxed);
    }
    Compare one_of[4, 5, 6, 7, 8] {
        1 result: i32 = (int32) [EQUAL, GREATER, LESS, NOT_EQUAL];
        2 target: i32 = (int32) [VERSION, CREATE, MOD, VALUE, LEASE];
        3 key: Bytes = (bytes = "bytes");
        4 version: i64 = (int64);
        5 create_revision: i64 = (int64);
        6 mod_revision: i64 = (int64);
        7 value: Bytes = (bytes = "bytes");
        8 lease: i64 = (int64);
        64 range_end: Bytes = (bytes = "bytes");
    }
    TxnRequest {
        1 compare: Vec<Compare> = (message, repeated);
        2 success: Vec<RequestOp> = (message, repeated);
        3 failure: Vec<RequestOp> = (message, repeated);
    }
    TxnResponse {
        1 header: Option<ResponseHeader> = (message, optional);
        2 succeeded: bool = (bool);
        3 responses: Vec<ResponseOp> = (message, repeated);
    }
    CompactionRequest {
        1 revision: i64 = (int64);
        2 physical: bool = (bool);
    }
    Empty {}
    HeaderResponse {
        1 header: Option<ResponseHeader> = (message, optional);
    }
    WatchRequest one_of[1, 2, 3] {
        1 create_request: Option<WatchCreateRequest> = (message, optional);
        2 cancel_request: Option<WatchCancelRequest> = (message, optional);
        3 progress_request: Option<Empty> = (message, optional);
    }
    WatchCreateRequest {
        1 key: Bytes = (bytes = "bytes");
        2 range_end: Bytes = (bytes = "bytes");
        3 start_revision: i64 = (int64);
        4 progress_notify: bool = (bool);
        5 filters: Vec<i32> = (int32, repeated) [NOPUT, NODELETE];
        6 prev_kv: bool = (bool);
        7 watch_id: i64 = (int64);
        8 fragment: bool = (bool);
    }
    WatchCancelRequest {
        1 watch_id: i64 = (int64);
    }
    WatchResponse {
        1 header: Option<ResponseHeader> = (message, optional);
        2 watch_id: i64 = (int64);
        3 created: bool = (bool);
        4 canceled: bool = (bool);
        5 compact_revision: i64 = (int64);
        6 cancel_reason: String = (string);
        7 fragment: bool = (bool);
        11 events: Vec<EncodedEvent> = (message, repeated);
    }
    LeaseGrantRequest {
        1 ttl as "TTL": i64 = (int64);
        2 id as "ID": i64 = (int64);
    }
    LeaseResponse {
        1 header: Option<ResponseHeader> = (message, optional);
        2 id as "ID": i64 = (int64);
        3 ttl as "TTL": i64 = (int64);
    }
    LeaseId {
        1 id as "ID": i64 = (int64);
    }
    LeaseTimeToLiveRequest {
        1 id as "ID": i64 = (int64);
        2 keys: bool = (bool);
    }
    LeaseTimeToLiveResponse {
        1 header: Option<ResponseHeader> = (message, optional);
        2 id as "ID": i64 = (int64);
        3 ttl as "TTL": i64 = (int64);
        4 granted_ttl as "grantedTTL": i64 = (int64);
        5 keys: Vec<Bytes> = (bytes = "bytes", repeated);
    }
    LeaseLeasesResponse {
        1 header: Option<ResponseHeader> = (message, optional);
        2 leases: Vec<LeaseId> = (message, repeated);
    }
    CampaignRequest {
        1 name: Bytes = (bytes = "bytes");
        2 lease: i64 = (int64);
        3 value: Bytes = (bytes = "bytes");
    }
    CampaignResponse {
        1 header: Option<ResponseHeader> = (message, optional);
        2 leader: Option<LeaderKey> = (message, optional);
    }
    LeaderKey {
        1 name: Bytes = (bytes = "bytes");
        2 key: Bytes = (bytes = "bytes");
        3 rev: i64 = (int64);
        4 lease: i64 = (int64);
    }
    ProclaimRequest {
        1 leader: Option<LeaderKey> = (message, optional);
        2 value: Bytes = (bytes = "bytes");
    }
    LeaderRequest {
        1 name: Bytes = (bytes = "bytes");
    }
    LeaderResponse {
        1 header: Option<ResponseHeader> = (message, optional);
        2 kv: Option<KeyValue> = (message, optional);
    }
    LockResponse {
        1 header: Option<ResponseHeader> = (message, optional);
        2 key: Bytes = (bytes = "bytes");
    }
    UnlockRequest {
        1 key: Bytes = (bytes = "bytes");
    }
    HealthResponse {
        1 status: i32 = (int32);
    }
    Member {
        1 id as "ID": u64 = (uint64);
        2 name: String = (string);
        3 peer_urls as "peerURLs": Vec<String> = (string, repeated);
        4 client_urls as "clientURLs": Vec<String> = (string, repeated);
        5 is_learner as "isLearner": bool = (bool);
    }
    MoveLeaderRequest {
        1 target_id as "targetID": u64 = (uint64);
    }
    MemberListRequest {
        1 linearizable: bool = (bool);
    }
    MemberListResponse {
        1 header: Option<ResponseHeader> = (message, optional);
        2 members: Vec<Member> = (message, repeated);
    }
    AlarmRequest {
        1 action: i32 = (int32) [GET, ACTIVATE, DEACTIVATE];
    }
    AlarmMember {
        1 member_id as "memberID": u64 = (uint64);
        2 alarm: i32 = (int32) [NONE, NOSPACE, CORRUPT];
    }
    AlarmResponse {
        1 header: Option<ResponseHeader> = (message, optional);
        2 alarms: Vec<AlarmMember> = (message, repeated);
    }
    SnapshotResponse {
        1 header: Option<ResponseHeader> = (message, optional);
        2 remaining_bytes: u64 = (uint64);
        3 blob: Bytes = (bytes = "bytes");
        4 version: String = (string);
    }
    HealthRequest {
        1 service: String = (string);
    }
    StatusResponse {
        1 header: Option<ResponseHeader> = (message, optional);
        2 version: String = (string);
        3 db_size as "dbSize": i64 = (int64);
        4 leader: u64 = (uint64);
        5 raft_index as "raftIndex": u64 = (uint64);
        6 raft_term as "raftTerm": u64 = (uint64);
        7 raft_applied_index as "raftAppliedIndex": u64 = (uint64);
        8 errors: Vec<String> = (string, repeated);
        9 db_size_in_use as "dbSizeInUse": i64 = (int64);
        10 is_learner as "isLearner": bool = (bool);
        11 storage_version as "storageVersion": String = (string);
        12 db_size_quota as "dbSizeQuota": i64 = (int64);
        13 downgrade_info as "downgradeInfo": Option<Empty> = (message, optional);
    }
}

/// An [`Event`] in its protobuf encoding. A gRPC response only copies these bytes, so an event that goes to many
/// watchers need not be encoded for each of them.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::etcd) struct EncodedEvent(Bytes);

impl EncodedEvent {
    pub(in crate::etcd) fn from_event(event: &Event) -> Self {
        Self(event.encode_to_vec().into())
    }

    /// Truncates the event to its first `bytes` bytes, which must end at a field boundary.
    pub(in crate::etcd) fn truncated(mut self, bytes: usize) -> Self {
        self.0.truncate(bytes);
        self
    }

    pub(in crate::etcd) fn decoded(&self) -> Event {
        Event::decode(self.0.clone()).expect("the door has encoded it")
    }
}

impl Message for EncodedEvent {
    fn encode_raw(&self, out: &mut impl BufMut) {
        out.put_slice(&self.0);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire: WireType,
        bytes: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        let mut event = self.decoded();
        event.merge_field(tag, wire, bytes, context)?;
        *self = Self::from_event(&event);
        Ok(())
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}

impl Json for EncodedEvent {
    fn write(&self) -> Value {
        self.decoded().write()
    }

    fn read(value: &Value) -> Result<Self, String> {
        Event::read(value).map(|it| Self::from_event(&it))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn json_accepts_alternative_spellings_and_writes_the_canonical_one() {
        let given = json!({
            "key": "YQ", "rangeEnd": "-_8=\n", "limit": 7, "sort_order": 2,
            "other": 1, "revision": null,
        });
        let written =
            json!({"key": "YQ==", "range_end": "+/8=", "limit": "7", "sort_order": "DESCEND"});
        assert_eq!(RangeRequest::read(&given).unwrap().write(), written);
        assert_eq!(RangeRequest::read(&written).unwrap().write(), written);
        let ttl = |ttl| {
            LeaseGrantRequest::read(&json!({"TTL": ttl}))
                .map(|it| it.ttl)
                .ok()
        };
        assert_eq!([60.0, 60.5, 2e14].map(ttl), [Some(60), None, None]);
        let wrong = TxnRequest::read(&json!({"compare": [{"result": "SAME"}]}));
        assert!(
            wrong
                .unwrap_err()
                .starts_with("compare: result: expected one of EQUAL")
        );
    }
}
