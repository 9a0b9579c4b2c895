//! The requests of the etcd door, in protobuf and in JSON. They are private to it, so their files are compiled here.

#[allow(dead_code, reason = "a door reads no responses")]
#[path = "../../src/doors/etcd/protocol/accounts.rs"]
mod accounts;
#[path = "../../src/doors/etcd/protocol/json.rs"]
mod json;
#[allow(dead_code, reason = "a door reads no responses")]
#[path = "../../src/doors/etcd/protocol/messages.rs"]
mod messages;

use crate::decoders::{Bound, Decoder};
use bytes::Bytes;
use std::hint::black_box;

/// No length is believed, but small items are large in memory: two bytes of protobuf are an empty comparison in a list
/// that doubles, and five bytes of JSON are an object with a node of a B-tree.
const DOOR: Bound = Bound {
    fixed_bytes: 2048,
    factor: 256,
};

macro_rules! both_dialects {
    ($module:ident: $($message:ident),*) => { [$(dialects::<$module::$message>(stringify!($message))),*]
    };
}

/// Two decoders for each message that a client may send.
pub(crate) fn requests() -> Vec<Decoder> {
    let pairs = both_dialects! { messages:
        AlarmRequest, CampaignRequest, CompactionRequest, DeleteRangeRequest, Empty, LeaderRequest,
        LeaseGrantRequest, LeaseId, LeaseTimeToLiveRequest, ProclaimRequest, PutRequest,
        RangeRequest, TxnRequest, UnlockRequest, WatchRequest
    };
    let accounts = both_dialects! { accounts:
        GrantPermissionRequest, GrantRoleRequest, PasswordRequest, RevokePermissionRequest,
        UserAddRequest
    };
    pairs.into_iter().chain(accounts).flatten().collect()
}

fn dialects<M: prost::Message + json::Json>(name: &str) -> [Decoder; 2] {
    let protobuf = Decoder::new(name, DOOR, |bytes| {
        let decoded = M::decode(Bytes::copy_from_slice(bytes));
        black_box(decoded).is_ok().into()
    });
    let json = Decoder::new(format!("{name} in JSON"), DOOR, |text| {
        let value = serde_json::from_slice(text).ok();
        let message = value.and_then(|value| M::read(&value).ok());
        black_box(message.map(|it| it.encoded_len()))
            .is_some()
            .into()
    });
    [protobuf, json.with_sample(JSON_SAMPLE)]
}

/// Each message passes over the fields of the others.
const JSON_SAMPLE: &str = r#"{"key":"YQ==","ID":"7","TTL":6e1,"name":"YQ","revision":3,"sortOrder":"ASCEND",
"leader":{"rev":1},"compare":[{"target":"MOD","mod_revision":"2"}],"create_request":{"filters":["NOPUT",1]},
"success":[{"request_txn":{"failure":[{"request_put":{"value":"-_8=","prev_kv":true}}]}}]}"#;
