//! Shared by the quota APIs: converts quota entities to and from their wire format.

use std::borrow::Cow;

use metadata::{QuotaEntity, QuotaEntityName};
use wire::ErrorCode;
use wire::describe_client_quotas::Entity;

use crate::node::client::errors::ApiError;

const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const IP: &str = "ip";

/// The maximum length of an entity name, in bytes.
const NAME_BYTES_MAX: usize = 1024;

/// Returns the entity's component of the given type, or `None` if the type is unknown.
pub(crate) fn component<'a>(
    entity: &'a QuotaEntity,
    entity_type: &str,
) -> Option<&'a Option<QuotaEntityName>> {
    match entity_type {
        USER => Some(&entity.user),
        CLIENT_ID => Some(&entity.client_id),
        IP => Some(&entity.ip),
        _ => None,
    }
}

/// Parses an entity from (type, name) pairs. A name of `None` selects the default for that type.
pub(crate) fn parse<'a>(
    parts: impl Iterator<Item = (&'a str, Option<&'a str>)>,
) -> Result<QuotaEntity, ApiError> {
    let invalid = |message: String| Err((ErrorCode::InvalidRequest, message));
    let mut entity = QuotaEntity::default();
    for (entity_type, name) in parts {
        let slot = match entity_type {
            USER => &mut entity.user,
            CLIENT_ID => &mut entity.client_id,
            IP => &mut entity.ip,
            "" => return invalid("entity type must not be empty".to_owned()),
            other => return invalid(format!("Unhandled client quota entity type: {other:.249}")),
        };
        if slot.is_some() {
            return invalid(format!("duplicate entity type {entity_type}"));
        }
        if name.is_some_and(|name| name.len() > NAME_BYTES_MAX) {
            return invalid(format!("{entity_type} name is longer than {NAME_BYTES_MAX} bytes"));
        }
        if name.is_some_and(str::is_empty) {
            return invalid(format!("Empty {entity_type} not supported"));
        }
        *slot = Some(name.map_or(QuotaEntityName::Default, |name| QuotaEntityName::Name(name.to_owned())));
    }
    match &entity {
        QuotaEntity { user: None, client_id: None, ip: None } => {
            invalid("Invalid empty client quota entity".to_owned())
        }
        QuotaEntity { ip: Some(_), user, client_id } if user.is_some() || client_id.is_some() => {
            invalid("Invalid quota entity combination".to_owned())
        }
        QuotaEntity { ip: Some(QuotaEntityName::Name(ip)), .. }
            if ip.parse::<core::net::IpAddr>().is_err() =>
        {
            invalid(format!("{ip} is not a valid IP or resolvable host."))
        }
        _ => Ok(entity),
    }
}

/// Converts an entity to its wire format.
pub(crate) fn to_wire(entity: &QuotaEntity) -> Vec<Entity<'static>> {
    let parts = [(USER, &entity.user), (CLIENT_ID, &entity.client_id), (IP, &entity.ip)];
    let convert = |(entity_type, part): (&'static str, &Option<QuotaEntityName>)| {
        let entity_name = match part.as_ref()? {
            QuotaEntityName::Default => None,
            QuotaEntityName::Name(name) => Some(Cow::Owned(name.clone())),
        };
        Some(Entity { entity_type: Cow::Borrowed(entity_type), entity_name })
    };
    parts.into_iter().filter_map(convert).collect()
}
