//! Creates, reuses and removes the segment files of a log.
//!
//! So that the log does not have to wait for a new file, a background task keeps *spares* ready: empty segments that
//! have normally been filled with zeros.
//!
//! | module | purpose |
//! | --- | --- |
//! | `spares` | runs the background task |
//! | `spare_state` | holds the state that the log shares with the task, and chooses the task's next step |
//! | `filling` | creates segment files, and fills them with zeros |
//! | `spare_trimmer` | decides how many spares a quiet log, or a log with deleted groups, can give up |
//! | `surplus` | removes the file of a spare in small pieces |

pub(crate) mod filling;
pub(crate) mod spare_state;
pub(crate) mod spare_trimmer;
pub(crate) mod spares;
pub(crate) mod surplus;
