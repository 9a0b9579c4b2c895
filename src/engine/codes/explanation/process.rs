//! The texts of `margay explain` for M100..M109 and M218: starting and stopping the server process.

use super::Explanation;

pub(super) const IO_URING_UNAVAILABLE: Explanation = Explanation {
    meaning: "The kernel refused io_uring to this process, or offers one without an operation that Margay needs. The \
              details of the message name the call, its error, the sysctl, and whether a seccomp filter is in force. \
              Usual causes: kernel.io_uring_disabled is 1 or 2 (RHEL 9 sets 2), the seccomp profile of a container \
              forbids io_uring, or the kernel is older than 6.1.",
    danger: "None for data. With `io.driver = uring`, the node does not start.",
    done: "With `io.driver = auto`, the node uses epoll and threads. They give the same guarantees, but take more \
           processor time.",
    remedy: "Run Linux 6.1 or later. Set `sysctl -w kernel.io_uring_disabled=0`, and put it into /etc/sysctl.d so \
             that it survives a reboot. In a container, use the seccomp profile that \
             `margay generate seccomp` prints. If the error is ENOMEM, raise the limit of locked memory.",
    avoid: "Do not switch seccomp off or run a privileged container for three system calls.",
    concerns: &["io.driver", "margay run", "LimitMEMLOCK="],
};

pub(super) const DIRECT_IO_UNAVAILABLE: Explanation = Explanation {
    meaning: "The file system of the data directory does not support direct I/O, or only in units larger than 4096 \
              bytes, or it keeps a cache of its own, as ZFS and FUSE do. The details of the message say which.",
    danger: "None for acknowledged writes. Where a cache cannot be emptied, the search for damage may read the cache \
             instead of the disk. With `io.direct = on`, the node does not start.",
    done: "With `io.direct = auto`, the node writes through the page cache, and syncs each batch before it answers.",
    remedy: "For more speed, put the data directory on ext4 or XFS on a block device. In a container, mount a volume \
             there.",
    avoid: "Do not use tmpfs, except to try the command line. Do not put a loop device on top of such a file system: \
            that hides the page cache but does not remove it.",
    concerns: &["data", "--data", "io.direct", "margay run"],
};

pub(super) const LISTEN_REFUSED: Explanation = Explanation {
    meaning: "The node cannot listen on the address in `listen`: another process already does, or no interface of \
              this host has the address.",
    danger: "The node does not start. If the other process is a second Margay on the same port, clients may reach the \
             wrong one.",
    done: "The node stopped before it joined the cluster. The data directory is unchanged.",
    remedy: "Find the process that has the port: `ss -ltnp`. Stop it, or set `listen` to another port or to an \
             address of this host; 0.0.0.0 means all of them.",
    avoid: "Do not change the address of a node without `margay node move`: the others look for it at the address \
            that the cluster has (M146).",
    concerns: &["listen", "--set", "margay config show", "M146"],
};

pub(super) const LIMIT_TOO_LOW: Explanation = Explanation {
    meaning: "The process may open fewer files than a node needs for its log, its peers and a few clients. A log that \
              has grown under a higher limit needs more, because each of its segments is an open file. The details of \
              the message give both numbers.",
    danger: "The node does not start. With a limit that is barely enough it would start, but refuse most clients \
             (M406) and run out of segments (M212).",
    done: "The node raised its own limit to the hard limit, which is too low.",
    remedy: "Raise the hard limit: `ulimit -Hn`, LimitNOFILE=1048576 in the service, or the limits of the container.",
    avoid: "Do not raise only the soft limit: Margay already does that.",
    concerns: &["LimitNOFILE=", "M406", "margay run"],
};

pub(super) const KERNEL_REFUSED: Explanation = Explanation {
    meaning: "The kernel refused something that every server needs: a thread, a ring, an eventfd or random numbers. \
              The details of the message name the request and the kernel's error.",
    danger: "The node does not start, or stops. Its groups go on if they have a majority elsewhere.",
    done: "The node stopped all shards. Everything that was acknowledged is durable.",
    remedy: "The error tells which limit was reached. EAGAIN for a thread, or no worker thread for file I/O: the \
             number of processes (TasksMax=, `ulimit -u` or a container's pids limit). ENOMEM: locked memory \
             (LimitMEMLOCK=) or the memory of a control group. EMFILE: open files (LimitNOFILE=). Raise it and start \
             again.",
    avoid: "Do not restart in a tight loop: the limit will still be there a second later.",
    concerns: &["LimitMEMLOCK=", "LimitNOFILE=", "TasksMax=", "margay run"],
};

pub(super) const NODE_STOPPING: Explanation = Explanation {
    meaning: "The node was told to stop. It hands leadership of its groups to others, writes what it has accepted, \
              and ends within about a second.",
    danger: "In a cluster of three, do not stop another node meanwhile: groups would lose their quorum.",
    done: "The node takes no new commands, and lets other members lead.",
    remedy: "Wait until the process has ended before you start it again or stop another node.",
    avoid: "Do not kill it to save time: its next start would have to read more of its log.",
    concerns: &["margay health", "M110", "M141", "margay run"],
};

pub(super) const SHARD_PANICKED: Explanation = Explanation {
    meaning: "A shard found that its own state was impossible, and stopped rather than continue with it. This is a \
              bug in Margay, or faulty memory in this host.",
    danger: "The node is down. If it stops again at every start, the cause is in its data. If all members compute the \
             same, others may stop at the same place.",
    done: "The node stopped the other shards in an orderly way and ended with exit code 1. Everything that was \
           acknowledged is durable. The other members elect new leaders.",
    remedy: "Keep the log, which says where the panic happened, and start the node again. If it comes up, watch \
             `margay status` until it has caught up. Report the log lines with the output of `margay --version`.",
    avoid: "Do not delete the data directory to make the node start: if several nodes are affected, that data is \
            needed. Do not restart all nodes at once.",
    concerns: &["margay status", "margay run"],
};

pub(super) const SHARD_FAILED: Explanation = Explanation {
    meaning: "A shard could not start because the first shard of the node did not start. The first shard reads the \
              manifest for all of them. It logs the actual reason under another code.",
    danger: "The node is down until the cause is removed.",
    done: "The node stopped all its shards. Everything that was acknowledged is durable.",
    remedy: "Find the code of the first shard in the lines above, remove that cause, and start the node again.",
    avoid: "Do not delete the data directory: nothing suggests that it is at fault.",
    concerns: &["margay run", "margay status"],
};

pub(super) const STOP_TOO_LONG: Explanation = Explanation {
    meaning: "The node was told to stop, but a shard was not ready after ten seconds, or an operation on the disk \
              never completed. Margay stopped waiting for it. A shard that hangs, for example in a state machine that \
              never returns, is left behind after 15 seconds.",
    danger: "Little: it has the same effect as a crash of the process. Groups that the shard led have no leader for \
             one election timeout.",
    done: "The node closed the connections, dropped the shard and ended the process with 0. Everything that was \
           acknowledged is durable and is recovered at the next start.",
    remedy: "Start the node as usual. If the log says that a shard hangs, look for a state machine that never returns. \
             If it happens at every stop, check whether writes to the disk hang, and whether the other members can be \
             reached: leadership is handed to them.",
    avoid: "Do not send SIGKILL after a second or two. Give the service a minute to stop (TimeoutStopSec=).",
    concerns: &["TimeoutStopSec=", "margay run", "margay status"],
};
