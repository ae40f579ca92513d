//! Connection profiles: named client property files in the user's configuration directory.

use std::fs::{self, DirBuilder};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use java_properties::PropertiesWriter;
use tempfile::NamedTempFile;

use super::names::{self, Key};
use super::secrets;
use super::settings::parse_flag;

const NAME_BYTES_MAX: usize = 100;
const EXTENSION: &str = ".properties";

/// The file that names the current profile.
const CURRENT: &str = "current";

/// The settings whose values are paths.
const PATH_KEYS: [Key; 4] = [Key::TrustFile, Key::StoreFile, Key::CertificateFile, Key::PrivateFile];

/// The settings of one profile. References such as `${env:NAME}` stay unresolved.
#[derive(Default)]
pub struct ProfileSettings(Vec<(String, String)>);

impl ProfileSettings {
    /// Reads a client property file.
    ///
    /// # Errors
    /// The file is unreadable or malformed.
    pub fn read(path: &Path) -> anyhow::Result<ProfileSettings> {
        let mut settings = ProfileSettings::default();
        for (name, value) in secrets::properties(path)? {
            settings.insert(&name, &value)?;
        }
        Ok(settings)
    }

    /// Applies `NAME=VALUE`, replacing the setting under any of its names.
    ///
    /// # Errors
    /// The setting is unknown.
    pub fn set(&mut self, assignment: &str) -> anyhow::Result<()> {
        let assignment = secrets::as_typed(assignment);
        parse_flag(&assignment)?.map_or(Ok(()), |(_, name, value)| self.insert(name, value))
    }

    fn insert(&mut self, name: &str, value: &str) -> anyhow::Result<()> {
        let (key, mut value) = (names::key(name), value.to_owned());
        // Store absolute paths, because a profile can be used from any working directory.
        if key.is_some_and(|key| PATH_KEYS.contains(&key)) && Path::new(&value).exists() {
            value = std::path::absolute(&value)?.to_string_lossy().into_owned();
        }
        self.0.retain(|(other, _)| other != name && (key.is_none() || names::key(other) != key));
        self.0.push((name.to_owned(), value));
        Ok(())
    }

    /// The bootstrap brokers as they were entered.
    #[must_use]
    pub fn brokers(&self) -> Option<&str> {
        self.0.iter().find(|(name, _)| names::key(name) == Some(Key::Brokers)).map(|(_, value)| &**value)
    }

    /// Returns the settings for display, with secrets hidden. The values of unknown settings are hidden too, because
    /// they may be secrets for another client.
    pub fn redacted(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| {
            let is_hidden = names::is_secret(name) || names::key(name).is_none();
            (names::displayed(name), if is_hidden { "[hidden]" } else { value })
        })
    }
}

/// The directory that holds a user's profiles.
#[derive(Debug)]
pub struct ProfileStore(PathBuf);

impl ProfileStore {
    /// Returns the current user's profile store, at `$XDG_CONFIG_HOME/ringlog/profiles` or
    /// `~/.config/ringlog/profiles`.
    ///
    /// # Errors
    /// The user has no home directory.
    pub fn of_user() -> anyhow::Result<ProfileStore> {
        let configured = std::env::var_os("XDG_CONFIG_HOME").map(PathBuf::from);
        let default = std::env::home_dir().map(|home| home.join(".config"));
        let base = configured.into_iter().chain(default).find(|path| path.is_absolute());
        Ok(ProfileStore(base.context("profiles need HOME or XDG_CONFIG_HOME")?.join("ringlog/profiles")))
    }

    /// The names of all profiles, sorted.
    ///
    /// # Errors
    /// The directory is unreadable.
    pub fn names(&self) -> anyhow::Result<Vec<String>> {
        let entries = match fs::read_dir(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.with_context(|| format!("cannot list {}", self.0.display()))?,
        };
        let mut names = Vec::new();
        for entry in entries {
            names.extend(entry?.file_name().to_string_lossy().strip_suffix(EXTENSION).map(str::to_owned));
        }
        names.sort();
        Ok(names)
    }

