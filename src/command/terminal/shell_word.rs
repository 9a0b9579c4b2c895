//! Quotes arguments in the command lines that are printed for the user to paste into a shell.

/// Returns `word` with the quotes that a shell needs, if any.
pub(crate) fn quoted(word: &str) -> String {
    let quoted = shlex::Quoter::new().allow_nul(true).quote(word);
    quoted
        .expect("only a zero byte could be refused")
        .into_owned()
}
