//! Converts errors of the node's runtime into a `Failure` for the user: a message code, labelled details, and usually a
//! remedy.

use super::data_directory::io_failure;
use margay_engine::codes::{Code, Failure};
use margay_node::runtime::RuntimeError;
use std::io::ErrorKind;
use std::net::SocketAddr;

pub(crate) fn runtime_failure(error: RuntimeError) -> Failure {
    let failure = Failure::new(error.code());
    match error {
        RuntimeError::NoIoUring { refusal } => failure
            .with("reason", refusal)
            .remedy("allow io_uring for this process: sysctl, seccomp profile, kernel 6.1 or later")
            .remedy("or set `io.driver` to auto"),
        RuntimeError::DirectoryLocked { directory, holder } => failure
            .with("directory", directory.display())
            .with("process", holder)
            .remedy("stop that process, or give this node a directory of its own"),
        RuntimeError::LockedElsewhere { marker } => failure
            .with("marker", marker.display())
            .with("reason", "a process has this directory through another mount, or has crashed there")
            .remedy("stop that process; if you are sure that it has ended, delete the marker"),
        RuntimeError::DirectoryGone { directory, missing } => failure
            .with("directory", directory.display())
            .with("missing", missing.display())
            .remedy("if it was moved or unmounted, put it back and restart; if deleted, this member is lost"),
        RuntimeError::Lock { directory, source } => io_failure(&directory, &source),
        RuntimeError::Directory { path, source } => io_failure(&path, &source),
        RuntimeError::NoDirectIo { directory, reason } => failure
            .with("directory", directory.display())
            .with("reason", reason)
            .remedy("put the data directory on ext4 or xfs, or set `io.direct` to auto"),
        RuntimeError::PortInUse { address } => failure
            .with("listen", address)
            .with("reason", "the port is in use")
            .remedy("stop what listens there (ss -ltnp shows it), or set `listen` to another port"),
        RuntimeError::Listen { address, source } => listen_failure(failure, address, &source),
        RuntimeError::TooFewDescriptors { available, needed } => failure
            .with("descriptors", available)
            .with("needed", needed)
            .remedy("raise the limit: ulimit -n, or LimitNOFILE= of the service"),
        RuntimeError::Kernel { what, source } => failure
            .with("call", what)
            .with("reason", source)
            .remedy("raise the limit, or grant the permission, that the reason names"),
        RuntimeError::ShardThread { shard, reason } => {
            failure.with("shard", shard).with("reason", reason)
        }
        RuntimeError::Panicked { shard, message } => failure
            .with("shard", shard)
            .with("panic", message)
            .remedy("restart the node, and report this with the log above"),
        RuntimeError::Component {
            message,
            code: Code::DirectoryFailed,
        } => failure
            .with("reason", message)
            .remedy("check that nothing in the directory was moved, changed or deleted, and that its disk works;")
            .remedy("if there are other members, leave this node down and check them: margay status"),
        RuntimeError::Component {
            message,
            code: Code::HttpRefused,
        } => failure
            .with("reason", message)
            .remedy("set `http.listen` to a free port above 1023 on an address of this host, or to off"),
        RuntimeError::Component { message, code: _ } => failure.with("reason", message),
    }
}

/// Describes an error from listening on `address`. Adds the facts to `failure`, except that a denied permission gets a
/// new failure with its own code.
fn listen_failure(failure: Failure, address: SocketAddr, source: &std::io::Error) -> Failure {
    if source.kind() == ErrorKind::PermissionDenied {
        Failure::new(Code::PermissionDenied)
            .with("listen", address)
            .with("user", rustix::process::geteuid().as_raw())
            .remedy("use a port above 1023")
    } else {
        failure
            .with("listen", address)
            .with("reason", source)
            .remedy("set `listen` to an address of this host, or to [::]")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_failure_names_the_port_in_use() {
        let address = std::net::SocketAddr::from(([127, 0, 0, 1], 7400));
        let failure = runtime_failure(RuntimeError::PortInUse { address });
        assert_eq!(failure.code(), Code::ListenRefused);
        assert!(failure.to_string().contains("127.0.0.1:7400"), "{failure}");
    }
}
