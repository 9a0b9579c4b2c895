//! The texts of `margay explain` for problems in the code of a state machine: data types that cannot be encoded or have
//! changed, and queries that panic.

use super::Explanation;

/// A data type of the state machine cannot be encoded.
pub(super) const TYPE_FLAWED: Explanation = Explanation {
    meaning: "A type of the machine has an attribute of serde that the encoding cannot carry. The message names the \
              type, the attribute and the remedy.",
    danger: "Its values are refused, stop the group, or are read back as other values.",
    done: "No keyspace of the machine is created. Those that exist go on, and refuse commands that would be misread.",
    remedy: "Change the type. If data has it already, add a new operation or version instead.",
    avoid: "Do not change a type that has data without `margay machine check`.",
    concerns: &[
        "margay machine check",
        "margay keyspace create",
        "margay upgrade finalize",
    ],
};

pub(super) const TYPES_CHANGED: Explanation = Explanation {
    meaning: "The types that this binary has for a version of the machine differ from those in the cluster or in the \
              saved file. Only two differences are allowed: a new operation, and a new variant at the end of an enum.",
    danger: "The binary would misread stored data, so a node that runs it refuses the groups of that machine (M214).",
    done: "Nothing was changed.",
    remedy: "Undo the change. Add a new operation in its place, or convert the state in a new version.",
    avoid: "Do not roll this binary out: each node that gets it stops serving those groups.",
    concerns: &["margay machine check"],
};

pub(super) const QUERY_PANICKED: Explanation = Explanation {
    meaning: "The code of a query has panicked within the last ten seconds.",
    danger: "None for the state, which a query cannot change. Its caller got a refusal.",
    done: "The group goes on.",
    remedy: "Correct the query, and give the nodes the new binary. That needs no new version.",
    avoid: "Do not skip an entry: none has failed.",
    concerns: &["margay query", "margay health"],
};
