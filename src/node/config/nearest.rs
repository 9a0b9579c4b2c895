//! Finds the name that was probably meant.

use strsim::levenshtein;

/// The most similar of `names`, if at most about one letter in three differs.
pub(super) fn nearest<'a>(
    wrong: &str,
    names: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    names
        .into_iter()
        .map(|name| {
            // Of two names with the same key, the one that is nearer as a whole.
            let whole = levenshtein(wrong, name);
            (whole.min(distance_to_part(wrong, name)), whole, name)
        })
        .min()
        .filter(|(distance, _, name)| *distance <= 1.max(name.len() / 3))
        .map(|(.., name)| name)
}

/// Finds a key without its table, and a table without its key.
fn distance_to_part(wrong: &str, name: &str) -> usize {
    let (table, key) = name.rsplit_once('.').unwrap_or((name, name));
    // Or the key has a table too many, or is in capitals.
    let has_extra_table = wrong.split_once('.').is_some_and(|(_, rest)| rest == name);
    if wrong == table || has_extra_table || wrong.eq_ignore_ascii_case(name) {
        return 0;
    }
    levenshtein(wrong, key)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [&str; 3] = ["listen", "log.spares", "log.segment_bytes"];

    #[test]
    fn a_slip_of_the_finger_finds_the_name_that_was_meant() {
        assert_eq!(nearest("lisen", NAMES), Some("listen"));
        assert_eq!(nearest("logs.spare", NAMES), Some("log.spares"));
        assert_eq!(nearest("segment_bytes", NAMES), Some("log.segment_bytes"));
        let with_tables = ["log.spares", "shards.cores"];
        assert_eq!(nearest("shards", with_tables), Some("shards.cores"));
    }

    #[test]
    fn what_resembles_nothing_gets_no_advice() {
        assert_eq!(nearest("margay.log.spares", NAMES), Some("log.spares"));
        assert_eq!(nearest("LISTEN", NAMES), Some("listen"));
        assert_eq!(nearest("quorum", NAMES), None);
    }
}
