//! Implements the part of HPACK (the header compression of HTTP/2, RFC 7541) that the generator needs. It encodes the
//! few header fields of a gRPC request, and decodes just enough of a response to show why a call failed.

/// The fields `:method: POST` and `:scheme: http`, encoded as indexes into the static table.
const POST_HTTP: [u8; 2] = [0x83, 0x86];
/// The fields `:method: POST` and `:scheme: https`. etcd takes the user from the client certificate only if the scheme
/// is `https`.
const POST_HTTPS: [u8; 2] = [0x83, 0x87];
/// The HPACK index of the newest field in the dynamic table. The static table has the indexes 1 to 61.
const NEWEST_INDEX: usize = 62;

/// The characters of HPACK's Huffman code: one string for each code length from 5 to 12 bits. The code is canonical,
/// which means that the characters have consecutive codes in this order. The rare characters with longer codes are
/// omitted.
const HUFFMAN_CHARACTERS: [&str; 8] = [
    "012aceiost",
    " %-./3456789=A_bdfghlmnpru",
    ":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz",
    "&*,;XZ",
    "",
    "!\"()?",
    "'+|",
    "#>",
];

/// Encodes request headers. As in etcd's clients, a field is sent as a literal the first time, and afterwards as its
/// index in the dynamic table. There are too few fields to fill the table, so eviction is not implemented.
#[derive(Debug, Default)]
pub(super) struct Encoder {
    /// The values of the fields in the dynamic table, oldest first.
    values: Vec<String>,
    /// The authentication token, which is sent with every request.
    pub(super) token: Option<String>,
    pub(super) is_https: bool,
}

impl Encoder {
    pub(super) fn write_request(&mut self, path: &'static str, out: &mut Vec<u8>) {
        out.extend(if self.is_https { POST_HTTPS } else { POST_HTTP });
        let fields = [
            (":path", path),
            (":authority", "etcd"),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
        ];
        let token = self.token.as_deref().map(|it| ("token", it));
        for (name, value) in fields.into_iter().chain(token) {
            if let Some(age) = self.values.iter().rev().position(|it| it == value) {
                put_number(0x80, NEWEST_INDEX + age, out);
                continue;
            }
            self.values.push(value.to_owned());
            out.push(0x40);
            for text in [name, value] {
                put_number(0, text.len(), out);
                out.extend(text.as_bytes());
            }
        }
    }
}

/// Writes an HPACK integer with a 7-bit prefix. `flag` supplies the highest bit of the first byte.
fn put_number(flag: u8, number: usize, out: &mut Vec<u8>) {
    let low = |number: usize| number.to_le_bytes()[0] & 0x7f;
    out.push(flag | low(number.min(0x7f)));
    let mut rest = number.checked_sub(0x7f);
    while let Some(number) = rest {
        rest = Some(number >> 7).filter(|it| *it > 0);
        out.push(low(number) | (u8::from(rest.is_some()) << 7));
    }
}

/// Returns the literal values of a header block, joined into one string, or `None` if there are none or the block is
/// malformed. Skips values that explain no failure: numbers, the content type and the encoding `identity`.
///
/// For the block that ends a failed call, the result normally includes the error message. The message is missing if the
/// server sends it as an index into the dynamic table, because this decoder keeps no such table.
pub(super) fn literal_values(mut block: &[u8]) -> Option<String> {
    let mut values = Vec::new();
    while let Some(first) = block.first() {
        // The leading bits give the kind of entry: an indexed field (1), a literal that is added to the table (01),
        // a change of the table size (001), or another literal (000).
        let (index_bits, has_value) = match first.leading_zeros() {
            0 => (7, false),
            1 => (6, true),
            2 => (5, false),
            _ => (4, true),
        };
        let index = take_number(&mut block, index_bits)?;
        if has_value {
            if index == 0 {
                take_text(&mut block)?;
            }
            values.push(take_text(&mut block)?);
        }
    }
    values.retain(|it| {
        !it.starts_with("application/") && it != "identity" && it.parse::<u64>().is_err()
    });
    (!values.is_empty()).then(|| values.join("; ").replace("%20", " "))
}

/// Consumes an HPACK integer whose prefix has `bits` bits.
fn take_number(bytes: &mut &[u8], bits: u32) -> Option<usize> {
    let mask = (1 << bits) - 1;
    let mut number = usize::from(*bytes.split_off_first()?) & mask;
    if number < mask {
        return Some(number);
    }
    for shift in [0, 7, 14] {
        let byte = bytes.split_off_first()?;
        number += usize::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

/// Consumes an HPACK string, which may be Huffman-coded.
fn take_text(bytes: &mut &[u8]) -> Option<String> {
    let is_huffman = bytes.first()? & 0x80 != 0;
    let len = take_number(bytes, 7)?;
    let text = bytes.split_off(..len)?;
    Some(if is_huffman {
        decode_huffman(text)
    } else {
        String::from_utf8_lossy(text).into_owned()
    })
}

/// Decodes a Huffman-coded string. Stops at the padding, or at the first character that is not in `HUFFMAN_CHARACTERS`.
fn decode_huffman(bytes: &[u8]) -> String {
    let mut bits = bytes
        .iter()
        .flat_map(|byte| (0..8).rev().map(move |at| usize::from(byte >> at & 1)));
    let next_character = || {
        // The shortest code has five bits. At each lookup, `offset` is the number read so far, minus the first code of
        // the current length. If this length has no character at that offset, read one more bit.
        let mut offset = (0..4).try_fold(0, |offset, _| Some(2 * offset + bits.next()?))?;
        for characters in HUFFMAN_CHARACTERS {
            offset = 2 * offset + bits.next()?;
            match characters.as_bytes().get(offset) {
                Some(found) => return Some(char::from(*found)),
                None => offset -= characters.len(),
            }
        }
        None
    };
    std::iter::from_fn(next_character).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_round_trip() {
        for number in [0, 126, 127, 128, 254, 255, 1_337, 20_000] {
            let mut out = Vec::new();
            put_number(0x80, number, &mut out);
            assert_eq!(take_number(&mut &out[..], 7), Some(number));
        }
    }

    /// The block is the first request of RFC 7541, C.4.
    #[test]
    fn a_huffman_value_is_decoded_unless_truncated() {
        let block = b"\x82\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";
        assert_eq!(literal_values(block).as_deref(), Some("www.example.com"));
        assert!((0..block.len()).all(|len| literal_values(&block[..len]).is_none()));
    }

    #[test]
    fn a_field_is_sent_as_a_literal_only_once() {
        let (mut encoder, mut first, mut later) = (Encoder::default(), Vec::new(), Vec::new());
        encoder.write_request("/etcdserverpb.KV/Put", &mut first);
        encoder.write_request("/etcdserverpb.KV/Put", &mut later);
        assert_eq!(
            literal_values(&first).unwrap(),
            "/etcdserverpb.KV/Put; etcd; trailers"
        );
        assert_eq!(later, [0x83, 0x86, 0xc1, 0xc0, 0xbf, 0xbe]);
    }
}
