//! The value of `--label`.

/// Parses a label such as `commit=a1b2c3d`.
pub(crate) fn parse(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        // An unset shell variable would otherwise leave the run without a name.
        Some((name, value)) if !name.trim().is_empty() && !value.trim().is_empty() => {
            Ok((name.trim().to_string(), value.trim().to_string()))
        }
        _ => Err("a label needs a name and a value, such as commit=a1b2c3d".to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_needs_a_name_and_a_value() {
        assert_eq!(parse("note=a=b"), Ok(("note".to_string(), "a=b".to_string())));
        for text in ["commit", "commit=", "=a1b2c3d"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
