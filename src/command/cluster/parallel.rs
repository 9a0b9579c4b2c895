//! Sends requests to several nodes concurrently, so that an unresponsive node does not delay the requests to the
//! others.

use std::panic::resume_unwind;
use std::thread;

/// Calls `ask_node` for all nodes in parallel, each in its own thread. Returns the results in the order of `nodes`.
pub(crate) fn in_parallel<N: Sync, T: Send>(
    nodes: &[N],
    ask_node: impl Fn(&N) -> T + Sync,
) -> Vec<T> {
    let ask_node = &ask_node;
    thread::scope(|scope| {
        let threads: Vec<_> = nodes
            .iter()
            .map(|node| scope.spawn(move || ask_node(node)))
            .collect();
        let answers = threads
            .into_iter()
            .map(|thread_handle| match thread_handle.join() {
                Ok(answer) => answer,
                Err(panic) => resume_unwind(panic),
            });
        answers.collect()
    })
}
