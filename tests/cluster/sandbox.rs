//! A process that is refused io_uring, as in many containers.
//!
//! A seccomp filter belongs to a thread, and children inherit it: a thread that installs it, runs the child and ends
//! leaves the rest of the test as it was.

use seccompiler::{BpfProgram, SeccompAction, SeccompFilter, SeccompRule};
use std::collections::BTreeMap;
use std::process::{Command, Output};

/// Runs a program to its end; `io_uring_setup` fails with `EPERM` in it.
pub(crate) fn without_io_uring(mut command: Command) -> Output {
    refusing(libc::SYS_io_uring_setup, libc::EPERM, || {
        command.output().expect("the program is there")
    })
}

/// Does the work on a thread for which one system call fails.
pub(crate) fn refusing<T: Send>(call: i64, errno: i32, work: impl FnOnce() -> T + Send) -> T {
    refusing_if(call, vec![], errno, work)
}

/// The same, but only for calls that match one of the rules, if there are any.
pub(crate) fn refusing_if<T: Send>(
    call: i64,
    rules: Vec<SeccompRule>,
    errno: i32,
    work: impl FnOnce() -> T + Send,
) -> T {
    let filtered = || {
        let filter = SeccompFilter::new(
            BTreeMap::from([(call, rules)]),
            SeccompAction::Allow,
            SeccompAction::Errno(errno.cast_unsigned()),
            std::env::consts::ARCH
                .try_into()
                .expect("a known processor"),
        );
        let program: BpfProgram = filter
            .and_then(TryInto::try_into)
            .expect("a filter of one rule");
        seccompiler::apply_filter(&program).expect("every process may bind itself");
        work()
    };
    std::thread::scope(|scope| scope.spawn(filtered).join().expect("the work succeeds"))
}
