//! Reads SASL users from Bitnami's `KAFKA_CLIENT_USERS` and `KAFKA_CLIENT_PASSWORDS`. The default password of
//! Bitnami's image is publicly known, so Ringlog never uses it.

use auth::jaas::LoginModule;
use auth::sasl::Mechanism;
use auth::scram::{Credential, Hash, ITERATIONS_MIN};
use metadata::{CredentialKey, Credentials};
use uuid::Uuid;

use super::environment::Environment;
use super::implied::ImpliedSettings;

const USERS: &str = "KAFKA_CLIENT_USERS";
const PASSWORDS: &str = "KAFKA_CLIENT_PASSWORDS";
const MECHANISMS: &str = "sasl.enabled.mechanisms";

/// The maximum length of a user name. It is far above any real name, and within the limit for text in a metadata
/// record.
const NAME_BYTES_MAX: usize = 1024;

/// Adds Bitnami's users to the SASL/PLAIN settings, and returns their credentials for the enabled SCRAM mechanisms.
pub(super) fn add(env: &Environment<'_>, settings: &mut ImpliedSettings<'_>) -> Result<Credentials, String> {
    let users = read(env)?;
    if !users.is_empty() || env.bitnami_file("kafka_jaas.conf").is_some() {
        settings.add(MECHANISMS, Some("PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"));
    }
    let options = users.iter().map(|(user, password)| (format!("user_{user}"), password.clone())).collect();
    let module = LoginModule { class: "PlainLoginModule".to_owned(), options };
    settings.add("sasl.jaas.config", (!users.is_empty()).then(|| module.to_setting()));
    let enabled = settings.get(MECHANISMS).unwrap_or_default();
    let mut credentials = Credentials::new();
    for hash in [Hash::Sha256, Hash::Sha512]
        .into_iter()
        .filter(|&hash| enabled.contains(Mechanism::Scram(hash).name()))
    {
        for (user, password) in &users {
            let credential =
                Credential::of_password(hash, password, Uuid::new_v4().as_bytes().to_vec(), ITERATIONS_MIN);
            credentials.insert(CredentialKey { user: user.clone(), hash }, credential);
        }
    }
    Ok(credentials)
}

fn read(env: &Environment<'_>) -> Result<Vec<(String, String)>, String> {
    let list = |variable| -> Result<Vec<String>, String> {
        let text = env.secret(variable)?.unwrap_or_default().replace([',', ';'], " ");
        Ok(text.split_ascii_whitespace().map(str::to_owned).collect())
    };
    let (mut users, passwords) = (list(USERS)?, list(PASSWORDS)?);
    if users.is_empty() && passwords.len() == 1 {
        users.push("user".to_owned());
    }
    if users.len() != passwords.len() {
        return Err(format!(
            "{PASSWORDS} must list one password for each user in {USERS}, separated by commas"
        ));
    }
    if users.iter().any(|user| user.len() > NAME_BYTES_MAX) {
        return Err(format!("a name in {USERS} is longer than {NAME_BYTES_MAX} bytes"));
    }
    Ok(users.into_iter().zip(passwords).collect())
}
