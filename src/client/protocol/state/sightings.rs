//! Records which cluster each endpoint (an address that the user gave) leads to, while a new client connects.
//! `endpoint_comparison.rs` has the logic.

use margay_types::ClusterId;
use std::collections::BTreeMap;

/// The clusters that the endpoints have reported.
#[derive(Debug, Default)]
pub(crate) struct Sightings {
    /// Whether answers are still collected.
    is_open: bool,
    /// The links that have answered, each with its cluster if that is a candidate for this client.
    answers: BTreeMap<u32, Option<Sighting>>,
}

/// A cluster that an endpoint leads to.
#[derive(Debug)]
pub(crate) struct Sighting {
    pub(crate) address: String,
    pub(crate) cluster: ClusterId,
    pub(crate) name: String,
}

impl Sightings {
    pub(crate) fn open(&mut self) {
        self.is_open = true;
    }

    pub(crate) fn close(&mut self) {
        self.is_open = false;
    }

    /// Returns whether an answer from this link would still count, and the link has given none.
    pub(crate) fn lacks(&self, link: u32) -> bool {
        self.is_open && !self.answers.contains_key(&link)
    }

    /// Records the answer of a link. Returns the number of endpoints that have reported a candidate, if this answer
    /// has added one.
    pub(crate) fn record(&mut self, link: u32, sighting: Option<Sighting>) -> Option<usize> {
        if !self.is_open {
            return None;
        }
        let is_candidate = sighting.is_some();
        self.answers.insert(link, sighting);
        is_candidate.then(|| self.answers.values().flatten().count())
    }

    /// Returns a description of the endpoints if they lead to different clusters.
    pub(crate) fn conflict(&self) -> Option<String> {
        let sightings = self.answers.values().flatten();
        let first = sightings.clone().next()?.cluster;
        sightings.clone().find(|it| it.cluster != first)?;
        let texts =
            sightings.map(|it| format!("{} of cluster {} {}", it.address, it.name, it.cluster));
        Some(format!(
            "the nodes belong to different clusters: {}; pass the addresses of one cluster",
            Vec::from_iter(texts).join(", ")
        ))
    }
}
