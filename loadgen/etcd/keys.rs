//! The keys and values of a load on etcd's API.
//!
//! ```text
//!   value   number of its key u32 | start of its put u64 | filler
//! ```

use super::messages::{PutRequest, RangeRequest};
use crate::plan::etcd::{Etcd, VALUE_BYTES_MIN};
use crate::plan::keys::KeyNames;
use crate::plan::workload::mix;

const PREFIX: &str = "loadgen/";
const PREFIX_END: &str = "loadgen0";

/// Kinds of Kubernetes, with about the size of an object. A kind that is listed twice has twice the keys.
const KINDS: [(&str, usize); 8] = [
    ("leases", 512),
    ("events", 768),
    ("events", 768),
    ("configmaps", 2 << 10),
    ("secrets", 3 << 10),
    ("deployments", 4 << 10),
    ("pods", 6 << 10),
    ("pods", 8 << 10),
];
const NAMESPACES: u64 = 50;

/// Makes requests for keys, which are known by their numbers.
#[derive(Debug)]
pub(super) struct Keys {
    /// `None` for the keys of Kubernetes.
    names: Option<KeyNames>,
    /// Random, so that no disk or network compresses it.
    filler: Vec<u8>,
}

impl Keys {
    pub(super) fn new(options: &Etcd) -> Self {
        let bytes = if options.kubernetes {
            8 << 10
        } else {
            options.size as usize
        };
        Self {
            names: (!options.kubernetes).then(|| KeyNames::new(options.key_size)),
            filler: (0..)
                .flat_map(|it| mix(it).to_le_bytes())
                .take(bytes)
                .collect(),
        }
    }

    /// A key, and the size of its value.
    fn of(&mut self, key: u32) -> (Vec<u8>, usize) {
        if let Some(names) = &mut self.names {
            return (names.of(key).to_vec(), self.filler.len());
        }
        let ((kind, bytes), hash) = (KINDS[key as usize % KINDS.len()], mix(key.into()));
        let (team, set) = (hash % NAMESPACES, hash >> 24);
        (
            format!("{PREFIX}registry/{kind}/team-{team}/service-{set:010x}-{key:05x}")
                .into_bytes(),
            bytes,
        )
    }

    /// The mean size of a key with its value.
    pub(super) fn mean_bytes(&mut self) -> u64 {
        let kinds = (0..).take(KINDS.len()).map(|it| self.of(it));
        (kinds.map(|(key, bytes)| key.len() + bytes).sum::<usize>() / KINDS.len()) as u64
    }

    pub(super) fn get(&mut self, key: u32) -> RangeRequest {
        RangeRequest {
            key: self.of(key).0,
            range_end: Vec::new(),
        }
    }

    pub(super) fn put(&mut self, key: u32, began_ns: u64, lease: i64) -> PutRequest {
        let (name, bytes) = self.of(key);
        let filler = &self.filler[VALUE_BYTES_MIN as usize..bytes];
        let value = [&key.to_le_bytes()[..], &began_ns.to_le_bytes(), filler].concat();
        PutRequest {
            key: name,
            value,
            lease,
        }
    }

    pub(super) fn all() -> RangeRequest {
        RangeRequest {
            key: PREFIX.into(),
            range_end: PREFIX_END.into(),
        }
    }
}

/// The number of the key of a value, and the start of its put.
pub(super) fn origin(value: &[u8]) -> Option<(u32, u64)> {
    let (key, rest) = value.split_first_chunk()?;
    Some((
        u32::from_le_bytes(*key),
        u64::from_le_bytes(*rest.first_chunk()?),
    ))
}
