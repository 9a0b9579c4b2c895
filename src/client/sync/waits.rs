//! The blocking versions of the functions that the folder `handles` uses to wait and to spawn background work.
//!
//! The code in `handles` is async, and is compiled for both the blocking and the Tokio client. The versions here block
//! the calling thread, so they need no async runtime. `asynchronous/waits.rs` has the Tokio versions.

use crate::calls::answer::{wait, wait_within};
use crate::error::ClientError;
use core::future::poll_fn;
use core::task::{Context, Poll};
use margay_types::GroupId;
use std::time::Duration;

/// Wraps the result of a blocking call in a ready future. The same call is async in the Tokio client, so the shared
/// code can write `awaitable(call).await` for both.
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

/// Waits for `future`, or returns `None` after `timeout`.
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

/// Runs `work` in a new thread called `name`. The thread is detached, so `work` must end by itself once it is no longer
/// needed. `group` is used only for the error message.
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
