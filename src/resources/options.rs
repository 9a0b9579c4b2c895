//! The options of the machines in this crate, by name, so that people can type and read them.

use crate::map::Limits;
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

/// The unit of an option's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// The value is a number of bytes.
    Bytes,
}

/// Decodes the options of a machine in this crate. Without any bytes, these are the defaults. `None` when there is no
/// machine with this name, or it cannot decode the bytes.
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
        _ => None,
    }
}

/// Encodes the options of a machine in this crate. Missing options get their defaults.
///
/// # Panics
/// When there is no machine with this name.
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
    fn every_ready_machine_takes_its_options_by_name() {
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
