//! Lets a thread use only the processor time that others leave.
//!
//! A high nice value is not enough. The kernel takes the core of such a thread for busy, and wakes other threads on the
//! remaining cores, where they wait for each other.

const NICEST: i32 = 19;

/// Gives the calling thread the policy `SCHED_IDLE`. Where that is forbidden, the thread is as nice as it may be.
pub(crate) fn take_only_idle_time() {
    let _ = rustix::process::setpriority_process(None, NICEST);
    // SAFETY: the structure is plain numbers, and zero is the only priority of this policy. The kernel only reads it.
    unsafe {
        let parameters: libc::sched_param = std::mem::zeroed();
        libc::sched_setscheduler(0, libc::SCHED_IDLE, &raw const parameters);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_calling_thread_gives_way() {
        // SAFETY: it takes no memory.
        let policy = || unsafe { libc::sched_getscheduler(0) };
        let before = policy();
        let aside = std::thread::spawn(move || {
            take_only_idle_time();
            policy()
        });
        assert_eq!(aside.join().unwrap(), libc::SCHED_IDLE);
        assert_eq!(policy(), before);
    }
}
