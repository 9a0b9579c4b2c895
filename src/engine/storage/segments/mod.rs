//! Creates, reuses and removes the files of a log, which are called *segments*.
//!
//! A background task keeps empty segments ready, so that the log does not have to wait for a new file. These are the
//! *spares*. They have normally been filled with zeros, which makes later durable writes faster.
//!
//! | module | purpose |
//! | --- | --- |
//! | `spares` | runs the background task |
//! | `spare_state` | holds the state that the log shares with the task, and chooses the task's next step |
//! | `filling` | creates segment files, and fills them with zeros |
//! | `spare_trimmer` | decides how many spares to remove when writes are rare or Raft groups were deleted |
//! | `surplus` | removes the file of an unneeded spare in small pieces |

pub(crate) mod filling;
pub(crate) mod spare_state;
pub(crate) mod spare_trimmer;
pub(crate) mod spares;
pub(crate) mod surplus;
