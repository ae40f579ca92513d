//! Reads the SASL credentials from the JAAS file that `KAFKA_OPTS` names, as Kafka's tools do.

use anyhow::{Context, Error};
use auth::config_file;
use auth::jaas::LoginModule;
use auth::jvm_options::{JvmOptions, VARIABLE};

const SECTION: &str = "KafkaClient";

/// Returns the JAAS file's client section in the format of `sasl.jaas.config`, or `None` if the JVM `options` name no
/// JAAS file.
pub(super) fn client_login(options: &str) -> anyhow::Result<Option<String>> {
    let options = JvmOptions::parse(options);
    let Some(path) = options.jaas_file() else { return Ok(None) };
    let read = || -> Result<String, String> {
        let sections = LoginModule::sections(&config_file::read_text(path)?)?;
        let mut modules = sections.into_iter().filter(|(name, _)| name == SECTION).flat_map(|(_, all)| all);
        let missing = || format!("it has no {SECTION} section: add one, or set sasl.jaas.config");
        options.to_setting(SECTION, modules.next().ok_or_else(missing)?)
    };
    let context = || format!("cannot use the JAAS file {} (set in {VARIABLE})", path.display());
    read().map(Some).map_err(Error::msg).with_context(context)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_client_section_provides_the_login() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let options = format!("-Dpw=hush -Djava.security.auth.login.config={}", file.path().display());
        let server = b"KafkaServer { PlainLoginModule required username=admin password=\"${unset}\"; };";
        std::fs::write(&file, server).unwrap();
        assert!(format!("{:#}", client_login(&options).unwrap_err()).contains("no KafkaClient section"));

        std::fs::write(&file, b"KafkaClient { PlainLoginModule required username=\"j\xf6rg\"; };").unwrap();
        assert!(format!("{:#}", client_login(&options).unwrap_err()).contains("line 1 is not UTF-8"));

        let client = "KafkaClient { PlainLoginModule required username=\"jörg\" password=\"${pw}\"; };";
        std::fs::write(&file, [&server[..], client.as_bytes()].concat()).unwrap();
        let module = LoginModule::parse(&client_login(&options).unwrap().unwrap()).unwrap();
        assert_eq!((module.option("username"), module.option("password")), (Some("jörg"), Some("hush")));
    }
}
