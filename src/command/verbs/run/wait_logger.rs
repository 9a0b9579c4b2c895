//! Tells the log what a thread of the node waits for: when that changes, and once a minute.

use margay_client::operator::Deadline;
use margay_engine::codes::{Code, Failure};
use std::time::Duration;

const REPEAT_AFTER: Duration = Duration::from_mins(1);
/// Each start waits for a moment.
const INITIAL_DELAY: Duration = Duration::from_secs(3);

pub(super) struct WaitLogger {
    code: Code,
    what: String,
    initial_delay: Option<Deadline>,
    last_logged: Option<(String, Deadline)>,
}

impl WaitLogger {
    pub(super) const fn new(code: Code, what: String) -> Self {
        Self {
            code,
            what,
            initial_delay: None,
            last_logged: None,
        }
    }

    /// The wait begins now, unless it has begun. Returns whether it is still too short to tell of.
    pub(super) fn begin(&mut self) -> bool {
        let initial_delay = self
            .initial_delay
            .get_or_insert(Deadline::after(INITIAL_DELAY));
        initial_delay.left().is_some()
    }

    pub(super) fn log(&mut self, failure: &Failure) {
        if self.begin() {
            return;
        }
        let text = in_one_line(failure);
        let is_old = |(last_logged, until): &(String, Deadline)| {
            *last_logged == text && until.left().is_some()
        };
        if !self.last_logged.as_ref().is_some_and(is_old) {
            tracing::warn!(code = %self.code, "{}: {}", self.what, text);
            self.last_logged = Some((text, Deadline::after(REPEAT_AFTER)));
        }
    }
}

/// The cause of a wait, with its remedies.
pub(super) fn in_one_line(failure: &Failure) -> String {
    // These two titles are for an operator who has asked one node or a cluster.
    let code = failure.code();
    let title = if code == Code::Refused {
        String::new()
    } else if code == Code::NodeNotBlank {
        "a listed node is a member already: ".to_owned()
    } else {
        format!("{}: ", code.title())
    };
    let remedies: Vec<&str> = match remedy_for_settings(code) {
        Some(remedy) => vec![remedy],
        None => failure.remedies().collect(),
    };
    let remedies = remedies
        .iter()
        .map(|it| format!("; {}", it.trim_end_matches([',', ';'])));
    title + &failure.facts_line() + &String::from_iter(remedies)
}

/// Returns the remedy for a failed request of a node. The usual remedies of these codes name options of the command
/// line, such as `--timeout` and `--nodes`, which the operator of a node has never typed.
fn remedy_for_settings(code: Code) -> Option<&'static str> {
    let remedies = [
        (
            Code::Unreachable,
            "start that node, and check its `listen` and the firewall",
        ),
        (
            Code::TimedOut,
            "check that all nodes run and can reach each other",
        ),
        (Code::OutcomeUnknown, "this node tries again"),
        (
            Code::TlsRefused,
            "check `security.mode`, `security.ca` and the certificates of both nodes",
        ),
    ];
    remedies.into_iter().find(|it| it.0 == code).map(|it| it.1)
}
