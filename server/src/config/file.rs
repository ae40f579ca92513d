//! A file of settings: TOML, or a `server.properties` of Apache Kafka.

use std::borrow::Cow;
use std::io::Read;
use std::path::Path;

use encoding_rs::{Encoding, UTF_8, mem::decode_latin1};
use java_properties::PropertiesIter;

use super::InvalidConfig;

/// The largest file of settings or secrets, in bytes.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// What stands in a file, in its order.
pub(super) struct ConfigFile {
    /// Names and values.
    pub(super) values: Vec<(String, String)>,
    /// Whether the file is one of Kafka's own: it may name what only Kafka knows.
    pub(super) is_kafkas: bool,
}

/// Reads a file.
///
/// # Errors
/// It cannot be read, or is neither of the two.
pub(super) fn read(path: &Path) -> Result<ConfigFile, InvalidConfig> {
    let shown = path.display();
    let text = read_text(path).map_err(|reason| InvalidConfig(format!("the configuration file {reason}")))?;
    if let Some(form) = neither(path, &text) {
        return Err(InvalidConfig(format!(
            "the configuration file {shown} is {form}, which is not supported: use a server.properties file, or TOML \
             with Kafka's settings under [kafka]"
        )));
    }
    let table = text.parse::<toml::Table>();
    let is_kafkas = is_properties(path, &text, table.as_ref().ok());
    let values = if is_kafkas {
        properties(&text).map_err(|e| {
            InvalidConfig(format!("the configuration file {shown} is not a valid properties file: {e}"))
        })?
    } else {
        let table = table.map_err(|e| {
            let hint = if has_sections(&text) {
                ""
            } else {
                "; the name of a Kafka properties file must end in .properties"
            };
            InvalidConfig(format!("the configuration file {shown} is not TOML: {}{hint}", e.message()))
        })?;
        sections(table, path)?
    };
    Ok(ConfigFile { values, is_kafkas })
}

/// Reads a text file in any supported encoding. An error begins with the path.
pub(super) fn read_text(path: &Path) -> Result<String, String> {
    let (shown, mut bytes) = (path.display(), Vec::new());
    std::fs::File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|e| format!("{shown} cannot be read: {e}"))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(format!("{shown} is larger than {FILE_BYTES_MAX} bytes"));
    }
    decode(&bytes)
        .map(Cow::into_owned)
        .ok_or_else(|| format!("{shown} mixes UTF-8 with another encoding: save it as UTF-8"))
}

/// Reads one value of a properties file. Errors never quote the file, which may hold secrets.
pub(super) fn read_property(path: &Path, key: &str) -> Result<String, String> {
    let mut found = None;
    PropertiesIter::new_with_encoding(read_text(path)?.as_bytes(), UTF_8)
        .read_into(|name, value| {
            if name == key {
                found = Some(value);
            }
        })
        .map_err(|e| format!("line {} of {} is malformed", e.line_number().unwrap_or(1), path.display()))?;
    found.ok_or_else(|| format!("{} has no property {key}", path.display()))
}

/// Text as it is saved on any system: UTF-8, UTF-16 by its mark, else Latin-1, in which Java reads such files. `None`
/// if it is partly UTF-8: what the rest is nobody knows.
fn decode(bytes: &[u8]) -> Option<Cow<'_, str>> {
    if let Some((encoding, _)) = Encoding::for_bom(bytes) {
        return Some(encoding.decode(bytes).0);
    }
    match String::from_utf8_lossy(bytes) {
        Cow::Borrowed(text) => Some(text.into()),
        Cow::Owned(text) if text.chars().all(|c| c.is_ascii() || c == char::REPLACEMENT_CHARACTER) => {
            Some(decode_latin1(bytes))
        }
        Cow::Owned(_) => None,
    }
}

/// What a file is that nothing here reads. Its lines would pass for properties that nobody knows.
fn neither(path: &Path, text: &str) -> Option<&'static str> {
    let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
    match extension.to_str() {
        Some("yaml" | "yml") => Some("YAML"),
        Some("json") => Some("JSON"),
        _ if text.trim_start().starts_with('{') => Some("JSON"),
        _ if text.trim_start().starts_with("<?xml") => Some("XML"),
        _ => None,
    }
}

fn has_sections(text: &str) -> bool {
    text.lines().any(|line| line.trim_start().starts_with('['))
}

/// Which of the two it is. Files of bare numbers are both, and mean the same in both: there the name decides.
fn is_properties(path: &Path, text: &str, table: Option<&toml::Table>) -> bool {
    let ends_in = |wanted: &str| path.extension().is_some_and(|ext| ext.eq_ignore_ascii_case(wanted));
    match table {
        _ if ends_in("toml") || has_sections(text) => false,
        // Only TOML has values in quotes, and ours stand in sections: `kafka.listeners = "…"` is in one.
        Some(table) => {
            ends_in("properties") && !(table.values().all(toml::Value::is_table) && has_text(table))
        }
        None => true,
    }
}

fn has_text(table: &toml::Table) -> bool {
    table.values().any(|value| match value {
        toml::Value::Table(table) => has_text(table),
        value => value.is_str() || value.is_array(),
    })
}

fn properties(text: &str) -> Result<Vec<(String, String)>, java_properties::PropertiesError> {
    let mut out = Vec::new();
    PropertiesIter::new_with_encoding(text.as_bytes(), UTF_8).read_into(|name, value| {
        // No value of Kafka's begins and ends like that: somebody knows it from the shell.
        let bare = value.trim().strip_prefix('"').and_then(|v| v.strip_suffix('"')).map(str::to_owned);
        out.push((name, bare.unwrap_or(value)));
    })?;
    Ok(out)
}

fn sections(table: toml::Table, path: &Path) -> Result<Vec<(String, String)>, InvalidConfig> {
    let mut out = Vec::new();
    for (section, value) in table {
        let toml::Value::Table(keys) = value else {
            return Err(InvalidConfig(format!(
                "{section} in {} is outside a section: Kafka's settings belong under [kafka]",
                path.display()
            )));
        };
        flatten(&section, keys, &mut out)?;
    }
    Ok(out)
}

fn flatten(prefix: &str, table: toml::Table, out: &mut Vec<(String, String)>) -> Result<(), InvalidConfig> {
    for (key, value) in table {
        let name = format!("{prefix}.{key}");
        let scalar = |v: &toml::Value| match v {
            toml::Value::String(s) => Some(s.clone()),
            toml::Value::Integer(n) => Some(n.to_string()),
            toml::Value::Float(n) => Some(n.to_string()),
            toml::Value::Boolean(b) => Some(b.to_string()),
            _ => None,
        };
        match value {
            // Kafka's names have dots, which TOML reads as tables unless they are quoted.
            toml::Value::Table(inner) => flatten(&name, inner, out)?,
            toml::Value::Array(items) => {
                let items: Option<Vec<String>> = items.iter().map(scalar).collect();
                let items = items.ok_or_else(|| {
                    InvalidConfig(format!("{name} must be a list of strings, numbers or booleans"))
                })?;
                out.push((name, items.join(",")));
            }
            other => {
                let text = scalar(&other).ok_or_else(|| InvalidConfig(format!("{name} cannot be a date")))?;
                out.push((name, text));
            }
        }
    }
    Ok(())
}
