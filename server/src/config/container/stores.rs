//! Finds key stores, trust stores and their passwords at the paths where Kafka's container images expect them.

use std::path::{Path, PathBuf};

use auth::config_file;

use super::environment::Environment;
use super::implied::ImpliedSettings;

/// The directory in which the Apache and Confluent images look for the files that the `*_FILENAME` and
/// `*_CREDENTIALS` variables name.
const SECRETS_DIR: &str = "etc/kafka/secrets";

pub(super) fn add(env: &Environment<'_>, settings: &mut ImpliedSettings<'_>) -> Result<(), String> {
    let has_keys = ["ssl.keystore.location", "ssl.keystore.key"]
        .iter()
        .any(|name| !settings.for_any_listener(name).is_empty());
    if !has_keys {
        add_bitnami(env, settings)?;
    }
    add_secrets(env, settings, "keystore", &["keystore", "key"])?;
    if settings.for_any_listener("ssl.client.auth").iter().any(|mode| *mode != "none") {
        add_secrets(env, settings, "truststore", &["truststore"])?;
    }
    Ok(())
}

fn add_secrets(
    env: &Environment<'_>,
    settings: &mut ImpliedSettings<'_>,
    store: &str,
    passwords: &[&str],
) -> Result<(), String> {
    let locate = |subject: &str, suffix: &str| {
        let variable = format!("KAFKA_SSL_{}_{suffix}", subject.to_ascii_uppercase());
        let path = env.root.join(SECRETS_DIR).join(env.get(&variable)?.trim_start_matches('/'));
        Some((variable, path))
    };
    let location = format!("ssl.{store}.location");
    // If the store's location is set explicitly, tolerate missing files. The `*_FILENAME` and `*_CREDENTIALS`
    // variables are then often leftovers.
    let is_optional = !settings.for_any_listener(&location).is_empty();
    let find = |subject: &str, suffix: &str| match locate(subject, suffix) {
        Some((_, path)) if path.exists() => Ok(Some(path)),
        Some((variable, path)) if !is_optional => Err(format!(
            "{variable} names {}, which is missing or inaccessible: mount the file there",
            path.display()
        )),
        _ => Ok(None),
    };
    settings.add(&location, find(store, "FILENAME")?.as_deref().map(Path::to_string_lossy));
    for subject in passwords {
        let name = format!("ssl.{subject}.password");
        if settings.get(&name).is_none() {
            settings.add(
                &name,
                find(subject, "CREDENTIALS")?.as_deref().map(config_file::read_value).transpose()?,
            );
        }
    }
    Ok(())
}

fn add_bitnami(env: &Environment<'_>, settings: &mut ImpliedSettings<'_>) -> Result<(), String> {
    let is_pem = env.get("KAFKA_TLS_TYPE").is_some_and(|format| format.eq_ignore_ascii_case("PEM"));
    let extension = if is_pem { "pem" } else { "jks" };
    let find = |store: &str| env.bitnami_file(&format!("certs/kafka.{store}.{extension}"));
    let Some(keys) = find("keystore") else { return Ok(()) };
    if is_pem {
        settings.add("ssl.keystore.certificate.chain", Some(config_file::read_text(&keys)?));
        settings.add("ssl.keystore.key", Some(config_file::read_text(&keys.with_extension("key"))?));
    } else {
        settings.add("ssl.keystore.location", Some(keys.to_string_lossy()));
    }
    let trusted = env.get("KAFKA_TLS_TRUSTSTORE_FILE").map(PathBuf::from).or_else(|| find("truststore"));
    settings.add("ssl.truststore.location", trusted.as_deref().map(Path::to_string_lossy));
    let password = env.secret("KAFKA_CERTIFICATE_PASSWORD")?;
    for name in ["ssl.key.password", "ssl.keystore.password", "ssl.truststore.password"] {
        settings.add(name, password.as_deref());
    }
    // Unlike Kafka, Bitnami's image requires client certificates by default.
    settings.add("ssl.client.auth", Some("required"));
    for (_, name, mode) in env.client_auth() {
        settings.add(&name, Some(mode));
    }
    Ok(())
}
