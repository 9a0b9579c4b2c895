//! Doors serve the protocol of another system. Each is a client of Margay, and stores nothing.

pub mod etcd;
