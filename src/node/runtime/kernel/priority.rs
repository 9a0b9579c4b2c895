//! The priority of threads that compute for long, such as those that encode checkpoints.
//!
//! They get a fair share of a busy core: with idle time alone, a log grows faster than its checkpoint is written. The
//! pauses between the pieces of a checkpoint limit what they take.

/// Gives the calling thread the policy `SCHED_BATCH`: it has its full weight, but does not interrupt a shard when it
/// wakes. Where that is forbidden, the thread stays as it is.
pub(crate) fn run_as_batch() {
    // SAFETY: the structure is plain numbers, and zero is the only priority of this policy. The kernel only reads it.
    unsafe {
        let parameters: libc::sched_param = std::mem::zeroed();
        libc::sched_setscheduler(0, libc::SCHED_BATCH, &raw const parameters);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_calling_thread_is_changed_and_it_keeps_its_weight() {
        // SAFETY: it takes no memory.
        let policy = || unsafe { libc::sched_getscheduler(0) };
        let nice = || rustix::process::getpriority_process(None).unwrap();
        let before = policy();
        let aside = std::thread::spawn(move || {
            run_as_batch();
            (policy(), nice())
        });
        assert_eq!(aside.join().unwrap(), (libc::SCHED_BATCH, nice()));
        assert_eq!(policy(), before);
    }
}
