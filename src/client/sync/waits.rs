//! How the code that both clients compile waits in a thread: it blocks, so its futures need no runtime.

use crate::calls::answer::{wait, wait_within};
use crate::error::ClientError;
use core::future::poll_fn;
use core::task::{Context, Poll};
use margay_types::GroupId;
use std::time::Duration;

/// Makes the result of a call fit for `.await`. Here the call has blocked, and the result is there.
pub(super) use core::future::ready as awaitable;

/// Takes an `impl` of public `async fn`s, and makes of each a plain `fn` that blocks until its body is done.
macro_rules! public_calls {
    (impl $(<$machine:ident: $machine_bound:path>)? $handle:ident $(<$argument:ty>)? {$(
        $(#[$attribute:meta])*
        pub async fn $name:ident $(<$generic:tt $(: $bound:path)?>)?
            ($($parameter:tt)*) -> $output:ty $body:block
    )*}) => {
        impl $(<$machine: $machine_bound>)? $handle $(<$argument>)? {$(
            $(#[$attribute])*
            pub fn $name $(<$generic $(: $bound)?>)? ($($parameter)*) -> $output {
                $crate::calls::answer::wait(async move $body)
            }
        )*}
    };
}
pub(super) use public_calls;

pub(super) async fn within<F: Future>(timeout: Duration, future: F) -> Option<F::Output> {
    wait_within(timeout, future)
}

/// Waits until `poll` is ready; `None` after `timeout`. It polls at least once.
pub(super) async fn poll_within<T>(
    timeout: Duration,
    poll: impl FnMut(&mut Context<'_>) -> Poll<T>,
) -> Option<T> {
    wait_within(timeout, poll_fn(poll))
}

/// Runs work for a group in a thread with this name. The work must end by itself when its owner has gone.
pub(super) fn spawn(
    name: &str,
    group: GroupId,
    work: impl Future<Output = ()> + Send + 'static,
) -> Result<(), ClientError> {
    let thread = std::thread::Builder::new().name(name.to_owned());
    let started = thread.spawn(|| wait(work));
    started.map(drop).map_err(|error| ClientError::NotReached {
        addresses: format!("group {group}"),
        reason: format!("cannot start the thread {name}: {error}"),
    })
}
