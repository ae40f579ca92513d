//! Converts the JAAS file that `KAFKA_OPTS` names into settings.
//!
//! The section `KafkaServer` becomes `sasl.jaas.config`. A section `LISTENER.KafkaServer` replaces it for that listener.

use std::collections::BTreeMap;
use std::path::Path;

use auth::config_provider::expand;
use auth::jaas::LoginModule;

use super::{InvalidConfig, file};

pub(super) const SETTING: &str = "sasl.jaas.config";

/// The login modules whose options the broker reads.
const MODULES: [&str; 2] = ["PlainLoginModule", "OAuthBearerLoginModule"];

#[derive(Default)]
pub(super) struct JaasFile {
    pub(super) settings: BTreeMap<String, String>,
    /// Why the file could not be read. That alone does not stop the start, because `KAFKA_OPTS` may be meant for Kafka's tools.
    pub(super) read_error: Option<String>,
}

pub(super) fn read(env: &[(String, String)]) -> Result<JaasFile, InvalidConfig> {
    let options =
        env.iter().filter(|(name, _)| name == "KAFKA_OPTS").flat_map(|(_, all)| all.split_whitespace());
    let properties: BTreeMap<&str, &str> =
        options.filter_map(|option| option.strip_prefix("-D")?.split_once('=')).collect();
    let Some(path) = properties.get("java.security.auth.login.config") else {
        return Ok(JaasFile::default());
    };
    // Java also accepts `==PATH` and a file URL.
    let path = path.trim_start_matches('=').trim_start_matches("file:");
    match file::read_text(Path::new(path)) {
        Ok(text) => {
            settings(&text, &properties).map(|settings| JaasFile { settings, read_error: None }).map_err(
                |reason| InvalidConfig(format!("invalid JAAS file {path} (set in KAFKA_OPTS): {reason}")),
            )
        }
        Err(reason) => {
            Ok(JaasFile { read_error: Some(format!("the JAAS file {reason}")), ..JaasFile::default() })
        }
    }
}

fn settings(text: &str, properties: &BTreeMap<&str, &str>) -> Result<BTreeMap<String, String>, String> {
    let mut settings = BTreeMap::new();
    for (section, mut modules) in LoginModule::sections(text)? {
        let name = match section.strip_suffix(".KafkaServer") {
            // Kafka skips such a section, so neither using nor skipping it is safe.
            Some(listener) if listener != listener.to_ascii_lowercase() => {
                return Err(format!("write the listener name of the section {section} in lower case"));
            }
            Some(listener) => format!("listener.name.{listener}.{SETTING}"),
            None if section == "KafkaServer" => SETTING.to_owned(),
            None => continue,
        };
        modules.retain(|module| MODULES.contains(&module.class.as_str()));
        for (option, value) in modules.iter_mut().flat_map(|module| &mut module.options) {
            // Java replaces `${NAME}` by a system property. Placeholders of config providers are resolved later.
            *value = expand(value, |name| match properties.get(name) {
                Some(value) => Ok(Some((*value).to_owned())),
                None if name.contains(':') => Ok(None),
                None => {
                    Err(format!("{option} in {section} uses a system property that KAFKA_OPTS does not set"))
                }
            })?;
        }
        if settings.insert(name, modules.iter().map(LoginModule::to_setting).collect()).is_some() {
            return Err(format!("the section {section} appears twice"));
        }
    }
    Ok(settings)
}
