//! Reads the lines of a file or a pipe for `margay queue push --lines`, in batches. Each line becomes a queue item, and
//! each batch is sent to the cluster as one command. A very long line can make its batch exceed the size limit of a
//! command, and the push then fails.

use crate::terminal::{ByteFormat, refused, wait_notes};
use margay_engine::codes::{Code, Failure};
use margay_engine::limits::COMMAND_BYTES_MAX;
use margay_resources::queue::BATCH_ITEMS_MAX;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// The limit for the length of an input line. It is four times the limit of a command, because an escape sequence takes
/// up to four bytes of input for one byte of the item.
const LINE_BYTES_MAX: usize = 4 * COMMAND_BYTES_MAX;

/// The size of the read buffer. After its first line, a batch takes only lines that are already buffered, so this also
/// limits the size of a batch.
const BUFFER_BYTES: usize = 64 << 10;

pub(super) struct Lines {
    input: BufReader<Box<dyn Read>>,
    name: PathBuf,
    byte_format: ByteFormat,
}

impl Lines {
    /// Opens the file, or standard input if `file` is `None` or `-`.
    pub(super) fn open(file: Option<&Path>, byte_format: ByteFormat) -> Result<Self, Failure> {
        let (input, name): (Box<dyn Read>, _) = match file.filter(|it| it.as_os_str() != "-") {
            Some(path) => (
                Box::new(File::open(path).map_err(|it| unreadable(path, it))?),
                path,
            ),
            None => (Box::new(io::stdin()), Path::new("standard input")),
        };
        Ok(Self {
            input: BufReader::with_capacity(BUFFER_BYTES, input),
            name: name.to_owned(),
            byte_format,
        })
    }

    /// Waits for the next line, and adds the complete lines that are already buffered, up to `BATCH_ITEMS_MAX` in all.
    /// Does not wait for further lines, so that a slow pipe does not delay those that have arrived. Returns an empty
    /// batch at the end of the input.
    pub(super) fn next_batch(&mut self) -> Result<Vec<Vec<u8>>, Failure> {
        let _reading = wait_notes::suspend();
        let mut batch = Vec::from_iter(self.next_line()?);
        while batch.len() < BATCH_ITEMS_MAX && self.input.buffer().contains(&b'\n') {
            batch.extend(self.next_line()?);
        }
        Ok(batch)
    }

    fn next_line(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        let (mut line, mut input) = (Vec::new(), self.input.by_ref().take(LINE_BYTES_MAX as u64));
        match input
            .read_until(b'\n', &mut line)
            .map_err(|it| unreadable(&self.name, it))?
        {
            0 => return Ok(None),
            LINE_BYTES_MAX => return Err(refused::because("a line is larger than any command")),
            _ => {}
        }
        let text = line
            .strip_suffix(b"\r\n")
            .or(line.strip_suffix(b"\n"))
            .unwrap_or(&line);
        self.byte_format
            .read("line", OsStr::from_bytes(text))
            .map(Some)
    }
}

fn unreadable(name: &Path, error: io::Error) -> Failure {
    Failure::new(Code::FileUnreadable)
        .with("file", name.display())
        .with("reason", error)
}
