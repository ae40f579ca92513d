//! Reads a configuration file, either TOML or a Kafka `server.properties`.

use std::path::Path;

use auth::config_file::{parse_properties, read_bytes};
use auth::text::{decode, decode_properties};

use super::InvalidConfig;

/// The contents of a configuration file.
pub(super) struct ConfigFile {
    /// The names and values, in file order.
    pub(super) values: Vec<(String, String)>,
    /// Whether this is a Kafka properties file, which may contain settings that Ringlog does not know.
    pub(super) is_kafkas: bool,
}

/// Reads and parses a configuration file.
///
/// # Errors
/// If the file is unreadable, or is neither TOML nor a properties file.
pub(super) fn read(path: &Path) -> Result<ConfigFile, InvalidConfig> {
    let shown = path.display();
    let unusable = |reason| InvalidConfig(format!("the configuration file {reason}"));
    let undecodable = |error| unusable(format!("{shown}: {error}"));

    let bytes = read_bytes(path).map_err(unusable)?;
    let text = decode_properties(&bytes).map_err(undecodable)?;
    if let Some(form) = neither(path, &text) {
        return Err(InvalidConfig(format!(
            "the configuration file {shown} is {form}, which is not supported: use a server.properties file, or TOML \
             with Kafka's settings under [kafka]"
        )));
    }
    let table = text.parse::<toml::Table>();
    let is_kafkas = is_properties(path, &text, table.as_ref().ok());
    let values = if is_kafkas {
        let entries = parse_properties(path, &text).map_err(unusable)?;
        entries.into_iter().map(|(name, value)| (name, unquoted(&value).to_owned())).collect()
    } else {
        // Unlike a properties file, TOML cannot be Latin-1.
        decode(&bytes).map_err(undecodable)?;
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

/// Returns the format's name if the file is in an unsupported format. Such a file would otherwise be parsed as
/// unknown properties.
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

/// Returns whether the file is a properties file rather than TOML. A file with only numeric values is valid in both
/// formats and means the same, so its extension decides.
fn is_properties(path: &Path, text: &str, table: Option<&toml::Table>) -> bool {
    let ends_in = |wanted: &str| path.extension().is_some_and(|ext| ext.eq_ignore_ascii_case(wanted));
    match table {
        _ if ends_in("toml") || has_sections(text) => false,
        // Quoted values under dotted keys, such as `kafka.listeners = "…"`, indicate TOML regardless of the
        // extension.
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

/// Removes shell-style double quotes around a value. This is safe, because no broker setting needs a quoted value.
fn unquoted(value: &str) -> &str {
    value.trim().strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(value)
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
            // Kafka's setting names contain dots, which TOML parses as nested tables unless the key is quoted.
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
