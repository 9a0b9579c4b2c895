//! Says on standard error that a subcommand is still waiting, whenever it has printed nothing for some seconds.
//!
//! A subcommand can wait in many places, for as long as `--timeout` allows. An operator who sees nothing cannot tell
//! that from a hang, and may interrupt a repair. So one thread watches the output, instead of each place timing itself.

use margay_client::clock::now_ns;
use margay_client::sync::Client;
use nix::sys::signal::{SigSet, SigmaskHow};
use std::io::{IsTerminal, Write, stderr};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

const TICK: Duration = Duration::from_millis(500);
/// The number of ticks without output after which a note is printed.
/// Test: `a_command_that_waits_says_so_every_few_seconds`.
const SILENT_TICKS_MAX: u32 = 9;
/// The number of ticks after which an outage is noted, if the subcommand has been silent for long before it.
const OUTAGE_TICKS: u32 = 3;
const STACK_BYTES: usize = 64 << 10;
/// The terminal sequence that returns to the start of the line and clears it.
pub(super) const CLEAR_LINE: &str = "\r\x1b[K";

struct Silence {
    ticks: u32,
    /// The number of `Suspension`s that exist.
    suspension_count: u32,
    /// What the subcommand waits for, if it has said so.
    subject: String,
    /// The client of the `OutagesOnly` that exists.
    client: Option<Client>,
}

static SILENCE: Mutex<Silence> = Mutex::new(Silence {
    ticks: 0,
    suspension_count: 0,
    subject: String::new(),
    client: None,
});

fn silence() -> MutexGuard<'static, Silence> {
    SILENCE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// While this exists, no note is printed. Afterwards the silence counts from zero.
#[must_use]
pub(crate) struct Suspension(());

/// Suspends the notes, while the subcommand writes output, reads its input, or waits because it was asked to.
pub(crate) fn suspend() -> Suspension {
    silence().suspension_count += 1;
    Suspension(())
}

impl Drop for Suspension {
    fn drop(&mut self) {
        let mut silence = silence();
        (silence.suspension_count, silence.ticks) = (silence.suspension_count - 1, 0);
    }
}

/// While this exists, notes are printed only during an outage.
#[must_use]
pub(crate) struct OutagesOnly(());

/// Suspends the notes as long as the cluster confirms a session of `client`. Call this while the subcommand waits for a
/// lock or an item, which may take any time in a healthy cluster.
pub(crate) fn only_in_outages(client: &Client) -> OutagesOnly {
    silence().client = Some(client.clone());
    OutagesOnly(())
}

impl Drop for OutagesOnly {
    fn drop(&mut self) {
        silence().client = None;
    }
}

/// Returns whether `client` has sessions, and the cluster confirms none of them.
fn is_in_outage(client: &Client) -> bool {
    let contact = client.driver().contact();
    contact.is_ok_and(|it| it.open_until_ns.is_some_and(|until| until <= now_ns()))
}

/// Sets the text with which the following notes end. It may come from a node, so its control characters become spaces.
pub(crate) fn set_subject(text: &str) {
    silence().subject = format!(": {text}").replace(char::is_control, " ");
}

pub(crate) fn clear_subject() {
    silence().subject.clear();
}

/// Starts the thread that prints the notes. It blocks all signals, which are meant for the subcommand's own threads.
pub(crate) fn start() {
    let Ok(old_mask) = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK) else {
        return;
    };
    // Without the thread, the subcommand still works.
    let _ = thread::Builder::new().stack_size(STACK_BYTES).spawn(watch);
    let _ = old_mask.thread_set_mask();
}

fn watch() {
    for tick_count in 1..u32::MAX {
        thread::sleep(TICK);
        let client = silence().client.clone();
        let is_outage = client.as_ref().map(is_in_outage);
        let mut silence = silence();
        silence.ticks += 1;
        if is_outage == Some(false) {
            silence.ticks = silence.ticks.min(SILENT_TICKS_MAX - OUTAGE_TICKS);
        }
        if silence.ticks < SILENT_TICKS_MAX || silence.suspension_count > 0 {
            continue;
        }
        silence.ticks = 0;
        let seconds = (TICK * tick_count).as_secs();
        let subject = match is_outage {
            Some(true) => ": the cluster does not answer",
            Some(false) | None => &silence.subject,
        };
        let text = format!("still waiting after {seconds}s{subject}");
        drop(silence);
        // The line may hold a progress bar.
        let clear = if stderr().is_terminal() {
            CLEAR_LINE
        } else {
            ""
        };
        let _ = writeln!(stderr(), "{clear}{text}");
    }
}
