//! Runs the event loop of a shard (a per-core thread) together with the shard's background tasks. This is the only file
//! of this crate that uses the async executor glommio.
//!
//! glommio needs io_uring, and locks memory for its own io_uring instances. If io_uring is not in use, or glommio
//! cannot be started, the loop polls the tasks itself, in a `FuturesUnordered`. `margay status` shows the reason.

use super::core_loop::{CoreLoop, TaskHooks};
use crate::runtime::core_trait::Core;
use crate::runtime::error::RuntimeError;
use crate::runtime::host::resource_limits::raise_limits;
use crate::runtime::limits::{
    EXECUTOR_IO_MEMORY_BYTES, EXECUTOR_LOCKABLE_BYTES, EXECUTOR_PREEMPT_TIME, EXECUTOR_RING_ENTRIES,
};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use glommio::{LocalExecutor, LocalExecutorBuilder, Placement};
use margay_machine::guard::catch_silently;
use std::cell::RefCell;

/// Runs the event loop on the calling thread until the loop ends. Returns the result of `CoreLoop::run`.
pub(super) fn run<C: Core + 'static>(
    mut core_loop: CoreLoop<C>,
) -> Result<Option<C>, RuntimeError> {
    let parts = &core_loop.parts;
    match executor(parts.ring.is_uring(), parts.shards.ids().count()) {
        Ok(executor) => {
            return executor.run(core_loop.run(TaskHooks {
                // The join handle is not needed, because the event loop counts the tasks that have not ended.
                spawn: &|task| drop(glommio::spawn_local(task).detach()),
                yield_once: async || glommio::executor().yield_now().await,
            }));
        }
        Err(reason) => core_loop.without_glommio_because = Some(reason),
    }
    let running = RefCell::new(FuturesUnordered::new());
    let poll_tasks = || running.borrow_mut().next().now_or_never().flatten();
    let tasks = TaskHooks {
        spawn: &|task| running.borrow().push(task),
        yield_once: async || while poll_tasks().is_some() {},
    };
    let result = core_loop.run(tasks).now_or_never();
    result.expect("the loop waits only in its ring")
}

/// Creates a glommio executor. Otherwise returns the reason, for operators: the node does not use io_uring, the limit
/// on locked memory is too low, or the creation has failed.
fn executor(has_uring: bool, shard_count: usize) -> Result<LocalExecutor, String> {
    if !has_uring {
        return Err("it needs io_uring".to_owned());
    }
    let needed_bytes = shard_count as u64 * EXECUTOR_LOCKABLE_BYTES;
    if let Some(limit_bytes) = raise_limits()
        .locked_memory_bytes
        .filter(|it| *it < needed_bytes)
    {
        let (needed, limit) = (needed_bytes >> 10, limit_bytes >> 10);
        return Err(format!(
            "it needs {needed} KiB of lockable memory, and `ulimit -l` is {limit}"
        ));
    }
    let make = || {
        LocalExecutorBuilder::new(Placement::Unbound)
            .io_memory(EXECUTOR_IO_MEMORY_BYTES)
            .ring_depth(EXECUTOR_RING_ENTRIES)
            .preempt_timer(EXECUTOR_PREEMPT_TIME)
            .make()
    };
    // glommio panics if it cannot start its thread, or if the kernel refuses to create its first io_uring instance. The
    // latter can happen despite the check above, because other processes of the same user may have used up the limit on
    // locked memory.
    match catch_silently(make) {
        Ok(Ok(executor)) => Ok(executor),
        Err(message) if message.contains("spawn thread") => {
            Err("it needs a thread, and the limit of threads is reached".to_owned())
        }
        Ok(Err(_)) | Err(_) => Err(
            "the kernel refused its rings; other processes may have used up `ulimit -l`".to_owned(),
        ),
    }
}
