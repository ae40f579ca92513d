//! The security metadata: ACLs, SCRAM credentials and client quotas.

use std::collections::BTreeMap;

use auth::scram::{Credential, Hash};

use super::bytes::{Malformed, Reader, put_string};

macro_rules! coded {
    ($(#[$doc:meta])* $name:ident { $($(#[$of:meta])* $item:ident = $code:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        #[repr(i8)]
        pub enum $name {
            $($(#[$of])* $item = $code,)*
        }

        impl $name {
            /// Every variant.
            pub const ALL: &'static [$name] = &[$($name::$item,)*];

            /// Returns the variant with this Kafka protocol code.
            #[must_use]
            pub fn from_code(code: i8) -> Option<$name> {
                $name::ALL.iter().copied().find(|item| *item as i8 == code)
            }
        }
    };
}

coded! {
    /// The type of resource that an ACL applies to, with Kafka's protocol codes.
    ResourceType {
        /// A topic.
        Topic = 2,
        /// A group.
        Group = 3,
        /// The cluster, whose resource name is `kafka-cluster`.
        Cluster = 4,
        /// A transactional ID.
        TransactionalId = 5,
        /// A delegation token.
        DelegationToken = 6,
        /// A user, on whose behalf delegation tokens can be created.
        User = 7,
    }
}

coded! {
    /// How an ACL's resource name is matched, with Kafka's protocol codes.
    PatternType {
        /// Matches exactly that name, or every name if it is `*`.
        Literal = 3,
        /// Matches every name with that prefix (KIP-290).
        Prefixed = 4,
    }
}

coded! {
    /// The operation that an ACL allows or denies, with Kafka's protocol codes.
    Operation {
        /// Every operation.
        All = 2,
        /// Reads from the resource, for example by consuming.
        Read = 3,
        /// Writes to the resource, for example by producing.
        Write = 4,
        /// Creates the resource.
        Create = 5,
        /// Deletes the resource.
        Delete = 6,
        /// Alters the resource.
        Alter = 7,
        /// Describes the resource.
        Describe = 8,
        /// Inter-broker operations.
        ClusterAction = 9,
        /// Reads the resource's configuration.
        DescribeConfigs = 10,
        /// Changes the resource's configuration.
        AlterConfigs = 11,
        /// Produce idempotently.
        IdempotentWrite = 12,
        /// Create delegation tokens for other users.
        CreateTokens = 13,
        /// Describe other users' delegation tokens.
        DescribeTokens = 14,
        /// Take part in a two-phase commit (KIP-939).
        TwoPhaseCommit = 15,
    }
}

/// The name of the only resource of type [`ResourceType::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// The wildcard that matches any principal name, resource name or host.
pub const WILDCARD: &str = "*";

/// An ACL binding, which allows or denies a principal an operation on a resource.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Acl {
    /// The resource type.
    pub resource_type: ResourceType,
    /// The resource name or name prefix.
    pub name: String,
    /// Whether `name` is a literal or a prefix.
    pub pattern: PatternType,
    /// The principal, as `User:name`. `User:*` matches all users.
    pub principal: String,
    /// The client host: an IP address, a CIDR block such as `10.0.0.0/8` (KIP-1276), or `*`.
    pub host: String,
    /// The operation.
    pub operation: Operation,
    /// Whether the ACL allows the operation, rather than denies it.
    pub is_allowed: bool,
}

impl std::fmt::Display for Acl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Acl { resource_type, name, pattern, principal, host, operation, is_allowed } = self;
        let permission = if *is_allowed { "allow" } else { "deny" };
        write!(
            f,
            "{permission} {principal} from {host} {operation:?} on {pattern:?} {resource_type:?}:{name}"
        )
    }
}

/// Identifies a SCRAM credential by user and mechanism.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CredentialKey {
    /// The user name.
    pub user: String,
    /// The hash function of the SCRAM mechanism.
    pub hash: Hash,
}

/// All SCRAM credentials.
pub type Credentials = BTreeMap<CredentialKey, Credential>;

/// One component of a quota entity.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum QuotaEntityName {
    /// The default, which applies to every name without its own quota.
    Default,
    /// The user, client ID or address with this name.
    Name(String),
}

/// The entity that a quota applies to: a user, a client ID, both, or an IP address.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct QuotaEntity {
    /// The user.
    pub user: Option<QuotaEntityName>,
    /// The client ID.
    pub client_id: Option<QuotaEntityName>,
    /// The IP address. It cannot be combined with the other components.
    pub ip: Option<QuotaEntityName>,
}

