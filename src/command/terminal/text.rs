//! Decodes text files in the encodings that editors use, and makes text and JSON safe to print on a terminal.

use super::bytes::ByteFormat;
use serde::Serialize;
use std::borrow::Cow;
use std::io::IsTerminal;

/// Decodes a file as UTF-8 with an optional byte order mark, or as UTF-16 with a byte order mark. Returns `None` if the
/// bytes are invalid.
pub(crate) fn decode_text(bytes: &[u8]) -> Option<String> {
    let (text, _, is_invalid) = encoding_rs::UTF_8.decode(bytes);
    (!is_invalid).then(|| text.into_owned())
}

/// Returns `text` as it may be written to `stream`. Text can contain stored bytes, such as a name or a machine's error
/// message. On a terminal, its control characters are therefore escaped, except for newlines and tabs.
pub(super) fn text_for<'a>(stream: &impl IsTerminal, text: &'a str) -> Cow<'a, str> {
    let is_command = |it: char| it.is_control() && !matches!(it, '\n' | '\t');
    if !text.contains(is_command) || !stream.is_terminal() {
        return text.into();
    }
    let escape = |it: char| match is_command(it) {
        true => ByteFormat::default().line(it.to_string().as_bytes()),
        false => it.to_string(),
    };
    text.chars().map(escape).collect::<String>().into()
}

/// Encodes a report as one line of JSON that is safe to print on a terminal.
pub(crate) fn json_line(report: &impl Serialize) -> String {
    terminal_safe_json(&serde_json::to_string(report).expect("reports have keys of text"))
}

/// Escapes the control characters U+007F to U+009F in JSON, without changing its meaning. A terminal may interpret
/// these characters, and `serde_json` escapes only the control characters below U+0020.
pub(crate) fn terminal_safe_json(json: &str) -> String {
    let mut safe = String::with_capacity(json.len());
    for character in json.chars() {
        match character {
            '\u{7f}'..='\u{9f}' => safe += &format!("\\u{:04x}", u32::from(character)),
            _ => safe.push(character),
        }
    }
    safe
}
