//! Quotes arguments in the command lines that are printed for the user to paste into a shell.

/// Returns `word` in single quotes, or unchanged if it has only letters, digits and a few harmless punctuation marks.
pub(crate) fn quoted(word: &str) -> String {
    match word
        .chars()
        .all(|it| it.is_alphanumeric() || "/._-=:,+@".contains(it))
    {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_words_with_special_characters_are_quoted() {
        assert_eq!(quoted("listen=127.0.0.1:7400"), "listen=127.0.0.1:7400");
        assert_eq!(quoted("Bob's data"), r"'Bob'\''s data'");
    }
}
