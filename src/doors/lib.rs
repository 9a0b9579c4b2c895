//! Proxies that let programs use Margay without speaking its native protocol.
//!
//! * `etcd` serves etcd's API, so that existing etcd clients work unchanged. Its code calls this proxy a *door*.
//! * `gateway` serves state machines as JSON over HTTP and WebSockets, for languages that have no Margay client.
//!
//! The other modules are shared by the two proxies. For example, they accept connections, handle TLS, check the roles
//! of callers, and divide the memory budget.
//!
//! Invariants:
//!
//! * A proxy is an ordinary client of the cluster, and stores nothing. Several proxies can run side by side.
//! * A proxy acts under its own identity, so no caller gets more rights in the cluster than the proxy has.
//! * If a proxy does not know whether a write was applied, it does not report the write as refused. The etcd proxy
//!   reports a timeout.
//! * The limits on connections, calls and large buffers are derived from one memory budget.

mod body_worker;
mod budget;
mod disconnects;
#[cfg(feature = "etcd")]
pub mod etcd;
mod full_nodes;
pub mod gateway;
mod listening;
mod memory_pool;
mod probes;
mod roles;
mod tls;

pub use budget::Budget;
pub use roles::Roles;

/// The reason for refusing a request whose `Host` header may belong to a DNS rebinding attack.
const FOREIGN_HOST: &str = "use localhost or an IP address as the host, or see --allow-other-hosts";
