//! Records the events of a simulated run as lines of text, each with its virtual time.
//!
//! The most recent lines are kept, to be shown after a failure. A hash of all lines, the *fingerprint*, shows whether
//! two runs were the same.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The number of recent lines that are kept.
const LINES_MAX: usize = 400;

/// Whether lines are printed during the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verbosity {
    /// Nothing is printed. The last lines can be shown after a failure.
    Quiet,
    /// Every line is printed at once.
    Verbose,
}

/// The last lines, and the hash of all lines.
#[derive(Debug)]
struct TraceState {
    verbosity: Verbosity,
    lines: VecDeque<String>,
    fingerprint: u64,
}

/// A handle to the trace of a simulated run. Clones append to the same trace, so all parts of a run share one.
#[derive(Clone, Debug)]
pub struct Trace(Rc<RefCell<TraceState>>);

impl Trace {
    /// Creates an empty trace.
    #[must_use]
    pub fn new(verbosity: Verbosity) -> Self {
        Self(Rc::new(RefCell::new(TraceState {
            verbosity,
            lines: VecDeque::new(),
            fingerprint: 0,
        })))
    }

    /// Appends a line that describes an event at the virtual time `now_ns`.
    pub fn note(&self, now_ns: u64, what: &str) {
        let line = format!("{:>12.3} ms  {what}", milliseconds(now_ns));
        let mut state = self.0.borrow_mut();
        state.fingerprint = xxh3_64_with_seed(line.as_bytes(), state.fingerprint);
        if state.verbosity == Verbosity::Verbose {
            eprintln!("{line}");
        }
        state.lines.push_back(line);
        if state.lines.len() > LINES_MAX {
            state.lines.pop_front();
        }
    }

    /// Returns up to `count` of the most recent lines, oldest first.
    #[must_use]
    pub fn last_lines(&self, count: usize) -> Vec<String> {
        let state = self.0.borrow();
        let skipped = state.lines.len().saturating_sub(count);
        state.lines.iter().skip(skipped).cloned().collect()
    }

    /// Returns the hash of all lines, including those that are no longer kept. Equal traces have equal fingerprints.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        self.0.borrow().fingerprint
    }
}

#[expect(
    clippy::cast_precision_loss,
    reason = "virtual time is shown, not compared"
)]
fn milliseconds(now_ns: u64) -> f64 {
    now_ns as f64 / 1e6
}
