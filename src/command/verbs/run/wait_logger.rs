//! Logs the reason why a thread of the node is waiting, without flooding the log. Nothing is logged in the first
//! seconds of the thread's first wait. After that, a new reason is logged at once, and an unchanged reason once a
//! minute.

use margay_client::operator::Deadline;
use margay_engine::codes::{Code, Failure};
use std::time::Duration;

const REPEAT_AFTER: Duration = Duration::from_mins(1);
/// How long a logger stays quiet after the first call of `begin` or `log`. Short waits are a normal part of every
/// startup.
const INITIAL_DELAY: Duration = Duration::from_secs(3);

pub(super) struct WaitLogger {
    code: Code,
    /// The start of each log line, which says what is waiting.
    what: String,
    initial_delay: Option<Deadline>,
    /// The reason that was logged last, and the time at which it may be repeated.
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

    /// Starts the initial delay, unless it has already started. Returns whether the delay is still running.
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
        let is_recent_repeat = |(last_logged, until): &(String, Deadline)| {
            *last_logged == text && until.left().is_some()
        };
        if !self.last_logged.as_ref().is_some_and(is_recent_repeat) {
            tracing::warn!(code = %self.code, "{}: {}", self.what, text);
            self.last_logged = Some((text, Deadline::after(REPEAT_AFTER)));
        }
    }
}

/// Formats the cause of a wait and its remedies as one line.
pub(super) fn in_one_line(failure: &Failure) -> String {
    // The usual titles of `Refused` and `NodeNotBlank` are written for an operator who has typed a command. They would
    // be confusing in a node's log, so omit or replace them.
    let code = failure.code();
    let title = if code == Code::Refused {
        String::new()
    } else if code == Code::NodeNotBlank {
        "a listed node is a member already: ".to_owned()
    } else {
        format!("{}: ", code.title())
    };
    let remedies: Vec<&str> = match remedy_for_log(code) {
        Some(remedy) => vec![remedy],
        None => failure.remedies().collect(),
    };
    let remedies = remedies
        .iter()
        .map(|it| format!("; {}", it.trim_end_matches([',', ';'])));
    title + &failure.facts_line() + &String::from_iter(remedies)
}

/// Returns a replacement for the usual remedy of `code`, if it needs one. The usual remedies of these codes are meant
/// for an operator's command, not for the node's own requests. For example, they name `--timeout`.
fn remedy_for_log(code: Code) -> Option<&'static str> {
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
