//! Derives the SASL mechanism and credentials from the client settings.

use anyhow::{Context, anyhow, bail, ensure};
use auth::jaas::LoginModule;
use auth::sasl::{Mechanism, Secret};
use auth::scram::Hash;

use super::names::Key;
use super::settings::Settings;
use crate::connection_config::{Credentials, Sasl};

pub(super) fn login(settings: &Settings) -> anyhow::Result<Sasl> {
    let module = settings.get(Key::Jaas).map(LoginModule::parse).transpose();
    let module = module.map_err(|why| anyhow!("sasl.jaas.config: {why}"))?.unwrap_or_default();
    let mechanism = mechanism(settings, &module)?;
    let credentials = match mechanism {
        Mechanism::OAuthBearer => token(settings)?,
        Mechanism::Plain | Mechanism::Scram(_) => Credentials::Given(password(settings, &module, mechanism)?),
    };
    Ok(Sasl { mechanism, credentials })
}

fn mechanism(settings: &Settings, module: &LoginModule) -> anyhow::Result<Mechanism> {
    let name = match (settings.get(Key::Mechanism), module.class.as_str()) {
        (Some(name), _) => name,
        (None, "Krb5LoginModule") => "GSSAPI",
        (None, "PlainLoginModule") => return Ok(Mechanism::Plain),
        (None, "OAuthBearerLoginModule") => return Ok(Mechanism::OAuthBearer),
        _ if settings.has_any(&[Key::Token, Key::TokenUrl]) => return Ok(Mechanism::OAuthBearer),
        // Default to SCRAM, as rpk does. PLAIN would reveal the password to any server that accepts the connection.
        _ => return Ok(Mechanism::Scram(Hash::Sha256)),
    };
    Mechanism::named(&name.to_ascii_uppercase()).with_context(|| {
        format!(
            "unsupported SASL mechanism {name}; use one of {}",
            Mechanism::ALL.map(Mechanism::name).join(", ")
        )
    })
}

fn password(settings: &Settings, module: &LoginModule, mechanism: Mechanism) -> anyhow::Result<Secret> {
    let of = |key, option| settings.get(key).or(module.option(option)).map(str::to_owned);
    let (Some(user), Some(password)) = (of(Key::User, "username"), of(Key::Password, "password")) else {
        bail!("{} needs a user and a password: -X user=NAME -X 'pass=${{env:VARIABLE}}'", mechanism.name());
    };
    let in_module = module.option("tokenauth").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let is_token = settings.switch(Key::TokenAuth)?.unwrap_or(in_module);
    ensure!(!is_token || mechanism != Mechanism::Plain, "delegation tokens require SCRAM, not PLAIN");
    Ok(Secret::Password { user, password, is_token })
}

fn token(settings: &Settings) -> anyhow::Result<Credentials> {
    let as_password = settings.get(Key::Password).map(|text| text.strip_prefix("token:").unwrap_or(text));
    let file =
        settings.get(Key::TokenUrl).and_then(|url| url.strip_prefix("file://").or(url.strip_prefix("file:")));
    match (settings.get(Key::Token), file, as_password) {
        (Some(token), ..) | (None, None, Some(token)) => {
            Ok(Credentials::Given(Secret::Token(token.trim().to_owned())))
        }
        (None, Some(path), _) => Ok(Credentials::TokenFile(path.into())),
        (None, None, None) => bail!(
            "OAUTHBEARER needs a token and cannot fetch one from an issuer; use -X \
             'token=${{env:VARIABLE}}', or -X sasl.oauthbearer.token.endpoint.url=file:PATH"
        ),
    }
}
