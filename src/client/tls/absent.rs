//! Stands in for the TLS module when the feature `tls` is off, so that its callers compile without `cfg` attributes.
//! The types are empty enums, so their methods can never be called on a value.

#[derive(Clone, Debug)]
pub(crate) enum Tls {}

impl Tls {
    pub(crate) const fn default_of_process() -> Option<Self> {
        None
    }

    pub(crate) const fn channel(&self, _: &str) -> Result<Channel, String> {
        match *self {}
    }
}

#[derive(Debug)]
pub(crate) enum Channel {}

impl Channel {
    pub(crate) const fn receive(&mut self, _: &[u8], _: &mut Vec<u8>) -> Result<(), String> {
        match *self {}
    }

    pub(crate) const fn send(&mut self, _: &[u8], _: &mut Vec<u8>) {
        match *self {}
    }

    pub(crate) const fn wants_send(&self) -> bool {
        match *self {}
    }

    pub(crate) const fn is_handshaking(&self) -> bool {
        match *self {}
    }

    pub(crate) const fn may_fall_back(&self) -> bool {
        match *self {}
    }
}
