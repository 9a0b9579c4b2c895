//! Reads and prints keys, values and queue items, which are arbitrary bytes. There are three formats: raw, with
//! backslash escapes (`--escaped`), and as hexadecimal digits (`--hex`).
//!
//! By default, arguments and files are read as raw bytes. Lines and tables are printed with escapes by default, so that
//! different bytes never give the same text. `--escaped` reads such text back.

use super::shell_word;
use clap::Args;
use margay_engine::codes::{Code, Failure};
use margay_engine::limits::COMMAND_BYTES_MAX;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// How bytes are written.
#[derive(Args, Clone, Copy, Debug, Default)]
pub(crate) struct ByteFormat {
    /// Read and print bytes as hexadecimal digits
    #[arg(long)]
    hex: bool,

    /// Read and print them with the escapes of `kv list` and `kv watch`
    #[arg(long, conflicts_with = "hex")]
    escaped: bool,
}

/// Bytes in the JSON output. Exactly one field is set. It is `hex` if the bytes are not valid UTF-8 or `--hex` is
/// given, and otherwise `text`.
pub(crate) struct JsonBytes {
    pub(crate) text: Option<String>,
    pub(crate) hex: Option<String>,
}

impl ByteFormat {
    /// Decodes a command-line argument into bytes. `what` names the argument in the error.
    ///
    /// # Errors
    /// Returns `ValueRefused` if the argument is not valid for `--hex` or `--escaped`.
    pub(crate) fn read(self, what: &'static str, argument: &OsStr) -> Result<Vec<u8>, Failure> {
        let decoded = self.decoded(argument.as_bytes());
        decoded.ok_or_else(|| self.decode_failure(what, &argument.to_string_lossy()))
    }

    /// Reads and decodes a file, or standard input for `-`. Returns `None` if the input is longer than
    /// `FILE_BYTES_MAX`. Reading stops at that limit, because a pipe may never end.
    pub(crate) fn read_path(self, file: &Path) -> Result<Option<Vec<u8>>, Failure> {
        // Enough for the largest command that a cluster accepts, even if each byte is escaped as `\xNN`.
        const FILE_BYTES_MAX: usize = 4 * COMMAND_BYTES_MAX;
        let (mut bytes, _reading) = (Vec::new(), super::wait_notes::suspend());
        let mut read = |source: &mut dyn Read| {
            let limit = FILE_BYTES_MAX as u64 + 1;
            source.take(limit).read_to_end(&mut bytes)
        };
        let (name, read) = if file.as_os_str() == "-" {
            ("standard input".to_owned(), read(&mut io::stdin().lock()))
        } else {
            let opened = File::open(file);
            let read = opened.and_then(|mut file| read(&mut file));
            (file.display().to_string(), read)
        };
        match read {
            Ok(read) if read > FILE_BYTES_MAX => Ok(None),
            Ok(_) => self.decode_file(&name, bytes).map(Some),
            Err(error) => Err(Failure::new(Code::FileUnreadable)
                .with("file", name)
                .with("reason", error)),
        }
    }

    /// Decodes the contents of a file. With `--hex`, white space between the digits is ignored. With `--escaped`, a
    /// final newline is ignored.
    ///
    /// # Errors
    /// See [`Self::read`].
    pub(crate) fn decode_file(self, name: &str, mut contents: Vec<u8>) -> Result<Vec<u8>, Failure> {
        if self.hex {
            contents.retain(|byte| !byte.is_ascii_whitespace());
        }
        contents.pop_if(|last| self.escaped && *last == b'\n');
        let decoded = self.decoded(&contents);
        decoded.ok_or_else(|| self.decode_failure("file", name))
    }

    /// Decodes bytes from the selected format. Returns `None` if they are malformed.
    fn decoded(self, encoded: &[u8]) -> Option<Vec<u8>> {
        match (self.hex, self.escaped) {
            (true, _) => encoded.chunks(2).map(parse_hex_byte).collect(),
            (false, true) => unescape(encoded),
            (false, false) => Some(encoded.to_vec()),
        }
    }

    /// Builds the failure for input that is malformed. It is shown with the label `what` and the value `name`.
    fn decode_failure(self, what: &'static str, name: &str) -> Failure {
        let (option, rule) = match self.hex {
            true => ("--hex", "each byte is written as two digits of 0-9 a-f"),
            false => (
                "--escaped",
                r"a backslash begins \\, \n, \r, \t, or \x with two digits",
            ),
        };
        Failure::new(Code::ValueRefused)
            .with(what, name)
            .with("reason", format!("with {option}, {rule}"))
            .remedy(format!("leave {option} out if it is text"))
    }

    /// Converts the bytes for the JSON output.
    pub(crate) fn json(self, bytes: &[u8]) -> JsonBytes {
        let text = std::str::from_utf8(bytes).ok().filter(|_| !self.hex);
        JsonBytes {
            text: text.map(str::to_owned),
            hex: text.is_none().then(|| const_hex::encode(bytes)),
        }
    }

    /// Formats the bytes as one line of text. With `--hex`, it consists of digits. Otherwise backslashes, invalid
    /// UTF-8, and control or invisible characters are escaped.
    pub(crate) fn line(self, bytes: &[u8]) -> String {
        if self.hex {
            return const_hex::encode(bytes);
        }
        let mut line = String::new();
        for piece in bytes.utf8_chunks() {
            for character in piece.valid().chars() {
                match character {
                    '\n' | '\r' | '\t' | '\\' => line.extend(character.escape_default()),
                    _ if is_hidden(character) => {
                        line.extend(character.to_string().bytes().map(escaped))
                    }
                    _ => line.push(character),
                }
            }
            line.extend(piece.invalid().iter().copied().map(escaped));
        }
        line
    }

