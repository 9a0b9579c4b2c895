//! Text as editors save it, and as terminals can show it.

/// The text of a file in UTF-8, with or without a byte order mark, or in UTF-16 with one.
pub(crate) fn text_of(bytes: &[u8]) -> Option<String> {
    let wide = |units: &[u8], unit: fn([u8; 2]) -> u16| match units.as_chunks() {
        (units, []) => String::from_utf16(&Vec::from_iter(units.iter().copied().map(unit))).ok(),
        _ => None,
    };
    match bytes {
        [0xff, 0xfe, rest @ ..] => wide(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => wide(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => String::from_utf8(rest.to_vec()).ok(),
    }
}

/// JSON with the same meaning that no terminal obeys: the library escapes only the controls of ASCII.
pub(crate) fn terminal_safe_json(json: &str) -> String {
    let escape = |it: char| match it {
        '\u{7f}'..='\u{9f}' => format!("\\u{:04x}", u32::from(it)),
        _ => it.to_string(),
    };
    json.chars().map(escape).collect()
}
