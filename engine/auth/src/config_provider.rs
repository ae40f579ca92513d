//! Parses the `${ALIAS:REFERENCE}` placeholders of Kafka's config providers (KIP-421), for the broker and the tools.
//!
//! This module finds the placeholders and returns the location of each value. The caller reads the value from there.

use std::path::{Path, PathBuf};

/// One of Kafka's built-in providers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConfigProvider {
    /// `${env:NAME}`.
    Env,
    /// `${file:PATH:KEY}`, or `${file:PATH}` for a whole file.
    File,
    /// `${dir:PATH:FILE}`.
    Directory,
}

/// Where the value of a placeholder is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ValueLocation<'a> {
    /// In this environment variable.
    Variable(&'a str),
    /// The value is the contents of this file, without the trailing line break.
    File(PathBuf),
    /// In this properties file, under this key.
    Property(PathBuf, &'a str),
}

impl ConfigProvider {
    /// Returns the provider for a built-in alias, such as `env`, which can be used without being declared.
    #[must_use]
    pub fn from_alias(alias: &str) -> Option<ConfigProvider> {
        match alias {
            "env" => Some(ConfigProvider::Env),
            "file" => Some(ConfigProvider::File),
            "dir" => Some(ConfigProvider::Directory),
            _ => None,
        }
    }

    /// The provider for a Java class name.
    #[must_use]
    pub fn from_class(class: &str) -> Option<ConfigProvider> {
        match class.strip_prefix("org.apache.kafka.common.config.provider.")? {
            "EnvVarConfigProvider" => Some(ConfigProvider::Env),
            "FileConfigProvider" => Some(ConfigProvider::File),
            "DirectoryConfigProvider" => Some(ConfigProvider::Directory),
            _ => None,
        }
    }

    /// Interprets the part of a placeholder after its alias.
    #[must_use]
    pub fn locate(self, reference: &str) -> ValueLocation<'_> {
        match (self, reference.rsplit_once(':')) {
            (ConfigProvider::Env, Some(("", name))) => ValueLocation::Variable(name),
            (ConfigProvider::Env, _) => ValueLocation::Variable(reference),
            (ConfigProvider::Directory, Some((path, file))) => {
                ValueLocation::File(Path::new(path).join(file))
            }
            (ConfigProvider::File, Some((path, key))) => ValueLocation::Property(path.into(), key),
            (_, None) => ValueLocation::File(reference.into()),
        }
    }
}

/// Replaces each `${TEXT}` with the result of `look_up(TEXT)`. A placeholder stays unchanged if the result is `None`.
/// Replacements are not expanded again.
///
/// # Errors
/// The first error of `look_up`.
pub fn expand<E>(value: &str, look_up: impl Fn(&str) -> Result<Option<String>, E>) -> Result<String, E> {
    let mut out = String::new();
    for piece in value.split_inclusive('}') {
        if let Some((before, text)) = piece.strip_suffix('}').and_then(|piece| piece.rsplit_once("${"))
            && let Some(replacement) = look_up(text)?
        {
            out.extend([before, &replacement]);
        } else {
            out.push_str(piece);
        }
    }
    Ok(out)
}
