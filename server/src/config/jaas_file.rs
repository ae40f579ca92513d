//! Users of PLAIN where most installations of Kafka have them: in the JAAS file that `KAFKA_OPTS` names.

use auth::jaas::LoginModule;
use engine::config::{Layer, Origin};

use super::Refused;

/// The entry of PLAIN in its section `KafkaServer`, as `sasl.jaas.config`.
pub(super) fn layer(env: &[(String, String)]) -> Result<Option<Layer>, Refused> {
    let mut options =
        env.iter().filter(|(name, _)| name == "KAFKA_OPTS").flat_map(|(_, all)| all.split_whitespace());
    let path = options.find_map(|option| option.strip_prefix("-Djava.security.auth.login.config="));
    // The variable may be meant for Kafka's tools. A listener that misses its users says so.
    let Some((path, Ok(text))) = path.map(|path| (path, std::fs::read_to_string(path))) else {
        return Ok(None);
    };
    let entry = LoginModule::in_file(&text, "KafkaServer", "PlainLoginModule");
    let entry =
        entry.map_err(|why| Refused(format!("the JAAS file {path}, which KAFKA_OPTS names: {why}")))?;
    Ok(entry.map(|entry| Layer {
        origin: Origin::File,
        values: [("sasl.jaas.config".to_owned(), entry.to_owned())].into(),
    }))
}
