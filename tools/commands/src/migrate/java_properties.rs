//! Escapes names and values for Java's properties files. The result is ASCII, which Java reads alike as Latin-1 and
//! as UTF-8.

/// Escapes a property's value.
pub(super) fn escaped(value: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii_graphic() && byte != b'\\' => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    value.encode_utf16().map(escape).collect()
}

/// Escapes a property's name, which a separator would otherwise end.
pub(super) fn escaped_name(name: &str) -> String {
    escaped(name).replace('=', "\\=").replace(':', "\\:")
}
