//! Makes the security settings of a client property file readable for MirrorMaker.
//!
//! MirrorMaker stores its configuration in a topic on the target, so its file holds `${file:PATH:NAME}` references
//! instead of the values. Kafka resolves them only in a UTF-8 file without a byte-order mark, and has no escape for
//! `:` or `}` in the path. The settings of any other file are copied to a private file next to MirrorMaker's.

use std::fmt::Write as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::Context;
use auth::config_file::{parse_properties, read_properties_text};
use text::exit::UsageError;

use super::java_properties::{escaped, escaped_name};

/// Prefixes of the security settings that only librdkafka, rpk or Ringlog understand.
const NOT_JAVA: [&str; 12] = [
    "tls.",
    "user",
    "pass",
    "token",
    "ssl.ca.",
    "ssl.certificate.",
    "ssl.key.location",
    "ssl.key.pem",
    "sasl.username",
    "sasl.password",
    "sasl.tokenauth",
    "enable.ssl.",
];

/// One cluster's security settings, in the form that MirrorMaker needs.
#[derive(Default)]
pub(super) struct Credentials {
    /// The lines for MirrorMaker's file.
    pub(super) references: Vec<String>,
    /// Whether the references cover all security settings.
    pub(super) is_complete: bool,
    /// The file that the references name, if it is not the user's.
    pub(super) copy: Option<CredentialsCopy>,
}

/// A file with the security settings of a client property file that MirrorMaker cannot read.
pub(super) struct CredentialsCopy {
    /// The absolute path.
    pub(super) path: PathBuf,
    text: String,
}

impl Credentials {
    /// Reads the client property file at `path`, for the cluster that MirrorMaker calls `alias`. Writes nothing.
    pub(super) fn read(alias: &str, path: &Path, mirror_file: &Path) -> anyhow::Result<Credentials> {
        if !path.is_file() {
            return Ok(Credentials::default());
        }
        let text = read_properties_text(path).map_err(anyhow::Error::msg)?;
        let (settings, is_complete) =
            java_settings(parse_properties(path, &text).map_err(anyhow::Error::msg)?);

        let original = std::path::absolute(path)?;
        let is_readable = is_referable(&original) && std::fs::read(path)? == text.as_bytes();
        let copy = if is_readable || settings.is_empty() {
            None
        } else {
            Some(CredentialsCopy::plan(alias, path, mirror_file, &settings)?)
        };

        let file = escaped(&copy.as_ref().map_or(&original, |copy| &copy.path).to_string_lossy());
        let reference =
            |name: &str| format!("{alias}.{} = ${{file:{file}:{}}}", escaped_name(name), escaped(name));
        let references = settings.iter().map(|(name, _)| reference(name)).collect();
        Ok(Credentials { references, is_complete, copy })
    }
}

impl CredentialsCopy {
    fn plan(
        alias: &str,
        original: &Path,
        mirror_file: &Path,
        settings: &[(String, String)],
    ) -> anyhow::Result<CredentialsCopy> {
        let mut path = std::path::absolute(mirror_file)?;
        path.as_mut_os_string().push(format!(".{alias}-credentials"));

        let is_device = mirror_file.exists() && !mirror_file.is_file();
        if is_device || !is_referable(&path) {
            return Err(UsageError::new(format!(
                "MirrorMaker cannot read {} or a copy next to its own file; save it as UTF-8 without a byte-order \
                 mark, at a path without `:` or `}}`, or give --mirror-file such a path",
                original.display()
            ))
            .into());
        }

        let mut text =
            "# Written by `ringlog migrate prepare`. Delete this file after the migration.\n".to_owned();
        for (name, value) in settings {
            writeln!(text, "{} = {}", escaped_name(name), escaped(value))?;
        }
        Ok(CredentialsCopy { path, text })
    }

    /// Writes the file so that only its owner can read it, whatever the mode of an earlier copy.
    pub(super) fn write(&self) -> anyhow::Result<()> {
        let write = || -> std::io::Result<()> {
            let mut file = tempfile::NamedTempFile::new_in(self.path.parent().unwrap_or(Path::new("/")))?;
            file.write_all(self.text.as_bytes())?;
            file.persist(&self.path)?;
            Ok(())
        };
        write().with_context(|| format!("cannot write {}", self.path.display()))
    }
}

