//! Rate-limits a shard's *journal*, the lines in the node's text log that record events such as elections. A flood of
//! such events could otherwise fill that log.
//!
//! Each line has a `Code`, which names its kind of event. At most `JOURNAL_LINES_MAX` lines of each code are written in
//! each time window. At the end of a window, one line for each affected code reports how many lines were dropped.

use crate::codes::Code;
use crate::limits::{JOURNAL_LINES_MAX, JOURNAL_WINDOW_NS};
use crate::shard::parts::Notice;
use crate::shard::parts::notice::Notices;
use crate::shard::replica::journal::FlushMode;
use margay_types::GroupId;
use std::collections::BTreeMap;

/// The maximum length of a line's text. Longer texts are truncated, because they may contain names that came from the
/// network.
const LINE_CHARACTERS_MAX: usize = 600;

/// The numbers of written and dropped lines of one code in the current window.
#[derive(Debug, Default)]
struct LineCounts {
    written: u32,
    left_out: u64,
}

/// Counts the lines of each code in the current window, which began at `window_start_ns`.
#[derive(Debug, Default)]
pub(super) struct LineLimiter {
    window_start_ns: u64,
    counts: BTreeMap<Code, LineCounts>,
}

impl LineLimiter {
    /// Adds a line to `notices`, the queue for the node's log. Drops the line if its code has reached the limit.
    pub(super) fn write(
        &mut self,
        code: Code,
        group: Option<GroupId>,
        text: &str,
        notices: &mut Notices,
    ) {
        let counts = self.counts.entry(code).or_default();
        if counts.written >= JOURNAL_LINES_MAX {
            counts.left_out += 1;
            return;
        }
        counts.written += 1;
        // Replace control characters. Otherwise a newline in a name could forge a line in the log.
        let printable = |it: char| {
            if it.is_control() {
                char::REPLACEMENT_CHARACTER
            } else {
                it
            }
        };
        let text = text
            .chars()
            .take(LINE_CHARACTERS_MAX)
            .map(printable)
            .collect();
        notices.push(Notice { code, group, text });
    }

    pub(super) fn written(&self, code: Code) -> usize {
        self.counts.get(&code).map_or(0, |it| it.written as usize)
    }

    pub(super) fn count_dropped(&mut self, code: Code) {
        self.counts.entry(code).or_default().left_out += 1;
    }

    /// If the current window is over or `mode` is `Final`, reports how many lines were dropped in that window, and
    /// starts a new window.
    pub(super) fn end_window_if_due(
        &mut self,
        now_ns: u64,
        mode: FlushMode,
        notices: &mut Notices,
    ) {
        if now_ns < self.window_start_ns + JOURNAL_WINDOW_NS && mode == FlushMode::Periodic {
            return;
        }
        self.window_start_ns = now_ns;
        for (dropped_code, LineCounts { left_out, .. }) in std::mem::take(&mut self.counts) {
            if left_out > 0 {
                let noun = if left_out == 1 { "line" } else { "lines" };
                let text = format!("left out {left_out} {noun} with code {dropped_code}");
                let (code, group) = (Code::LinesLeftOut, None);
                notices.push(Notice { code, group, text });
            }
        }
    }
}
