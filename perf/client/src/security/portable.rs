//! Client settings in a form that works on another host: references are resolved and files are embedded.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use rustix::fs::{MemfdFlags, memfd_create};
use serde::{Deserialize, Serialize};

use super::names::Key;
use super::settings::Settings;
use super::{SecurityArgs, tls};

/// The contents of a file, in Base64.
#[derive(Clone, Serialize, Deserialize)]
pub struct EmbeddedFile(String);

impl EmbeddedFile {
    /// Encodes the contents.
    pub fn new(contents: &[u8]) -> EmbeddedFile {
        EmbeddedFile(BASE64_STANDARD.encode(contents))
    }
}

/// Files that exist only in this process's memory, so that even a killed process leaves no key behind.
#[derive(Default)]
pub struct MemoryFiles(Vec<File>);

impl MemoryFiles {
    /// Stores `contents` in an in-memory file, and returns a path to it that is valid until `self` is dropped.
    pub fn add(&mut self, contents: &EmbeddedFile) -> io::Result<String> {
        let mut file = File::from(memfd_create("ringlog", MemfdFlags::CLOEXEC)?);
        file.write_all(&BASE64_STANDARD.decode(&contents.0).map_err(io::Error::other)?)?;
        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        self.0.push(file);
        Ok(path)
    }
}

#[derive(Clone, Serialize, Deserialize)]
enum PortableValue {
    Text(String),
    Path(EmbeddedFile),
    FileUrl(EmbeddedFile),
}

/// Client settings by name, in a form that can be sent to another host. They contain secrets, so the type does not
/// implement `Debug`.
#[derive(Clone, Serialize, Deserialize)]
pub struct PortableSettings(Vec<(String, PortableValue)>);

impl PortableSettings {
    /// Reads the settings in `args`, resolves their references, and embeds the files that they name.
    pub fn export(args: &SecurityArgs) -> anyhow::Result<PortableSettings> {
        let settings = Settings::read(args.command_config.as_deref(), &args.properties)?;
        // A file that cannot be read is not an error: a shared property file may name files that the selected
        // security protocol does not use.
        let portable = |(key, name, value): (Key, &str, &str)| {
            (name.to_owned(), embed(key, value).unwrap_or_else(|| PortableValue::Text(value.to_owned())))
        };
        Ok(PortableSettings(settings.iter().map(portable).collect()))
    }

    /// Converts the settings to `-X` flags for this process, and stores the embedded files in `files`.
    pub fn import(&self, files: &mut MemoryFiles) -> io::Result<SecurityArgs> {
        let mut properties = Vec::new();
        for (name, value) in &self.0 {
            properties.push(match value {
                // The value is already resolved. If it looks like a reference, pass it through a file so that it is
                // not resolved a second time.
                PortableValue::Text(text) if text.contains("${") => {
                    format!("{name}=${{file:{}}}", files.add(&EmbeddedFile::new(text.as_bytes()))?)
                }
                PortableValue::Text(text) => format!("{name}={text}"),
                PortableValue::Path(file) => format!("{name}={}", files.add(file)?),
                PortableValue::FileUrl(file) => format!("{name}=file:{}", files.add(file)?),
            });
        }
        Ok(SecurityArgs { command_config: None, properties })
    }
}

/// Returns the contents of the file that the setting names, or `None` if it does not name a readable file.
fn embed(key: Key, value: &str) -> Option<PortableValue> {
    let read = |path| tls::read(path).ok().map(|contents| EmbeddedFile::new(&contents));
    match key {
        Key::TrustFile if Path::new(value).is_dir() => Some(PortableValue::Path(ca_bundle(Path::new(value)))),
        Key::TrustFile | Key::StoreFile | Key::CertificateFile | Key::PrivateFile => {
            read(value).map(PortableValue::Path)
        }
        Key::TokenUrl => {
            read(value.strip_prefix("file://").or(value.strip_prefix("file:"))?).map(PortableValue::FileUrl)
        }
        _ => None,
    }
}

fn ca_bundle(dir: &Path) -> EmbeddedFile {
    let mut pem = String::new();
    for certificate in rustls_native_certs::load_certs_from_paths(None, Some(dir)).certs {
        let encoded = BASE64_STANDARD.encode(certificate);
        pem.extend(["-----BEGIN CERTIFICATE-----\n", &encoded, "\n-----END CERTIFICATE-----\n"]);
    }
    EmbeddedFile::new(pem.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_work_without_the_files_that_they_came_from() {
        for trusted in ["ca/ca.pem", "ca"] {
            let dir = tempfile::tempdir().unwrap();
            let path = |name: &str| dir.path().join(name).display().to_string();
            let ca = rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap().cert.pem();
            std::fs::create_dir(path("ca")).unwrap();
            std::fs::write(path("ca/ca.pem"), ca).unwrap();
            std::fs::write(path("password"), "p${env:HOME}\n").unwrap();
            std::fs::write(path("client"), format!("user=me\ntls.ca={}", path(trusted))).unwrap();
            let properties = vec![format!("pass=${{file:{}}}", path("password"))];
            let args = SecurityArgs { command_config: Some(path("client").into()), properties };
            let exported = PortableSettings::export(&args).unwrap();
            drop(dir);

            let mut files = MemoryFiles::default();
            let imported = exported.import(&mut files).unwrap();
            assert_eq!(imported.read().unwrap().access.protocol(), "SASL_SSL");
            let settings = Settings::read(None, &imported.properties).unwrap();
            assert_eq!(settings.get(Key::Password), Some("p${env:HOME}"));
        }
    }
}
