//! Asks several nodes at once, so that a silent one does not delay the others.

use std::panic::resume_unwind;
use std::thread;

/// Asks all nodes in parallel, each in its own thread. The answers are in the order of the nodes.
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
