//! The texts of `margay explain` for M204 to M206, M208 and M209. These codes report that a replica has lost
//! acknowledged entries or its state, or that an operator has forced a group to continue from a single replica.

use super::Explanation;

pub(super) const REPLICA_FORGOT: Explanation = Explanation {
    meaning: "Another member remembers that this replica had acknowledged entries or given votes that its disk does \
              not have. An older copy of the data directory was put back, a snapshot of a virtual disk was restored, \
              or the device lost writes that it had reported as durable. Where they are known, the message names the \
              member that remembers and the entry.",
    danger: "With its vote, a leader could be elected that lacks commands which were answered. As long as the replica \
             does not count, its group has one member less: a group of three stops if another member is down.",
    done: "The replica takes no part in elections and commits, and answers no queries. It fetches what it lacks from \
           the others, and counts again once it has everything and has heard from every other voter. That takes \
           seconds if they all run.",
    remedy: "Start the other members of the group: `margay group show` names them. Those that were running when the \
             copy was put back have the missing entries. Then find out why the disk went back in time.",
    avoid: "Do not stop or replace the member that remembers: it may be the only one that has these entries. Do not \
            put back copies of data directories; for a lost disk, use `margay node replace`.",
    concerns: &["margay group show", "margay health", "M205", "M305"],
};

pub(super) const GROUP_SPLIT: Explanation = Explanation {
    meaning: "Two members of a group have different entries at the same index, and both were committed. That happens \
              when more than half of the members forget what they had acknowledged before anybody notices: older \
              copies of their data directories were put back while the member that remembers was down. A single \
              copy from when its node was the only voter causes this too, if it has led while no member could reach \
              it. If it is unknown whether the last entries were committed, the message says that they 'may have been \
              answered': clients may have been told that these commands succeeded.",
    danger: "Commands were answered on both sides. Whichever history goes on, commands of the other one are lost.",
    done: "Margay stopped the group on both members. It stopped only this replica if its entries are not known to be \
           committed, if it is not a voter, or if it has led alone from an old copy. Nothing was deleted: each keeps \
           its whole log, and accepts no snapshot from the others.",
    remedy: "Keep the data directories of all members. `margay recover plan` shows how far each \
             history goes; `margay inspect log --group` reads them. Then choose: `margay recover apply` \
             continues one of them. If the group still has a leader, and you can do without the entries of this \
             replica, `margay group replace` gives them up.",
    avoid: "Do not format or replace any member before you have chosen: each may have the only copy of answered \
            commands.",
    concerns: &[
        "margay recover plan",
        "margay recover apply",
        "margay inspect log",
        "M204",
    ],
};

pub(super) const GROUP_RECOVERED: Explanation = Explanation {
    meaning: "An operator let a group continue with the log of one replica (`margay recover apply`), because too many \
              of the others were lost, damaged or contradicted it.",
    danger: "Commands that only the other replicas had are lost. Nodes that were given up still have the old state. If \
             a majority of them starts again, they serve it until they meet a survivor.",
    done: "Clients cannot continue their sessions of the group, and learn that the outcome of their commands in flight \
           is unknown. The state machine sees these sessions end later, usually when they time out. The recovery made \
           this replica the only voter. Each other node gets a new replica as soon as it is connected. That node's old \
           replica is removed, unless it has entries that the recovered replica lacks (M224).",
    remedy: "Wait until `margay health` reports no problem. Replace nodes that are lost for good with `margay node \
             replace`.",
    avoid: "Do not start nodes again that were given up as lost.",
    concerns: &[
        "margay recover apply",
        "margay node replace",
        "margay health",
    ],
};

pub(super) const STATE_REPLACED: Explanation = Explanation {
    meaning: "The state machine of one replica had stopped (M202, M211) while the others went on, so its state was \
              replaced with theirs. The replica works again. `margay health` keeps reporting this, also across \
              restarts, until an operator acknowledges it.",
    danger: "The cause is still there: a state machine that is not deterministic, binaries that differ, faulty memory \
             or a faulty disk. If this replica led, clients may have got answers from the state that is gone.",
    done: "Margay compared the history of this replica's log with its leader's, found no difference, and replaced the \
           state.",
    remedy: "Read in the log of that node why the state machine stopped, and remove the cause. Then clear the report \
             with `margay group acknowledge GROUP`.",
    avoid: "Do not acknowledge it by a script: nobody would notice a state machine that stops again and again.",
    concerns: &["margay group acknowledge", "M202", "M211"],
};

pub(super) const COMMANDS_MAY_BE_LOST: Explanation = Explanation {
    meaning: "This replica truncated its log to match a new leader's, as it does with entries that were never \
              committed. Later it learnt that a member had started with an older copy of its disk, and had voted \
              before the rollback was detected. So the deleted entries may have been committed.",
    danger: "Commands that were answered in the last second before this node went down, or was cut off, may be lost.",
    done: "The group goes on with the history of the others. `margay health` keeps reporting this, also across \
           restarts, until an operator acknowledges it.",
    remedy: "Check the commands of that time with their clients, and repeat those that are missing. Then clear the \
             report with `margay group acknowledge GROUP`.",
    avoid: "Do not put back copies of data directories; for a lost disk, use `margay node replace`.",
    concerns: &["margay group acknowledge", "M204", "M205"],
};
