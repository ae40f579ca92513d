//! Reads the text files that users give to commands. [`auth::text`] decodes them.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::{Context, bail};

/// Reads a text file of at most `bytes_max` bytes, and normalizes its line endings to `\n`.
///
/// # Errors
/// If the file cannot be read, is too long or is not valid text. The message gives the line and a suggested fix.
pub fn read(path: &Path, bytes_max: u64) -> anyhow::Result<String> {
    let named = || path.display().to_string();
    let mut bytes = Vec::new();
    let file = File::open(path).with_context(|| format!("cannot read {}", path.display()))?;
    file.take(bytes_max + 1)
        .read_to_end(&mut bytes)
        .with_context(|| format!("cannot read {}", path.display()))?;
    if bytes.len() as u64 > bytes_max {
        bail!("{} has more than {bytes_max} bytes", path.display());
    }
    of(&bytes).with_context(named)
}

/// Returns whether `path` names a YAML file. A workload in such a file is in the OpenMessaging Benchmark's format.
#[must_use]
pub fn is_yaml(path: &Path) -> bool {
    // Ignore case, because Windows and mail programs may produce names like `W.YAML`.
    path.extension().is_some_and(|end| end.eq_ignore_ascii_case("yaml") || end.eq_ignore_ascii_case("yml"))
}

/// Decodes `bytes` as text and normalizes the line endings.
fn of(bytes: &[u8]) -> anyhow::Result<String> {
    let text = auth::text::decode(bytes)?;
    Ok(if text.contains('\r') { text.replace("\r\n", "\n").replace('\r', "\n") } else { text })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_endings_are_normalized() {
        assert_eq!(of(b"a\r\nb\rc\n").expect("text"), "a\nb\nc\n");
    }

    #[test]
    fn invalid_text_is_rejected_with_its_line_number() {
        let says = |bytes: &[u8]| of(bytes).expect_err("no text").to_string();
        assert_eq!(says(b"a\nb\nf\xFCr\n"), "line 3 is not UTF-8: save the file as UTF-8");
        assert!(says(b"a\0b\0c\0").contains("UTF-16 without a byte-order mark"), "{}", says(b"a\0b\0c\0"));
    }
}
