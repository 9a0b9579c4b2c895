//! The texts of `margay explain` for the codes about backups and restores.

use super::Explanation;

pub(super) const BACKUP_NOT_WRITTEN: Explanation = Explanation {
    meaning: "The directory that --to names exists already, another backup is being written to it, or its disk is \
        full or refuses to write. With --keep, the folder may be missing. With `--to -`, the reader may be gone.",
    danger: "There is no new backup. The cluster and older backups are as they were.",
    done: "The command removed what was written.",
    remedy: "Name a directory that does not exist yet, on a disk with room, and repeat the command.",
    avoid: "Do not delete the last good backup to make room for the next one.",
    concerns: &["margay backup create", "--to"],
};

pub(super) const BACKUP_DAMAGED: Explanation = Explanation {
    meaning: "A file of the backup is missing, is cut short, or has other bytes than were written. A copy may have \
              been interrupted, or a disk may be failing. An import also reports this code for a file that is not a \
              complete etcd snapshot.",
    danger: "The keyspace with that file cannot be restored from this backup.",
    done: "The command stopped. A restore checks all that it needs before it creates anything.",
    remedy: "Use another copy of the backup, or take a new one. Other keyspaces of this one may be whole: \
        restore them with --keyspace.",
    avoid: "Do not edit the files of a backup.",
    concerns: &["margay backup verify", "margay restore", "--keyspace"],
};

/// The backup is intact, but cannot be used for this restore or import.
pub(super) const BACKUP_UNFIT: Explanation = Explanation {
    meaning: "The backup is not damaged, but a newer version of Margay wrote it, or it needs a machine or a version of \
              one that the nodes lack. Or it comes from a stopped node that did not have all groups of a keyspace. Or \
              its groups are not of one moment, it lacks the grants and settings that were asked for, or it is a whole \
              folder of backups. An import from etcd also reports this code, for example if etcd still uses the file, \
              if the file may lack data that etcd has acknowledged, or if its revision differs from --keep-revision.",
    danger: "None: nothing was changed.",
    done: "The command stopped before anything was created.",
    remedy: "Use a binary that has what the message names, on all nodes and for this command. Add the backups of \
        other stopped nodes with further --from.",
    avoid: "Do not edit the manifest of a backup.",
    concerns: &["margay restore", "margay upgrade status", "--from"],
};

/// No backup was made, for example because a group's state could not be fetched.
pub(super) const BACKUP_NOT_TAKEN: Explanation = Explanation {
    meaning: "A group had no leader that could write and send a checkpoint within --timeout, or the command was \
              interrupted. If a node fails, the command retries its groups a few times before it gives up. With \
              --data, the stopped node may lack a replica that can be saved.",
    danger: "There is no new backup. The cluster and older backups are as they were.",
    done: "The command removed what was written. The nodes release their checkpoints within half a minute.",
    remedy: "See what the group waits for with `margay health`, and repeat the command. Save the other keyspaces with \
        --keyspace. If the group is lost, save what a stopped node has of it with --data.",
    avoid: "Do not let a script ignore the exit code.",
    concerns: &[
        "margay backup create",
        "margay health",
        "--timeout",
        "--data",
    ],
};

pub(super) const RESTORE_UNFINISHED: Explanation = Explanation {
    meaning: "The keyspace was created, but the command was interrupted, too few nodes answer, or a node has no \
        space for the state or cannot run it.",
    danger: "The keyspace exists, but serves no requests. If the command ended in its last step, some of its groups \
             serve already, with all their data.",
    done: "The command kept what has arrived. Keyspaces that were reported as restored are complete.",
    remedy: "Remove the cause, and repeat the same command: it resumes where it stopped. To give up, run `margay \
             keyspace delete`.",
    avoid: "Do not use `margay recover apply` on its groups: they have lost nothing.",
    concerns: &["margay restore", "margay keyspace delete", "M185"],
};

pub(super) const BEING_RESTORED: Explanation = Explanation {
    meaning: "`margay restore` has created the keyspace of this group, and has not ended. It is still at work, or it \
        was interrupted.",
    danger: "Requests to the keyspace wait until they time out. Nobody sees an empty or partial state, except in \
        the groups that --empty-if-missing lets begin empty: those serve at once.",
    done: "The cluster keeps the group closed until all groups of its keyspace have their state on a quorum.",
    remedy: "Wait for the command. If it is no longer running, repeat it with the same backup, or run `margay keyspace \
             delete`.",
    avoid: "Do not use `margay recover apply` on the group: it has lost nothing.",
    concerns: &["margay restore", "margay keyspace delete", "M184"],
};

pub(super) const NUMBERS_MAY_REPEAT: Explanation = Explanation {
    meaning: "The data comes from another cluster or from etcd. If it was restored before, that restore has issued \
        versions, revisions and fences of which this cluster knows nothing. `--above now` is refused too if the \
        backup's numbers are ahead of the clock, and --keep-revision if a keyspace of that name was deleted here.",
    danger: "None: nothing was changed. With repeated numbers, a former holder of a lock would pass a check of its \
        fence, and a watch would skip changes.",
    done: "The command stopped before anything was created.",
    remedy: "If no restore of this data has served clients since it was saved, add `--above 0`. Otherwise give --above \
        the greatest number that clients have seen. If that is unknown, `--above now` derives one from the clock, and \
        waits for the next full hour.",
    avoid: "Do not put `--above 0` into a script that may restore the same data into a second cluster.",
    concerns: &["margay restore", "--above"],
};

/// The groups could not all be saved at the same point in time.
pub(super) const NOT_ONE_MOMENT: Explanation = Explanation {
    meaning: "`--one-moment` was given, and the groups could not be saved at one moment: a group had no leader, \
        nodes failed in five attempts, a node has no room for the checkpoints of all its groups at once, or a node \
        runs an older version.",
    danger: "There is no new backup. The cluster and older backups are as they were.",
    done: "The command removed what was written. No group holds its commands back any more.",
    remedy: "Remove the cause that the message names, and repeat the command. Or save fewer keyspaces with \
        --keyspace. Without --one-moment the groups are saved one by one (M188).",
    avoid: "Do not go without a backup because --one-moment fails.",
    concerns: &[
        "margay backup create",
        "margay health",
        "--one-moment",
        "--keyspace",
    ],
};

/// The backup was kept, although its groups were saved at different times.
pub(super) const SAVED_ONE_BY_ONE: Explanation = Explanation {
    meaning: "The backup is complete and verified, but its groups could not be saved at one moment. The message names \
        the cause, and M187 lists the possible ones.",
    danger: "One group may have a write whose cause another group lacks. `margay restore` therefore needs --any-moment \
        to restore several of the groups.",
    done: "The command kept the backup, but did not report it to the cluster as taken. With --keep, the newest backup \
        of one moment stays too.",
    remedy: "Remove the cause, and take another backup. Or save fewer keyspaces with --keyspace. If no group's data \
        depends on another's, accept such backups with --any-moment.",
    avoid: "Do not delete this backup before you have a newer one.",
    concerns: &["margay backup create", "--any-moment", "--keyspace", "M187"],
};
