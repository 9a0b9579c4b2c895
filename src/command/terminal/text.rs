//! Decodes text files in the encodings that editors use, and makes JSON safe to print on a terminal.

/// Decodes a file as UTF-8 with an optional byte order mark, or as UTF-16 with a byte order mark. Returns `None` if the
/// bytes are invalid.
pub(crate) fn decode_text(bytes: &[u8]) -> Option<String> {
    let decode_utf16 = |units: &[u8], unit: fn([u8; 2]) -> u16| match units.as_chunks() {
        (units, []) => String::from_utf16(&Vec::from_iter(units.iter().copied().map(unit))).ok(),
        _ => None,
    };
    match bytes {
        [0xff, 0xfe, rest @ ..] => decode_utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => decode_utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => String::from_utf8(rest.to_vec()).ok(),
    }
}

/// Escapes the control characters U+007F to U+009F in JSON, without changing its meaning. A terminal may interpret
/// these characters, and `serde_json` escapes only the control characters below U+0020.
pub(crate) fn terminal_safe_json(json: &str) -> String {
    let escape = |it: char| match it {
        '\u{7f}'..='\u{9f}' => format!("\\u{:04x}", u32::from(it)),
        _ => it.to_string(),
    };
    json.chars().map(escape).collect()
}
