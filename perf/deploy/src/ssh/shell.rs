//! Builds shell commands in which the user's text stays text.

/// Returns a command that makes any login shell run `script` in `sh`.
///
/// Even within single quotes, csh interprets `!` and newlines, and fish interprets `\\`. Such characters therefore
/// travel as octal escapes, which `printf` restores.
pub(super) fn login_command(script: &str) -> String {
    let escape = |byte: u8| {
        if byte.is_ascii_alphanumeric() || b" -_.,:/=+~&|;<>".contains(&byte) {
            char::from(byte).to_string()
        } else {
            format!("\\{byte:03o}")
        }
    };
    format!(r#"exec sh -c 'eval "$(printf " {}")"'"#, script.bytes().map(escape).collect::<String>())
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use text::shell::quoted_path;

    use super::*;

    #[test]
    fn a_path_reaches_the_script_unchanged() {
        let name = "it's $(echo a) `echo b`; \"c\" * !1 \\\\ %s é\n7";
        for path in [format!("~/{name}"), format!("/my home/{name}")] {
            let command = login_command(&format!("true\nprintf %s {}", quoted_path(&path)));
            assert!(!command.contains(['!', '\n']) && !command.contains("\\\\"), "{command}");
            let output = Command::new("sh").env("HOME", "/my home").args(["-c", &command]).output().unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stdout), format!("/my home/{name}"));
        }
    }
}
