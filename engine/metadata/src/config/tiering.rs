//! The broker settings of tiered storage.

use std::time::Duration;

use super::def::ConfigError;
use super::security::RedactedString;

const URL: &str = "tiering.url";
const ACCESS_KEY: &str = "tiering.access_key_id";
const SECRET_KEY: &str = "tiering.secret_access_key";
pub(super) const SYSTEM_ENABLE: &str = "remote.log.storage.system.enable";

/// The object store of a broker, and how the broker uses it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TieringSettings {
    /// `tiering.url`. Tiered storage is off without it.
    pub url: Option<String>,
    /// `tiering.endpoint`.
    pub endpoint: Option<String>,
    /// `tiering.region`.
    pub region: Option<String>,
    /// `tiering.access_key_id`.
    pub access_key_id: Option<String>,
    /// `tiering.secret_access_key`.
    pub secret_access_key: Option<RedactedString>,
    /// `tiering.delete_delay_ms`.
    pub delete_delay: Duration,
    /// `remote.log.manager.task.interval.ms`.
    pub task_interval: Duration,
    /// `remote.list.offsets.request.timeout.ms`.
    pub list_offsets_timeout: Duration,
    /// `memory.tiering_bytes`, for all cores together. `None` selects a share of the memory limit.
    pub memory_bytes: Option<u64>,
}

impl TieringSettings {
    /// `text` returns a setting's validated value or its default.
    pub(super) fn parse<'a>(text: impl Fn(&str) -> Option<&'a str>) -> Result<TieringSettings, ConfigError> {
        let given = |name: &str| text(name).filter(|value| !value.is_empty()).map(str::to_owned);
        let number = |name: &str| -> u64 {
            text(name)
                .and_then(|value| value.parse().ok())
                .expect("validated against the setting's definition")
        };
        let settings = TieringSettings {
            url: given(URL),
            endpoint: given("tiering.endpoint"),
            region: given("tiering.region"),
            access_key_id: given(ACCESS_KEY),
            secret_access_key: given(SECRET_KEY).map(RedactedString),
            delete_delay: Duration::from_millis(number("tiering.delete_delay_ms")),
            task_interval: Duration::from_millis(number("remote.log.manager.task.interval.ms")),
            list_offsets_timeout: Duration::from_millis(number("remote.list.offsets.request.timeout.ms")),
            memory_bytes: Some(number("memory.tiering_bytes")).filter(|&bytes| bytes > 0),
        };
        if settings.access_key_id.is_some() != settings.secret_access_key.is_some() {
            let reason = format!("set both {ACCESS_KEY} and {SECRET_KEY}, or neither");
            return Err(ConfigError::new(ACCESS_KEY, "(withheld)", reason));
        }
        // Checked here and not by the definitions, whose errors would repeat the password.
        for (name, value) in [(URL, &settings.url), ("tiering.endpoint", &settings.endpoint)] {
            if value.as_deref().is_some_and(has_credentials) {
                let reason = format!(
                    "the URL must not contain credentials or a query; use {ACCESS_KEY} and {SECRET_KEY}"
                );
                return Err(ConfigError::new(name, "(withheld)", reason));
            }
        }
        if let Some(url) = settings.url.as_deref().filter(|url| !is_store_url(url)) {
            return Err(ConfigError::new(
                URL,
                url,
                "expected s3://BUCKET, s3://BUCKET/PREFIX or file:///PATH",
            ));
        }
        let is_http = |url: &&str| url.starts_with("http://") || url.starts_with("https://");
        if let Some(url) = settings.endpoint.as_deref().filter(|url| !is_http(url)) {
            return Err(ConfigError::new(
                "tiering.endpoint",
                url,
                "expected a URL that starts with https:// or http://",
            ));
        }
        Ok(settings)
    }

    /// Rejects a URL if Kafka's switch was explicitly turned off. `value` is the switch's configured value.
    pub(super) fn check_switch(&self, value: Option<&str>) -> Result<(), ConfigError> {
        match value.filter(|value| self.url.is_some() && value.eq_ignore_ascii_case("false")) {
            Some(value) => Err(ConfigError::new(
                SYSTEM_ENABLE,
                value,
                format!("{URL} enables tiered storage; remove one of the two"),
            )),
            None => Ok(()),
        }
    }
}

fn has_credentials(url: &str) -> bool {
    !url.starts_with("file://") && url.contains(['@', '?'])
}

fn is_store_url(url: &str) -> bool {
    let is_bucket = url.strip_prefix("s3://").is_some_and(|rest| !rest.is_empty() && !rest.starts_with('/'));
    is_bucket || url.strip_prefix("file:///").is_some_and(|path| !path.is_empty())
}

#[cfg(test)]
mod tests {
    use crate::config::{BrokerSettings, ConfigError, Layer, Origin};

    fn parse(values: &[(&str, &str)]) -> Result<BrokerSettings, ConfigError> {
        let values = values.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        BrokerSettings::parse(&[Layer { origin: Origin::File, values }])
    }

    #[test]
    fn the_url_alone_enables_tiered_storage() {
        assert_eq!(parse(&[("tiering.url", "s3://b/p")]).unwrap().tiering.url.as_deref(), Some("s3://b/p"));
        assert_eq!(parse(&[("remote.log.storage.system.enable", "true")]).unwrap().tiering.url, None);
        assert!(
            parse(&[("tiering.url", "file:///t"), ("remote.log.storage.system.enable", "false")]).is_err()
        );
    }

    #[test]
    fn malformed_urls_are_rejected_without_repeating_secrets() {
        for url in ["b", "s3://", "s3:///p", "file://t", "gs://b", "s3://key:hunter2@b", "s3://b?key=hunter2"]
        {
            let error = parse(&[("tiering.url", url)]).unwrap_err();
            assert!(error.name == "tiering.url" && !error.to_string().contains("hunter2"), "{error}");
        }
        assert!(parse(&[("tiering.secret_access_key", "hunter2")]).is_err());
    }
}
