//! Converts the JAAS file that `KAFKA_OPTS` names, or Bitnami's `kafka_jaas.conf`, into settings.
//!
//! The section `KafkaServer` becomes `sasl.jaas.config`. A section `LISTENER.KafkaServer` replaces it for that listener.

use std::collections::BTreeMap;
use std::path::Path;

use auth::config_file;
use auth::jaas::LoginModule;
use auth::jvm_options::{self, JvmOptions};

use super::InvalidConfig;
use super::container::Environment;

pub(super) const SETTING: &str = "sasl.jaas.config";

/// The login modules whose options the broker reads.
const MODULES: [&str; 2] = ["PlainLoginModule", "OAuthBearerLoginModule"];

#[derive(Default)]
pub(super) struct JaasFile {
    pub(super) settings: BTreeMap<String, String>,
    /// The reason why the JAAS file could not be read. This error alone does not fail startup, because `KAFKA_OPTS`
    /// may be meant for Kafka's tools.
    pub(super) read_error: Option<String>,
}

pub(super) fn read(env: &Environment<'_>) -> Result<JaasFile, InvalidConfig> {
    let options = JvmOptions::parse(env.get(jvm_options::VARIABLE).unwrap_or_default());
    let Some(path) = options.jaas_file().map(Path::to_owned).or_else(|| env.bitnami_file("kafka_jaas.conf"))
    else {
        return Ok(JaasFile::default());
    };
    match config_file::read_text(&path) {
        Ok(text) => settings(&text, &options)
            .map(|settings| JaasFile { settings, read_error: None })
            .map_err(|reason| InvalidConfig(format!("invalid JAAS file {}: {reason}", path.display()))),
        Err(reason) => {
            let source = if options.jaas_file().is_some() { " (set in KAFKA_OPTS)" } else { "" };
            Ok(JaasFile {
                read_error: Some(format!("the JAAS file {reason}{source}")),
                ..JaasFile::default()
            })
        }
    }
}

fn settings(text: &str, options: &JvmOptions<'_>) -> Result<BTreeMap<String, String>, String> {
    let mut settings = BTreeMap::new();
    for (section, mut modules) in LoginModule::sections(text)? {
        let name = match section.strip_suffix(".KafkaServer") {
            // Kafka ignores a section whose listener name is not in lower case. Neither using nor ignoring the
            // section is safe, so reject it.
            Some(listener) if listener != listener.to_ascii_lowercase() => {
                return Err(format!("write the listener name of the section {section} in lower case"));
            }
            Some(listener) => format!("listener.name.{listener}.{SETTING}"),
            None if section == "KafkaServer" => SETTING.to_owned(),
            None => continue,
        };
        modules.retain(|module| MODULES.contains(&module.class.as_str()));
        let entries = modules.into_iter().map(|module| options.to_setting(&section, module));
        if settings.insert(name, entries.collect::<Result<_, _>>()?).is_some() {
            return Err(format!("the section {section} appears twice"));
        }
    }
    Ok(settings)
}
