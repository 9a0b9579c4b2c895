//! Default values for fields that are omitted from the JSON form of an operation. A field that selects the data to
//! delete has no default.

use crate::kv::At;
use crate::map::Reach;

pub(crate) const fn yes() -> bool {
    true
}

pub(crate) const fn one() -> u32 {
    1
}

pub(crate) const fn most() -> u32 {
    u32::MAX
}

pub(crate) const fn all() -> u64 {
    u64::MAX
}

pub(crate) const fn now() -> At {
    At::Now
}

pub(crate) const fn key() -> Reach {
    Reach::Key
}
