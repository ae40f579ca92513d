//! Quotes the words of a shell command, so that the user's text stays text.

/// Quotes a value for a POSIX shell.
pub fn quoted(value: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_.,:/=%+".contains(c);
    if !value.is_empty() && value.chars().all(plain) {
        value.to_string()
    } else {
        format!("'{}'", value.replace('\'', "'\\''"))
    }
}

/// Like [`quoted`], but the shell expands a leading `~/`.
pub fn quoted_path(path: &str) -> String {
    path.strip_prefix("~/").map_or_else(|| quoted(path), |rest| format!("~/{}", quoted(rest)))
}
