//! Words of the command lines that are printed for a shell.

/// The word as a shell needs it: in quotes, unless all its characters are plain.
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
