//! Quotes and escapes words and paths for a systemd unit file. See `systemd.syntax(7)`.

use margay_engine::codes::{Code, Failure};
use std::path::{self, Component, Path};

/// Quotes and escapes `text`, so that systemd reads it as one item of a space-separated list. Examples are a path, or
/// an assignment in `Environment=`.
///
/// # Errors
/// Fails if the text has a control character, because not every directive can express one.
pub(super) fn word(text: &str) -> Result<String, Failure> {
    if text.contains(char::is_control) {
        return Err(refused(text, "a unit cannot hold control characters"));
    }
    let text = text.replace('%', "%%");
    let is_plain = |it: char| it.is_alphanumeric() || "/._-=:,+@%[]".contains(it);
    if !text.is_empty() && text.chars().all(is_plain) {
        return Ok(text);
    }
    Ok(format!(
        "\"{}\"",
        text.replace('\\', r"\\").replace('"', "\\\"")
    ))
}

/// Escapes an argument of `ExecStart=`, where `$` would otherwise begin a variable.
pub(super) fn argument(text: &str) -> Result<String, Failure> {
    word(&text.replace('$', "$$"))
}

/// Escapes the path of the program in `ExecStart=`. Fails if the path has a quote, a backslash or `$`.
pub(super) fn program(path: &str) -> Result<String, Failure> {
    if path.contains(['"', '\'', '\\', '$']) {
        return Err(refused(
            path,
            "the path of a program in a unit has no quotes, backslashes or `$`",
        ));
    }
    word(path)
}

/// Makes `path` absolute. A unit needs absolute paths, because the service has a different working directory than this
/// process. A path that contains `..` is canonicalized, so it must exist.
pub(super) fn absolute(path: &Path) -> Result<String, Failure> {
    let resolved = match path.components().any(|it| it == Component::ParentDir) {
        true => path.canonicalize(),
        false => path::absolute(path),
    };
    let shown = path.to_string_lossy();
    let resolved = resolved.map_err(|error| refused(&shown, &error.to_string()))?;
    resolved
        .into_os_string()
        .into_string()
        .map_err(|_| refused(&shown, "it is not UTF-8"))
}

fn refused(value: &str, reason: &str) -> Failure {
    Failure::new(Code::ValueRefused)
        .with("value", value.escape_debug())
        .with("reason", reason)
        .remedy("use a plainer name, and a whole path")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_systemd_would_split_or_expand_is_escaped() {
        for (text, in_list, in_command) in [
            ("/var/lib/a", "/var/lib/a", "/var/lib/a"),
            ("/a b/100%", r#""/a b/100%%""#, r#""/a b/100%%""#),
            (r#"$a"\"#, r#""$a\"\\""#, r#""$$a\"\\""#),
            (";", r#"";""#, r#"";""#),
        ] {
            assert_eq!(word(text).unwrap(), in_list);
            assert_eq!(argument(text).unwrap(), in_command);
        }
        assert!(word("a\nUser=root").is_err());
        assert!(program("/bob's/margay").is_err());
    }
}