    /// The file of an existing profile.
    ///
    /// # Errors
    /// The profile does not exist.
    pub fn path(&self, name: &str) -> anyhow::Result<PathBuf> {
        let path = self.0.join(file_name(name)?);
        ensure!(path.exists(), "profile {name} does not exist; see `ringlog profile list`");
        Ok(path)
    }

    /// The name of the current profile, if any.
    ///
    /// # Errors
    /// A profile is selected, but its name is unreadable.
    pub fn current(&self) -> anyhow::Result<Option<String>> {
        let path = self.0.join(CURRENT);
        // An inaccessible home directory, as after `su`, counts as having no profiles.
        if !path.exists() {
            return Ok(None);
        }
        let name = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
        Ok(Some(name.trim().to_owned()).filter(|name| !name.is_empty()))
    }

    /// Selects the current profile, or none.
    ///
    /// # Errors
    /// The profile does not exist, or the directory is not writable.
    pub fn select(&self, name: Option<&str>) -> anyhow::Result<()> {
        name.map(|name| self.path(name)).transpose()?;
        self.replace(CURRENT, name.unwrap_or_default().as_bytes())
    }

    /// Creates or replaces a profile.
    ///
    /// # Errors
    /// The name is invalid, or the directory is not writable.
    pub fn save(&self, name: &str, settings: &ProfileSettings) -> anyhow::Result<()> {
        let mut bytes = Vec::new();
        let mut writer = PropertiesWriter::new_with_encoding(&mut bytes, encoding_rs::UTF_8);
        for (name, value) in &settings.0 {
            writer.write(name, value)?;
        }
        writer.finish()?;
        self.replace(&file_name(name)?, &bytes)
    }

    /// Deletes a profile, and deselects it if it is current.
    ///
    /// # Errors
    /// The profile does not exist, or the directory is not writable.
    pub fn delete(&self, name: &str) -> anyhow::Result<()> {
        let path = self.path(name)?;
        if self.current()?.as_deref() == Some(name) {
            self.select(None)?;
        }
        fs::remove_file(&path).with_context(|| format!("cannot delete {}", path.display()))
    }

    /// Atomically replaces a file in the profile directory. Only the user can read the new file.
    fn replace(&self, file_name: &str, bytes: &[u8]) -> anyhow::Result<()> {
        let path = self.0.join(file_name);
        let write = || -> std::io::Result<()> {
            DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
            let mut file = NamedTempFile::new_in(&self.0)?;
            file.write_all(bytes)?;
            file.as_file().sync_all()?;
            file.persist(&path)?;
            Ok(())
        };
        write().with_context(|| format!("cannot write {}", path.display()))
    }
}

fn file_name(profile: &str) -> anyhow::Result<String> {
    let is_valid = profile.starts_with(char::is_alphanumeric)
        && profile.chars().all(|c| c.is_alphanumeric() || "._-".contains(c));
    if !is_valid || profile.len() > NAME_BYTES_MAX {
        bail!(
            "invalid profile name {profile:?}: use up to {NAME_BYTES_MAX} letters, digits, '.', '_' and '-', \
             starting with a letter or digit"
        );
    }
    Ok(format!("{profile}{EXTENSION}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_survive_saving_and_replace_their_aliases() {
        let dir = tempfile::tempdir().unwrap();
        let (store, mut settings) = (ProfileStore(dir.path().join("profiles")), ProfileSettings::default());
        let password = "a\\b = #é🔑\nbrokers=other";
        for assignment in ["sasl.password=old", &format!("pass={password}"), "tls.ca=Cargo.toml"] {
            settings.set(assignment).unwrap();
        }
        store.save("prod", &settings).unwrap();
        let saved = secrets::properties(&store.path("prod").unwrap()).unwrap();
        assert_eq!(saved.len(), 2);
        assert_eq!(saved[0].1, password);
        assert!(Path::new(&saved[1].1).is_absolute());
        assert!(store.save("../prod", &settings).is_err());
    }
}
