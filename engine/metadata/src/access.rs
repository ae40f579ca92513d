//! Who may do what, who can log in, and how much each may take.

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
            /// All of them.
            pub const ALL: &'static [$name] = &[$($name::$item,)*];

            /// The one with Kafka's number for it.
            #[must_use]
            pub fn from_code(code: i8) -> Option<$name> {
                $name::ALL.iter().copied().find(|item| *item as i8 == code)
            }
        }
    };
}

coded! {
    /// What an operation is done to, with Kafka's numbers.
    ResourceType {
        /// A topic.
        Topic = 2,
        /// A group.
        Group = 3,
        /// The cluster, which is called `kafka-cluster`.
        Cluster = 4,
        /// A transactional id.
        TransactionalId = 5,
        /// A delegation token.
        DelegationToken = 6,
        /// A user, who has tokens made for him.
        User = 7,
    }
}

coded! {
    /// How the name of a resource is meant, with Kafka's numbers.
    PatternType {
        /// That name, or `*` for all.
        Literal = 3,
        /// All that begin so (KIP-290).
        Prefixed = 4,
    }
}

coded! {
    /// What is done, with Kafka's numbers.
    Operation {
        /// Everything.
        All = 2,
        /// Consume.
        Read = 3,
        /// Produce.
        Write = 4,
        /// Create.
        Create = 5,
        /// Delete.
        Delete = 6,
        /// Alter.
        Alter = 7,
        /// See.
        Describe = 8,
        /// What only brokers do.
        ClusterAction = 9,
        /// See settings.
        DescribeConfigs = 10,
        /// Alter settings.
        AlterConfigs = 11,
        /// Produce idempotently.
        IdempotentWrite = 12,
        /// Have tokens made for others.
        CreateTokens = 13,
        /// See tokens of others.
        DescribeTokens = 14,
        /// Commit in two phases (KIP-939).
        TwoPhaseCommit = 15,
    }
}

/// The name of the only resource of type [`ResourceType::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// Everybody, everything, everywhere.
pub const WILDCARD: &str = "*";

/// One entry: somebody may do something, or may not.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Acl {
    /// The kind of the resource.
    pub resource_type: ResourceType,
    /// Its name, or how it begins.
    pub name: String,
    /// Which of these.
    pub pattern: PatternType,
    /// Who, as `User:name`; `User:*` is everybody.
    pub principal: String,
    /// From where: an address, a block of them (`10.0.0.0/8`, KIP-1276), or `*`.
    pub host: String,
    /// What.
    pub operation: Operation,
    /// Allowed, or denied.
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

/// How somebody proves a password.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CredentialKey {
    /// Who.
    pub user: String,
    /// By which mechanism.
    pub hash: Hash,
}

/// What users prove their passwords with.
pub type Credentials = BTreeMap<CredentialKey, Credential>;

/// A part of whom a quota is for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum QuotaEntityName {
    /// Each that has no quota of its own.
    Default,
    /// This one.
    Name(String),
}

/// Whom a quota is for: a user, a client id, both, or an address.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct QuotaEntity {
    /// The user.
    pub user: Option<QuotaEntityName>,
    /// The client id.
    pub client_id: Option<QuotaEntityName>,
    /// The address, alone.
    pub ip: Option<QuotaEntityName>,
}

/// An amount a second, or a share in percent. Held as its bits, so that it can be compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuotaValue(u64);

impl QuotaValue {
    /// Of a number.
    #[must_use]
    pub fn new(value: f64) -> QuotaValue {
        QuotaValue(value.to_bits())
    }

    /// The number.
    #[must_use]
    pub fn get(self) -> f64 {
        f64::from_bits(self.0)
    }
}

/// What was set for whom, by Kafka's names.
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

/// For each part: 0 absent, 1 the default, 2 a name.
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
