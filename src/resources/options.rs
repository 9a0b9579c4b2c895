//! Converts the options of this crate's state machines between their encoded bytes and lists of named values, which
//! users can type and read.

use crate::map::Limits;
use crate::{kv, queue};
use alloc::vec::Vec;
use margay_machine::{Decode, Encode};

/// An option of a machine in this crate, and its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NamedOption {
    /// Name of the option.
    pub name: &'static str,
    /// Unit of the value.
    pub unit: Unit,
    /// The value, in the option's unit.
    pub value: u64,
    /// A short description.
    pub about: &'static str,
}

impl NamedOption {
    /// Returns whether the value is a plain number rather than a size in bytes. `Unit` has no variant for plain
    /// numbers, so ignore [`Self::unit`] if this returns `true`.
    #[must_use]
    pub fn is_count(&self) -> bool {
        !self.name.contains("bytes")
    }
}

/// The unit of an option's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// The value is a number of bytes.
    Bytes,
}

/// Returns the name, the field and the description of each option of the `queue` machine.
fn queue_fields(limits: &mut queue::Limits) -> [(&'static str, &mut u64, &'static str); 4] {
    [
        ("item_bytes_max", &mut limits.item_bytes_max, "largest item"),
        (
            "queue_items_max",
            &mut limits.queue_items_max,
            "most items of each queue",
        ),
        (
            "queue_bytes_max",
            &mut limits.queue_bytes_max,
            "most bytes in the items of each queue",
        ),
        (
            "tries_max",
            &mut limits.tries_max,
            "takes after which an item is dead; 0 for no limit",
        ),
    ]
}

/// Returns the name, the field and the description of each option of the `kv` machine.
fn kv_fields(limits: &mut kv::Limits) -> [(&'static str, &mut u64, &'static str); 3] {
    [
        (
            "bytes_max",
            &mut limits.bytes_max,
            "most memory for keys, history and leases",
        ),
        (
            "history_bytes_max",
            &mut limits.history_bytes_max,
            "history beyond which it compacts by itself; 0 for a quarter of bytes_max",
        ),
        (
            "first_revision",
            &mut limits.first_revision,
            "revision of the new store, from 1 to 10^15",
        ),
    ]
}

/// Converts an option's name, field and description into a `NamedOption` with the field's current value.
fn to_named_option((name, value, about): (&'static str, &mut u64, &'static str)) -> NamedOption {
    NamedOption {
        name,
        unit: Unit::Bytes,
        value: *value,
        about,
    }
}

/// Decodes the options of a machine in this crate. Returns the defaults if `bytes` is empty. Returns `None` if there is
/// no machine with this name, or if the bytes cannot be decoded.
#[must_use]
pub fn named_options(machine: &str, bytes: &[u8]) -> Option<Vec<NamedOption>> {
    match machine {
        "bench" | "lock" => bytes.is_empty().then(Vec::new),
        "map" => {
            let limits = match bytes {
                [] => Limits::default(),
                bytes => Limits::decode(bytes).ok()?,
            };
            let state_bytes_max = NamedOption {
                name: "state_bytes_max",
                unit: Unit::Bytes,
                value: limits.state_bytes_max,
                about: "most memory for the keys and values of each group",
            };
            Some([state_bytes_max].into())
        }
        "queue" => {
            let mut limits = match bytes {
                [] => queue::Limits::default(),
                bytes => queue::Limits::decode(bytes).ok()?,
            };
            Some(queue_fields(&mut limits).map(to_named_option).into())
        }
        "kv" => {
            let mut limits = match bytes {
                [] => kv::Limits::default(),
                bytes => kv::Limits::decode(bytes).ok()?,
            };
            Some(kv_fields(&mut limits).map(to_named_option).into())
        }
        _ => None,
    }
}

/// Encodes the options of a machine in this crate. Missing options get their defaults.
///
/// # Panics
/// Panics if there is no machine with this name.
#[must_use]
pub fn options_bytes(machine: &str, options: &[NamedOption]) -> Vec<u8> {
    let value = |name| {
        let mut options = options.iter();
        options
            .find(|option| option.name == name)
            .map(|it| it.value)
    };
    let mut bytes = Vec::new();
    match machine {
        "bench" | "lock" => {}
        "map" => {
            let default = Limits::default().state_bytes_max;
            let state_bytes_max = value("state_bytes_max").unwrap_or(default);
            Limits { state_bytes_max }.encode(&mut bytes);
        }
        "queue" => {
            let mut limits = queue::Limits::default();
            for (name, field, _) in queue_fields(&mut limits) {
                *field = value(name).unwrap_or(*field);
            }
            limits.encode(&mut bytes);
        }
        "kv" => {
            let mut limits = kv::Limits::default();
            for (name, field, _) in kv_fields(&mut limits) {
                *field = value(name).unwrap_or(*field);
            }
            limits.encode(&mut bytes);
        }
        other => panic!("no ready machine is called {other}"),
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ready_machines;
    use margay_machine::Registry;

    #[test]
    fn every_built_in_machine_takes_its_options_by_name() {
        let registry = ready_machines(Registry::new());
        for machine in registry.names() {
            let mut options = named_options(machine, &[]).expect("it is ready");
            for option in &mut options {
                option.value += 1;
            }
            let bytes = options_bytes(machine, &options);
            assert_eq!(named_options(machine, &bytes), Some(options));
            assert_eq!(registry.takes_options(machine, &bytes), Ok(true));
        }
        assert_eq!(named_options("other", &[]), None);
        assert_eq!(named_options("map", b"\xff"), None);
    }
}
