//! Why the door or the gateway of this node does not serve. The threads that run them write it, and `health` reads it.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

static OUTAGES: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

/// Notes what the child with this verb does instead of serving, such as "hangs". `None` if it serves.
pub fn note(verb: &str, outage: Option<&str>) {
    let text = outage.map(|it| format!("`margay {verb}` {it}"));
    let mut outages = OUTAGES.lock().unwrap_or_else(PoisonError::into_inner);
    match text {
        Some(text) => outages.insert(verb.to_owned(), text),
        None => outages.remove(verb),
    };
}

pub(crate) fn all() -> Vec<String> {
    let outages = OUTAGES.lock().unwrap_or_else(PoisonError::into_inner);
    outages.values().cloned().collect()
}
