//! Decodes properties-file escapes in environment variables. Compose files use these escapes, because Kafka's images
//! copy the variables into a properties file.

use auth::jaas::LoginModule;

/// Endings of the names of settings that hold a secret or a data directory.
const LITERAL_ENDINGS: [&str; 5] = [".password", ".secret", ".secret.key", "log.dir", "log.dirs"];

/// Decodes the escapes in a setting's value. A credential, principal or directory that works as written is left
/// unchanged, because existing deployments depend on the literal value.
pub(super) fn decode_setting(setting: &str, value: &str) -> String {
    let decoded = decode(value);
    let is_literal = if setting.ends_with("sasl.jaas.config") {
        LoginModule::parse(value)
            .is_ok_and(|module| module.options.iter().all(|(name, _)| !name.contains('\\')))
    } else if setting == "super.users" {
        decoded.trim().contains(char::is_control)
    } else {
        LITERAL_ENDINGS.iter().any(|ending| setting.ends_with(ending))
    };
    if is_literal { value.to_owned() } else { decoded }
}

/// Decodes properties-file escapes. A value with a backslash that starts no such escape, such as the regex `\w+`, is
/// returned unchanged, because it was not written for a properties file.
pub(super) fn decode(value: &str) -> String {
    try_decode(value).unwrap_or_else(|| value.to_owned())
}

fn try_decode(mut rest: &str) -> Option<String> {
    // Two `\u` escapes may form a surrogate pair.
    let mut units = Vec::new();
    while let Some((before, escape)) = rest.split_once('\\') {
        units.extend(before.encode_utf16());
        rest = escape.get(1..)?;
        match escape.as_bytes()[0] {
            b'\n' | b'\r' => rest = rest.trim_start(),
            b'n' => units.push(b'\n'.into()),
            b'r' => units.push(b'\r'.into()),
            b't' => units.push(b'\t'.into()),
            b'u' => {
                units.push(u16::from_str_radix(rest.get(..4)?, 16).ok()?);
                rest = &rest[4..];
            }
            literal @ (b'\\' | b'"' | b' ' | b'=' | b':' | b'#' | b'!') => units.push(literal.into()),
            _ => return None,
        }
    }
    units.extend(rest.encode_utf16());
    String::from_utf16(&units).ok()
}