    /// Formats the bytes as a table cell. Spaces separate the columns, so leading, trailing and repeated spaces are
    /// escaped too.
    pub(crate) fn cell(self, bytes: &[u8]) -> String {
        let mut cell = self.line(bytes).replace("  ", r" \x20");
        if cell.starts_with(' ') {
            cell.replace_range(..1, r"\x20");
        }
        if cell.ends_with(' ') {
            cell.replace_range(cell.len() - 1.., r"\x20");
        }
        cell
    }

    /// Formats `option=value` for the user to paste into a shell, with `bytes` as the value. If the value contains
    /// escapes, `--escaped` is put in front, unless the user has already given it.
    pub(crate) fn option(self, option: &str, bytes: &[u8]) -> String {
        let line = self.line(bytes);
        let needs_flag = !self.escaped && line.contains('\\');
        let prefix = if needs_flag { "--escaped " } else { "" };
        format!("{prefix}{option}={}", shell_word::quoted(&line))
    }

    /// Returns the bytes that print one value. A file or a pipe gets the value unchanged, unless `--hex` or `--escaped`
    /// is given. A terminal would obey control characters, so it gets a line as from [`Self::line`], and a newline.
    pub(crate) fn output_bytes(self, bytes: &[u8], is_terminal: bool) -> Vec<u8> {
        match (is_terminal, self.hex || self.escaped) {
            (true, _) => (self.line(bytes) + "\n").into_bytes(),
            (false, true) => self.line(bytes).into_bytes(),
            (false, false) => bytes.to_vec(),
        }
    }
}

/// Returns whether the character is a control character, white space other than a space, or one of the common invisible
/// characters.
fn is_hidden(character: char) -> bool {
    let is_format = matches!(
        character,
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}'
    );
    is_format || character.is_control() || character.is_whitespace() && character != ' '
}

fn unescape(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    loop {
        let (byte, length) = match rest {
            [] => return Some(bytes),
            [b'\\', b'\\', ..] => (b'\\', 2),
            [b'\\', b'n', ..] => (b'\n', 2),
            [b'\\', b'r', ..] => (b'\r', 2),
            [b'\\', b't', ..] => (b'\t', 2),
            [b'\\', b'x', high, low, ..] => (parse_hex_byte(&[*high, *low])?, 4),
            [b'\\', ..] => return None,
            [byte, ..] => (*byte, 1),
        };
        bytes.push(byte);
        rest = &rest[length..];
    }
}

/// Formats a byte as `\xNN`.
fn escaped(byte: u8) -> String {
    format!("\\x{byte:02x}")
}

/// Parses exactly two hexadecimal digits.
fn parse_hex_byte(digits: &[u8]) -> Option<u8> {
    const_hex::decode_to_array(digits).ok().map(|[byte]| byte)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: ByteFormat = ByteFormat {
        hex: false,
        escaped: false,
    };
    const HEX: ByteFormat = ByteFormat { hex: true, ..TEXT };
    const ESCAPED: ByteFormat = ByteFormat {
        escaped: true,
        ..TEXT
    };

    #[test]
    fn what_is_printed_is_read_back_as_the_same_bytes() {
        let all: Vec<u8> = (0..=255).collect();
        let texts = [
            r"C:\new",
            "C:\new",
            r"\x41\",
            "",
            " ",
            "  a   b c  ",
            "\u{85}\u{a0}\u{202e}ö",
        ];
        for bytes in texts.iter().map(|it| it.as_bytes()).chain([&all[..]]) {
            let cell = TEXT.cell(bytes);
            assert!(cell.trim() == cell && !cell.contains("  "), "{cell}");
            for printed in [TEXT.line(bytes), cell] {
                assert_eq!(
                    ESCAPED.read("key", OsStr::new(&printed)),
                    Ok(bytes.to_vec())
                );
            }
            for byte_format in [HEX, ESCAPED] {
                let file = [byte_format.output_bytes(bytes, false), b"\n".to_vec()].concat();
                assert_eq!(byte_format.decode_file("file", file), Ok(bytes.to_vec()));
            }
        }
        for wrong in [r"\", r"\q", r"\x4", r"cut\.."] {
            assert!(ESCAPED.read("key", OsStr::new(wrong)).is_err(), "{wrong}");
        }
    }

    #[test]
    fn any_bytes_can_be_typed_and_come_back() {
        let all: Vec<u8> = (0..=255).collect();
        let digits = HEX.line(&all);
        assert_eq!(HEX.read("key", OsStr::new(&digits)), Ok(all));
        assert_eq!(HEX.read("key", OsStr::new("fF00")), Ok(vec![255, 0]));
        let raw = OsStr::from_bytes(b"a\\n\xff");
        assert_eq!(TEXT.read("key", raw), Ok(b"a\\n\xff".to_vec()));
        for wrong in ["f", "0x00", "zz", "+1"] {
            let refused = HEX.read("key", OsStr::new(wrong)).expect_err(wrong);
            assert_eq!(refused.code(), Code::ValueRefused);
        }
    }

    #[test]
    fn a_line_has_no_control_characters() {
        assert_eq!(TEXT.line("größe/1".as_bytes()), "größe/1");
        assert_eq!(TEXT.line(b"a\n\x1b[0m\xff"), "a\\n\\x1b[0m\\xff");
    }

    #[test]
    fn json_has_either_text_or_hex() {
        let json = TEXT.json(b"text");
        assert_eq!((json.text.as_deref(), json.hex), (Some("text"), None));
        let json = TEXT.json(b"\xff");
        assert_eq!((json.text, json.hex.as_deref()), (None, Some("ff")));
        let json = HEX.json(b"text");
        assert_eq!((json.text, json.hex.as_deref()), (None, Some("74657874")));
    }
}
