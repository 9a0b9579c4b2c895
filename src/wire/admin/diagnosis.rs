//! Defines the request for diagnostic information about a node's process and the computer that it runs on.

use serde::{Deserialize, Serialize};

/// Asks a node for its [`Diagnosis`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DiagnosisRequest {}

/// Human-readable diagnostics, as pairs of a name and a text. They include the node's settings, its threads, and its
/// most recent log messages.
pub type Diagnosis = Vec<(String, String)>;
