//! What a node knows about its process and its host.

use serde::{Deserialize, Serialize};

/// Asks a node for its [`Diagnosis`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DiagnosisRequest {}

/// Texts for people, each after its name: the newest lines of the log, the settings, the threads, and more.
pub type Diagnosis = Vec<(String, String)>;
