//! Provides the functions with which the code in `handles` waits and spawns background work. That code is shared by the
//! blocking and the Tokio client.
//!
//! The versions here block the calling thread, so they need no async runtime. `asynchronous/waits.rs` has the Tokio
//! versions.

use crate::calls::answer::{wait, wait_within};
use crate::error::ClientError;
use core::future::poll_fn;
use core::task::{Context, Poll};
use margay_types::GroupId;
use std::time::Duration;

/// Wraps a call that blocks in this client but is async on Tokio, so that shared code can `.await` it in both. Here the
/// call has already returned, so its result becomes a ready future.
pub(super) use core::future::ready as awaitable;

/// Takes an `impl` block of public `async fn`s, and turns each into a plain `fn` that blocks until its body completes.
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

/// Waits until `poll` is ready, or returns `None` after `timeout`. Polls at least once.
pub(super) async fn poll_within<T>(
    timeout: Duration,
    poll: impl FnMut(&mut Context<'_>) -> Poll<T>,
) -> Option<T> {
    wait_within(timeout, poll_fn(poll))
}

/// Runs `work` in a new thread called `name`. The thread is detached, so `work` must end by itself when its owner is
/// dropped. `group` appears only in the error if the thread cannot be started.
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
