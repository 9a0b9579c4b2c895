//! Suggests the name that the user probably meant, for error messages about an unknown name.

use strsim::levenshtein;

/// Returns the name in `names` that is most similar to the unknown name `unknown`. Returns `None` if even that name
/// differs in more than about a third of its letters.
pub(super) fn nearest<'a>(
    unknown: &str,
    names: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    names
        .into_iter()
        .map(|name| {
            // Two names can have the same last part, like `etcd.listen` and `http.listen`. The distance to the whole
            // name breaks such ties.
            let full_distance = levenshtein(unknown, name);
            (
                full_distance.min(distance_to_key(unknown, name)),
                full_distance,
                name,
            )
        })
        .min()
        .filter(|(distance, _, name)| *distance <= 1.max(name.len() / 3))
        .map(|(.., name)| name)
}

/// Returns the edit distance between `unknown` and the `key` part of `name`, which has the form `table.key`. This
/// recognises a key that was written without its table.
///
/// Returns 0 for three other common mistakes. With the name `log.spares`, these are:
///
/// * the table alone: `log`;
/// * an extra table in front: `margay.log.spares`;
/// * a difference only in case: `LOG.SPARES`.
fn distance_to_key(unknown: &str, name: &str) -> usize {
    let (table, key) = name.rsplit_once('.').unwrap_or((name, name));
    let has_extra_table = unknown
        .split_once('.')
        .is_some_and(|(_, rest)| rest == name);
    if unknown == table || has_extra_table || unknown.eq_ignore_ascii_case(name) {
        return 0;
    }
    levenshtein(unknown, key)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [&str; 3] = ["listen", "log.spares", "log.segment_bytes"];

    #[test]
    fn a_typo_finds_the_intended_name() {
        assert_eq!(nearest("lisen", NAMES), Some("listen"));
        assert_eq!(nearest("logs.spare", NAMES), Some("log.spares"));
        assert_eq!(nearest("segment_bytes", NAMES), Some("log.segment_bytes"));
        let with_tables = ["log.spares", "shards.cores"];
        assert_eq!(nearest("shards", with_tables), Some("shards.cores"));
    }

    #[test]
    fn an_extra_table_or_other_case_matches_but_an_unrelated_name_does_not() {
        assert_eq!(nearest("margay.log.spares", NAMES), Some("log.spares"));
        assert_eq!(nearest("LISTEN", NAMES), Some("listen"));
        assert_eq!(nearest("quorum", NAMES), None);
    }
}
