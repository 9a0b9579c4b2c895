//! The texts of `margay explain` for the codes about the child processes that `margay lock` and `margay queue work`
//! run.

use super::Explanation;

pub(super) const LOCK_LOST: Explanation = Explanation {
    meaning: "The cluster has not heard from `margay lock` for most of --ttl, or could not answer: the process was \
              stopped, the network was cut, or the group had no leader. Another session may have the lock by now. \
              Or its keyspace was deleted, or the process that guards the command was killed.",
    danger: "The command may have done a part of its work. If the message says that it could not be ended, \
             it runs on beside the next holder: end it now.",
    done: "If the command was running, Margay sent it SIGTERM after three quarters of --ttl, and SIGKILL after five \
           sixths. Margay sent SIGKILL at once if the cluster said that the lock is lost, or the guard was killed.",
    remedy: "Check its work, and run the command again. Choose a longer --ttl if such pauses are usual. Make the \
             protected resource reject any MARGAY_FENCE that is lower than the highest one it has seen.",
    avoid: "Do not rely on the lock alone where two holders at once would do harm.",
    concerns: &["margay lock", "margay health"],
};

/// The child process could not be started.
pub(super) const NOT_STARTED: Explanation = Explanation {
    meaning: "The command to run was not found, or cannot be run. Like a shell, Margay then ends with 127 \
              or 126. If a script exists and is not found, check its `#!` line, also for a carriage return.",
    danger: "None: the command has done nothing.",
    done: "Margay released the lock, or returned the item to its queue without counting a try.",
    remedy: "Check the name, the permissions and PATH, which is short under cron. For pipes and variables, \
             make a shell the command: `sh -c '...'`.",
    avoid: "Do not put the command and its arguments into one pair of quotes.",
    concerns: &["margay lock", "margay queue work"],
};
