//! Parses the value of `--fault`, which says which node is killed or paused during a run, when, and for how long.

use margay_client::input::time;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// A fault that the user asked for, such as `at=5s kill-leader for=1s`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    /// When the fault is due, counted from the end of the warm-up.
    pub(crate) at: Duration,
    /// The action as the user wrote it, such as `kill-leader`.
    pub(crate) name: &'static str,
    pub(crate) kind: FaultKind,
    pub(crate) victim: Victim,
    /// How long the node stays killed or paused. The fault ends with the measurement at the latest, which is also the
    /// default.
    pub(crate) duration: Option<Duration>,
}

/// What a fault does to the process of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultKind {
    /// The process is killed, so its peers see their connections close.
    Kill,
    /// The process is stopped with SIGSTOP. Its connections stay open, so its peers only notice that it is silent.
    Pause,
}

/// The node that a fault targets. Nodes that are already killed or paused are not considered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Victim {
    /// The node that leads the most of the Raft groups under load.
    Leader,
    /// The node that leads the fewest of the Raft groups under load.
    Follower,
}

const ACTIONS: [(&str, FaultKind, Victim); 4] = [
    ("kill-leader", FaultKind::Kill, Victim::Leader),
    ("kill-follower", FaultKind::Kill, Victim::Follower),
    ("pause-leader", FaultKind::Pause, Victim::Leader),
    ("pause-follower", FaultKind::Pause, Victim::Follower),
];

impl FromStr for Fault {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let names = ACTIONS.map(|(name, ..)| name).join(", ");
        let (mut at, mut duration, mut action) = (None, None, None);
        for word in text.split_whitespace() {
            let named_action = ACTIONS.into_iter().find(|(name, ..)| *name == word);
            let is_duplicate = match (word.split_once('='), named_action) {
                (Some(("at", value)), _) => at.replace(time(value)?).is_some(),
                (Some(("for", value)), _) => duration.replace(time(value)?).is_some(),
                (_, Some(named_action)) => action.replace(named_action).is_some(),
                _ => return Err(format!("`{word}` is none of at=TIME, for=TIME, {names}")),
            };
            if is_duplicate {
                return Err(format!(
                    "`{word}` is one too many: repeat --fault for another fault"
                ));
            }
        }
        let at = at.ok_or("it does not say when, as in 'at=5s kill-leader'")?;
        let (name, kind, victim) = action.ok_or(format!("it needs one of {names}"))?;
        Ok(Self {
            at,
            name,
            kind,
            victim,
            duration,
        })
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "at={:?} {}", self.at, self.name)?;
        self.duration
            .map_or(Ok(()), |it| write!(formatter, " for={it:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_of_a_fault_come_in_any_order() {
        let fault: Fault = "pause-follower for=1s  at=500ms".parse().unwrap();
        assert_eq!(
            (fault.kind, fault.victim),
            (FaultKind::Pause, Victim::Follower)
        );
        assert_eq!(
            (fault.at.as_millis(), fault.duration),
            (500, Some(Duration::from_secs(1)))
        );
    }

    #[test]
    fn a_bad_fault_is_refused_with_the_cause() {
        for (text, cause) in [
            ("kill-leader", "when"),
            ("at=1s", "needs one of"),
            ("at=1s kill", "`kill` is none"),
            ("at=1s kill-leader at=2s", "one too many"),
        ] {
            let told = text.parse::<Fault>().expect_err(text);
            assert!(told.contains(cause), "{told}");
        }
    }
}
