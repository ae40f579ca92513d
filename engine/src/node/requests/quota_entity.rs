//! What the APIs of quotas share: whom a quota is for, in Kafka's words.

use std::borrow::Cow;

use wire::ErrorCode;
use wire::describe_client_quotas::Entity;

use super::errors::Fault;
use crate::metadata::{QuotaEntity, Quoted};

const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const IP: &str = "ip";

/// The longest name, in bytes.
const NAME_BYTES_MAX: usize = 1024;

/// The part of an entity that a word names.
pub(crate) fn part<'a>(entity: &'a QuotaEntity, word: &str) -> Option<&'a Option<Quoted>> {
    match word {
        USER => Some(&entity.user),
        CLIENT_ID => Some(&entity.client_id),
        IP => Some(&entity.ip),
        _ => None,
    }
}

/// An entity by its parts, each a word and a name; none is the default.
pub(crate) fn parse<'a>(
    parts: impl Iterator<Item = (&'a str, Option<&'a str>)>,
) -> Result<QuotaEntity, Fault> {
    let invalid = |message: String| Err((ErrorCode::InvalidRequest, message));
    let mut entity = QuotaEntity::default();
    for (word, name) in parts {
        let slot = match word {
            USER => &mut entity.user,
            CLIENT_ID => &mut entity.client_id,
            IP => &mut entity.ip,
            "" => return invalid("an entity type is empty".to_owned()),
            other => return invalid(format!("Unhandled client quota entity type: {other:.249}")),
        };
        if slot.is_some() {
            return invalid(format!("entity type {word} is named twice"));
        }
        if name.is_some_and(|name| name.is_empty() || name.len() > NAME_BYTES_MAX) {
            return invalid(format!("Empty {word} not supported"));
        }
        *slot = Some(name.map_or(Quoted::Default, |name| Quoted::Name(name.to_owned())));
    }
    match &entity {
        QuotaEntity { user: None, client_id: None, ip: None } => {
            invalid("Invalid empty client quota entity".to_owned())
        }
        QuotaEntity { ip: Some(_), user, client_id } if user.is_some() || client_id.is_some() => {
            invalid("Invalid quota entity combination".to_owned())
        }
        QuotaEntity { ip: Some(Quoted::Name(ip)), .. } if ip.parse::<core::net::IpAddr>().is_err() => {
            invalid(format!("{ip} is not a valid IP or resolvable host."))
        }
        _ => Ok(entity),
    }
}

/// Its parts, as answers have them.
pub(crate) fn told(entity: &QuotaEntity) -> Vec<Entity<'static>> {
    let parts = [(USER, &entity.user), (CLIENT_ID, &entity.client_id), (IP, &entity.ip)];
    let told = |(word, part): (&'static str, &Option<Quoted>)| {
        let entity_name = match part.as_ref()? {
            Quoted::Default => None,
            Quoted::Name(name) => Some(Cow::Owned(name.clone())),
        };
        Some(Entity { entity_type: Cow::Borrowed(word), entity_name })
    };
    parts.into_iter().filter_map(told).collect()
}
