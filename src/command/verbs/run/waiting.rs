//! Tells the log what a thread of the node waits for: when that changes, and once a minute.

use margay_client::operator::Deadline;
use margay_engine::codes::{Code, Failure};
use std::time::Duration;

const REPEAT_AFTER: Duration = Duration::from_mins(1);
/// Each start waits for a moment.
const SILENT_TIME: Duration = Duration::from_secs(3);

pub(super) struct Waiting {
    code: Code,
    what: String,
    silence: Option<Deadline>,
    told: Option<(String, Deadline)>,
}

impl Waiting {
    pub(super) const fn new(code: Code, what: String) -> Self {
        Self {
            code,
            what,
            silence: None,
            told: None,
        }
    }

    pub(super) fn tell(&mut self, failure: &Failure) {
        if self
            .silence
            .get_or_insert(Deadline::after(SILENT_TIME))
            .left()
            .is_some()
        {
            return;
        }
        let advice = Vec::from_iter(failure.remedies()).join(" ");
        let text = format!("{}: {}; {advice}", failure.code().title(), failure.known());
        let is_old = |(told, until): &(String, Deadline)| *told == text && until.left().is_some();
        if !self.told.as_ref().is_some_and(is_old) {
            tracing::warn!(code = %self.code, "{}: {}", self.what, text.trim_end_matches("; "));
            self.told = Some((text, Deadline::after(REPEAT_AFTER)));
        }
    }
}
