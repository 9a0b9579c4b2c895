//! Sets the scheduling policy of threads that run long computations, such as encoding a checkpoint.
//!
//! The policy is `SCHED_BATCH`, which gives these threads a fair share of a busy CPU. With `SCHED_IDLE`, a log could
//! grow faster than its checkpoint is written. The CPU usage of a checkpoint is limited in another way: the encoder
//! pauses between pieces of work.

/// Gives the calling thread the policy `SCHED_BATCH`. The thread keeps its full scheduling weight, but on waking up it
/// does not preempt other threads, such as an event loop. If the kernel forbids the change, the thread keeps its
/// current policy.
pub(crate) fn run_as_batch() {
    // SAFETY: `sched_param` contains only integers, so all zeroes is a valid value. Zero is also the only priority that
    // this policy allows. The kernel only reads the structure.
    unsafe {
        let parameters: libc::sched_param = std::mem::zeroed();
        libc::sched_setscheduler(0, libc::SCHED_BATCH, &raw const parameters);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_as_batch_affects_only_the_caller_and_keeps_its_nice_value() {
        // SAFETY: `sched_getscheduler` takes no pointers.
        let policy = || unsafe { libc::sched_getscheduler(0) };
        let nice = || rustix::process::getpriority_process(None).unwrap();
        let before = policy();
        let batch_thread = std::thread::spawn(move || {
            run_as_batch();
            (policy(), nice())
        });
        assert_eq!(batch_thread.join().unwrap(), (libc::SCHED_BATCH, nice()));
        assert_eq!(policy(), before);
    }
}
