//! The interface to the user: the global options, the parsing and formatting of values, and the output of results and
//! messages.

pub(crate) mod argument_value;
mod bytes;
mod console;
mod globals;
mod pipe;
mod progress;
mod quantity;
pub(crate) mod refused;
pub(crate) mod shell_word;
mod table;
mod text;
mod tls;
mod version;
pub(crate) mod wait_notes;
mod watch_output;

use margay_engine::codes::{Exit, Failure};

pub(crate) use bytes::ByteFormat;
pub(crate) use console::{Console, Envelope, print_error_object, print_message};
pub(crate) use globals::{CLUSTER_VARIABLE, ENDPOINTS_VARIABLE, Globals, Output};
pub(crate) use pipe::{Delivery, has_reader};
pub(crate) use progress::Progress;
pub(crate) use quantity::{counted, date, exact_size, rough_size, time};
pub(crate) use table::{columns, paragraphs, table};
pub(crate) use text::{decode_text, json_line, terminal_safe_json};
pub(crate) use tls::file_failure;
pub(crate) use version::version;
pub(crate) use watch_output::WatchOutput;

/// The result of a subcommand.
pub(crate) type Outcome = Result<Exit, Failure>;