/// A quota's value: a rate per second or a percentage. It is stored as the bits of an `f64`, so that it can implement
/// `Eq`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuotaValue(u64);

impl QuotaValue {
    /// Creates a quota value from a number.
    #[must_use]
    pub fn new(value: f64) -> QuotaValue {
        QuotaValue(value.to_bits())
    }

    /// Returns the value as a number.
    #[must_use]
    pub fn get(self) -> f64 {
        f64::from_bits(self.0)
    }
}

/// The quota values of each entity, by Kafka's quota name.
pub type Quotas = BTreeMap<QuotaEntity, BTreeMap<String, QuotaValue>>;

pub(super) fn put_acl(out: &mut Vec<u8>, acl: &Acl) {
    out.extend([acl.resource_type as u8, acl.pattern as u8, acl.operation as u8, acl.is_allowed.into()]);
    [&acl.name, &acl.principal, &acl.host].into_iter().for_each(|text| put_string(out, text));
}

pub(super) fn take_acl(r: &mut Reader<'_>) -> Result<Acl, Malformed> {
    let mut code = || r.u8().map(|code| code as i8);
    let (resource_type, pattern, operation, allowed) = (code()?, code()?, code()?, code()?);
    Ok(Acl {
        resource_type: ResourceType::from_code(resource_type).ok_or(Malformed::Range)?,
        pattern: PatternType::from_code(pattern).ok_or(Malformed::Range)?,
        operation: Operation::from_code(operation).ok_or(Malformed::Range)?,
        is_allowed: match allowed {
            0 => false,
            1 => true,
            _ => return Err(Malformed::Range),
        },
        name: r.string()?,
        principal: r.string()?,
        host: r.string()?,
    })
}

pub(super) fn put_credential_key(out: &mut Vec<u8>, key: &CredentialKey) {
    out.push(match key.hash {
        Hash::Sha256 => 1,
        Hash::Sha512 => 2,
    });
    put_string(out, &key.user);
}

pub(super) fn take_credential_key(r: &mut Reader<'_>) -> Result<CredentialKey, Malformed> {
    let hash = match r.u8()? {
        1 => Hash::Sha256,
        2 => Hash::Sha512,
        _ => return Err(Malformed::Range),
    };
    Ok(CredentialKey { user: r.string()?, hash })
}

pub(super) fn put_credential(out: &mut Vec<u8>, credential: &Credential) {
    out.extend_from_slice(&credential.iterations.to_be_bytes());
    for bytes in [&credential.salt, &credential.stored_key, &credential.server_key] {
        out.extend_from_slice(&(bytes.len() as u16).to_be_bytes());
        out.extend_from_slice(bytes);
    }
}

pub(super) fn take_credential(r: &mut Reader<'_>) -> Result<Credential, Malformed> {
    let iterations = r.u32()?;
    let mut bytes = || {
        let len = r.u16()?;
        Ok::<_, Malformed>(r.bytes(len.into())?.to_vec())
    };
    Ok(Credential { iterations, salt: bytes()?, stored_key: bytes()?, server_key: bytes()? })
}

/// Encodes an entity. Each component starts with a tag: 0 if absent, 1 for the default, or 2 followed by a name.
pub(super) fn put_entity(out: &mut Vec<u8>, entity: &QuotaEntity) {
    for part in [&entity.user, &entity.client_id, &entity.ip] {
        match part {
            None => out.push(0),
            Some(QuotaEntityName::Default) => out.push(1),
            Some(QuotaEntityName::Name(name)) => {
                out.push(2);
                put_string(out, name);
            }
        }
    }
}

pub(super) fn take_entity(r: &mut Reader<'_>) -> Result<QuotaEntity, Malformed> {
    let mut part = || match r.u8()? {
        0 => Ok(None),
        1 => Ok(Some(QuotaEntityName::Default)),
        2 => Ok(Some(QuotaEntityName::Name(r.string()?))),
        _ => Err(Malformed::Range),
    };
    Ok(QuotaEntity { user: part()?, client_id: part()?, ip: part()? })
}

pub(super) fn put_amount(out: &mut Vec<u8>, amount: QuotaValue) {
    out.extend_from_slice(&amount.0.to_be_bytes());
}

pub(super) fn take_amount(r: &mut Reader<'_>) -> Result<QuotaValue, Malformed> {
    Some(QuotaValue(r.u64()?)).filter(|amount| amount.get().is_finite()).ok_or(Malformed::Range)
}