/// Returns the security settings that a reference can pass to MirrorMaker, and whether there are no others.
fn java_settings(entries: Vec<(String, String)>) -> (Vec<(String, String)>, bool) {
    let (mut settings, mut is_complete) = (Vec::new(), true);
    for (name, value) in entries {
        let is_security = name.starts_with("ssl.") || name.starts_with("sasl.");
        let is_foreign =
            name == "sasl.oauthbearer.token" || NOT_JAVA.into_iter().any(|prefix| name.starts_with(prefix));

        // Kafka does not resolve a reference in the result of another reference, and ends one at the first `}`.
        if is_foreign || (is_security && (value.contains("${") || name.contains('}'))) {
            is_complete = false;
        } else if is_security && !name.starts_with("sasl.mechanism") {
            settings.push((name, value));
        }
    }
    (settings, is_complete)
}

fn is_referable(path: &Path) -> bool {
    path.to_str().is_some_and(|path| !path.contains([':', '}']))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    const TEXT: &str = "ssl.key.password=Käse \\\\ 1\r\n";

    fn read(directory: &Path, name: &str, bytes: &[u8]) -> anyhow::Result<Credentials> {
        std::fs::write(directory.join(name), bytes).unwrap();
        Credentials::read("kafka", &directory.join(name), &directory.join("mm2"))
    }

    #[test]
    fn secrets_are_referenced_and_foreign_settings_are_reported() {
        let directory = tempfile::tempdir().unwrap();
        for (more, expected) in
            [("acks=1", true), ("pass=x", false), ("sasl.jaas.config=${env:X}", false), ("ssl.a}b=1", false)]
        {
            let found = read(directory.path(), "é", format!("{TEXT}{more}\n").as_bytes()).unwrap();

            assert_eq!((found.references.len(), found.is_complete), (1, expected), "{more}");
            assert!(found.references[0].starts_with("kafka.ssl.key.password = ${file:/"));
            assert!(found.references[0].ends_with("/\\u00e9:ssl.key.password}") && found.copy.is_none());
        }
    }

    #[test]
    fn a_file_that_kafka_cannot_read_is_copied_privately() {
        let marked = format!("\u{feff}{TEXT}");
        let utf16 = |order: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(order).collect::<Vec<u8>>();
        for (name, bytes) in [
            ("marked", marked.clone().into_bytes()),
            ("little", utf16(u16::to_le_bytes)),
            ("big", utf16(u16::to_be_bytes)),
            ("latin", TEXT.chars().map(|c| u8::try_from(c).unwrap()).collect()),
            ("a:b", TEXT.into()),
            ("a}b", TEXT.into()),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("mm2.kafka-credentials");
            std::fs::write(&path, "earlier").unwrap();

            let found = read(directory.path(), name, &bytes).unwrap();
            found.copy.expect(name).write().unwrap();

            assert!(found.references[0].ends_with("/mm2.kafka-credentials:ssl.key.password}"), "{name}");
            assert!(
                std::fs::read_to_string(&path).unwrap().ends_with("= K\\u00e4se\\u0020\\u005c\\u00201\n")
            );
            assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0);
        }
    }

    #[test]
    fn a_copy_that_kafka_cannot_name_is_refused() {
        let directory = tempfile::Builder::new().prefix("a:b").tempdir().unwrap();
        let error = read(directory.path(), "client", TEXT.as_bytes()).err().unwrap();
        assert!(error.is::<UsageError>());
    }

    #[test]
    fn a_name_stays_one_property() {
        let directory = tempfile::tempdir().unwrap();
        let found = read(directory.path(), "a\nb", br"ssl.a\nclusters\ \=\:x=1").unwrap();

        let parsed = parse_properties(Path::new("mm2"), &found.references.join("\n")).unwrap();
        let reference = format!("${{file:{}/a\nb:ssl.a\nclusters =:x}}", directory.path().display());
        assert_eq!(parsed, [("kafka.ssl.a\nclusters =:x".to_owned(), reference)]);
    }
}
