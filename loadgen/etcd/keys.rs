//! Generates the keys and values for a load on etcd's API.
//!
//! Each value contains the number of its key, and the time at which its put began. The key number lets a read detect
//! the value of another key. The time gives the latency of a watch event.
//!
//! ```text
//!   value:  key number (u32) | start time of the put in ns (u64) | filler
//! ```

use super::messages::{PutRequest, RangeRequest};
use crate::plan::etcd::{Etcd, VALUE_BYTES_MIN};
use crate::plan::keys::KeyFormatter;
use crate::plan::workload::mix;

const PREFIX: &str = "loadgen/";
/// The exclusive end of the range of keys that begin with `PREFIX`. `0` is the character after `/`.
const PREFIX_END: &str = "loadgen0";

/// The Kubernetes resource types that `--kubernetes` imitates, each with the approximate size of an object in bytes. A
/// type that is listed twice gets twice as many keys.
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
/// The number of Kubernetes namespaces over which the keys are spread.
const NAMESPACES: u64 = 50;

/// Builds requests for keys, which the caller identifies by number.
#[derive(Debug)]
pub(super) struct Keys {
    /// The generator of key names. `None` with `--kubernetes`, where the names are built from `KINDS`.
    names: Option<KeyFormatter>,
    /// The bytes that pad a value to its size. They are pseudo-random, so a single value does not compress. All values
    /// use the same bytes, though.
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
            names: (!options.kubernetes).then(|| KeyFormatter::new(options.key_size)),
            filler: (0..)
                .flat_map(|it| mix(it).to_le_bytes())
                .take(bytes)
                .collect(),
        }
    }

    /// Returns the name of a key, and the size of its value in bytes.
    fn name_and_size(&mut self, key: u32) -> (Vec<u8>, usize) {
        if let Some(names) = &mut self.names {
            return (names.of(key).to_vec(), self.filler.len());
        }
        let ((kind, bytes), hash) = (KINDS[key as usize % KINDS.len()], mix(key.into()));
        let (namespace, service_id) = (hash % NAMESPACES, hash >> 24);
        (
            format!("{PREFIX}registry/{kind}/team-{namespace}/service-{service_id:010x}-{key:05x}")
                .into_bytes(),
            bytes,
        )
    }

    /// Returns the mean size of a key and its value together.
    pub(super) fn mean_bytes(&mut self) -> u64 {
        let kinds = (0..).take(KINDS.len()).map(|it| self.name_and_size(it));
        (kinds.map(|(key, bytes)| key.len() + bytes).sum::<usize>() / KINDS.len()) as u64
    }

    pub(super) fn get_request(&mut self, key: u32) -> RangeRequest {
        RangeRequest {
            key: self.name_and_size(key).0,
            range_end: Vec::new(),
        }
    }

    /// Builds a put whose value records `began_ns`. `lease` is the id of the key's lease, or 0 for none.
    pub(super) fn put_request(&mut self, key: u32, began_ns: u64, lease: i64) -> PutRequest {
        let (name, bytes) = self.name_and_size(key);
        let filler = &self.filler[VALUE_BYTES_MIN as usize..bytes];
        let value = [&key.to_le_bytes()[..], &began_ns.to_le_bytes(), filler].concat();
        PutRequest {
            key: name,
            value,
            lease,
        }
    }

    /// Returns the range that covers all keys of the generator.
    pub(super) fn full_range() -> RangeRequest {
        RangeRequest {
            key: PREFIX.into(),
            range_end: PREFIX_END.into(),
        }
    }
}

/// Returns the key number and the start time of the put, which are stored at the beginning of a value.
pub(super) fn decode_value_header(value: &[u8]) -> Option<(u32, u64)> {
    let (key, rest) = value.split_first_chunk()?;
    Some((
        u32::from_le_bytes(*key),
        u64::from_le_bytes(*rest.first_chunk()?),
    ))
}
