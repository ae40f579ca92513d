//! Parses the Java system properties in `KAFKA_OPTS`. They give the path of the JAAS file and the values of its
//! placeholders.

use std::collections::BTreeMap;
use std::path::Path;

use crate::config_provider::expand;
use crate::jaas::LoginModule;

/// The environment variable that holds the options.
pub const VARIABLE: &str = "KAFKA_OPTS";

/// The `-DNAME=VALUE` options. They may hold secrets, so there is no `Debug`.
pub struct JvmOptions<'a>(BTreeMap<&'a str, &'a str>);

impl<'a> JvmOptions<'a> {
    /// Parses the value of [`VARIABLE`], skipping all other options.
    #[must_use]
    pub fn parse(options: &'a str) -> Self {
        Self(
            options
                .split_whitespace()
                .filter_map(|option| option.strip_prefix("-D")?.split_once('='))
                .collect(),
        )
    }

    /// The path of the JAAS file.
    #[must_use]
    pub fn jaas_file(&self) -> Option<&'a Path> {
        let path: &'a str = self.0.get("java.security.auth.login.config")?;
        // Java also accepts `==PATH` and a file URL.
        Some(Path::new(path.trim_start_matches('=').trim_start_matches("file:")))
    }

    /// Converts an entry of the JAAS file to a value of `sasl.jaas.config`. As in Java, `${NAME}` is replaced by a system
    /// property. Placeholders of config providers are kept.
    ///
    /// # Errors
    /// A system property is not set.
    pub fn to_setting(&self, section: &str, mut module: LoginModule) -> Result<String, String> {
        for (option, value) in &mut module.options {
            *value = expand(value, |name| match self.0.get(name) {
                Some(value) => Ok(Some((*value).to_owned())),
                None if name.contains(':') => Ok(None),
                None => {
                    Err(format!("{option} in {section} uses a system property that {VARIABLE} does not set"))
                }
            })?;
        }
        Ok(module.to_setting())
    }
}
