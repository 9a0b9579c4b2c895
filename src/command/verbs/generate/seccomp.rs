//! `margay generate seccomp`: prints a seccomp profile for a container that runs `margay` or `loadgen`.
//!
//! The default profiles of Docker and Podman forbid io_uring. This profile allows io_uring, and otherwise allows far
//! fewer system calls than they do.

use crate::terminal::{Console, Outcome};
use margay_engine::codes::Exit;
use serde_json::json;

/// The errno that a forbidden system call returns. With "not implemented", the C library can fall back to an older
/// call.
const ENOSYS: u32 = 38;

/// The allowed system calls, grouped by topic. The last group is for the container runtime, which makes these calls
/// between loading the profile and starting the program.
const CALLS: [&str; 8] = [
    "io_uring_setup io_uring_enter io_uring_register",
    "read write readv writev pread64 pwrite64 preadv pwritev preadv2 pwritev2 open openat close close_range lseek \
     stat lstat fstat newfstatat statx statfs fstatfs access faccessat faccessat2 readlink readlinkat getdents64 \
     getcwd chdir fchdir mkdir mkdirat rmdir unlink unlinkat rename renameat renameat2 link linkat chmod fchmod \
     fchmodat umask ftruncate fallocate fadvise64 fsync fdatasync syncfs flock fcntl ioctl dup dup2 dup3 pipe pipe2 \
     sendfile splice copy_file_range",
    "socket socketpair bind listen accept accept4 connect shutdown getsockname getpeername getsockopt setsockopt \
     sendto sendmsg sendmmsg recvfrom recvmsg recvmmsg",
    "poll ppoll select pselect6 epoll_create1 epoll_ctl epoll_wait epoll_pwait epoll_pwait2 eventfd2 signalfd4 \
     timerfd_create timerfd_settime futex nanosleep clock_nanosleep clock_gettime clock_getres gettimeofday time",
    "brk mmap munmap mremap mprotect madvise mlock munlock membarrier get_mempolicy",
    "clone vfork execve wait4 waitid exit exit_group kill tgkill pidfd_open pidfd_send_signal rt_sigaction \
     rt_sigprocmask rt_sigreturn rt_sigtimedwait rt_sigsuspend sigaltstack restart_syscall set_tid_address \
     set_robust_list rseq arch_prctl prctl setsid setpgid getpgid getpgrp getsid",
    "getpid getppid gettid getuid geteuid getgid getegid getgroups getrandom getcpu uname sysinfo getrusage getrlimit \
     setrlimit prlimit64 getpriority setpriority ioprio_get ioprio_set sched_yield sched_getaffinity \
     sched_setaffinity sched_getscheduler sched_setscheduler sched_getparam sched_getattr sched_setattr",
    "capget capset setuid setgid setgroups setresuid setresgid fchown openat2",
];

pub(super) fn execute(console: &Console) -> Outcome {
    let mut names: Vec<&str> = CALLS.iter().flat_map(|it| it.split_whitespace()).collect();
    names.sort_unstable();
    let profile = json!({
        "defaultAction": "SCMP_ACT_ERRNO",
        "defaultErrnoRet": ENOSYS,
        "syscalls": [{ "action": "SCMP_ACT_ALLOW", "names": names }],
    });
    console.print_bare_result(&profile, |it| format!("{it:#}"));
    Ok(Exit::Done)
}
