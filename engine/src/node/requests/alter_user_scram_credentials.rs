//! AlterUserScramCredentials (51): users who log in with a password, which its owner has salted and hashed before it came here
//! (KIP-554).

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use auth::scram::{Credential, Hash, ITERATIONS_MAX, ITERATIONS_MIN};
use wire::ErrorCode;
use wire::alter_user_scram_credentials::{Request, Response, Upsertion, UserResult};

use super::call::{Call, Refused};
use super::errors::{Fault, of_control, of_permit, told};
use crate::io::Runtime;
use crate::metadata::{CredentialKey, Credentials, MetadataRecord, Operation};
use crate::node::requested_change::ChangeTimeout;

/// The longest name, in bytes.
const NAME_BYTES_MAX: usize = 1024;

/// The longest salt, in bytes.
const SALT_BYTES_MAX: usize = 1024;

/// The mechanism with Kafka's number for it.
pub(crate) fn hash(mechanism: i8) -> Option<Hash> {
    match mechanism {
        1 => Some(Hash::Sha256),
        2 => Some(Hash::Sha512),
        _ => None,
    }
}

/// What is to become of a password.
type Change = (CredentialKey, Option<Credential>);

fn key(name: &str, mechanism: i8) -> Result<CredentialKey, Fault> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        let message = format!("Username must have 1 to {NAME_BYTES_MAX} bytes");
        return Err((ErrorCode::UnacceptableCredential, message));
    }
    let unknown = || (ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism".to_owned());
    Ok(CredentialKey { user: name.to_owned(), hash: hash(mechanism).ok_or_else(unknown)? })
}

fn upsertion(new: &Upsertion<'_>) -> Result<Change, Fault> {
    let key = key(new.name, new.mechanism)?;
    let refused = |message: String| Err((ErrorCode::UnacceptableCredential, message));
    let iterations = match u32::try_from(new.iterations) {
        Ok(count) if count < ITERATIONS_MIN => return refused("Too few iterations".to_owned()),
        Ok(count) if count > ITERATIONS_MAX => return refused("Too many iterations".to_owned()),
        Ok(count) => count,
        Err(_) => return refused("Too few iterations".to_owned()),
    };
    if new.salt.len() > SALT_BYTES_MAX || new.salted_password.len() != key.hash.bytes() {
        return refused("a salt or a salted password of another length".to_owned());
    }
    let credential = Credential::of_salted(key.hash, new.salted_password, new.salt.to_vec(), iterations);
    Ok((key, Some(credential)))
}

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let request: Request<'_> = call.decode()?;
    Refused::above_items([request.deletions.len(), request.upsertions.len()].into_iter())?;
    let permit = call.permit();
    let may = permit.cluster(Operation::Alter);
    // All that is asked for a user happens, or nothing.
    let mut users: BTreeMap<&str, Result<Vec<Change>, Fault>> = BTreeMap::new();
    let mut named = BTreeSet::new();
    let deletions =
        request.deletions.iter().map(|d| (d.name, key(d.name, d.mechanism).map(|key| (key, None))));
    let upsertions = request.upsertions.iter().map(|u| (u.name, upsertion(u)));
    for (name, change) in deletions.chain(upsertions) {
        let twice = || {
            (
                ErrorCode::DuplicateResource,
                "A user credential cannot be altered twice in the same request".to_owned(),
            )
        };
        let change = may.map_err(of_permit).and(change);
        let change = change.and_then(|one| if named.insert(one.0.clone()) { Ok(one) } else { Err(twice()) });
        let of_user = users.entry(name).or_insert_with(|| Ok(Vec::new()));
        match change {
            Ok(one) => of_user.iter_mut().for_each(|changes| changes.push(one.clone())),
            Err(fault) => *of_user = Err(fault),
        }
    }
    let names: Vec<&str> = users.keys().copied().collect();
    let asked: Vec<Result<Vec<Change>, Fault>> = users.into_values().collect();
    let (count, wanted) = (asked.len(), asked);
    let change = call.core.change_within(ChangeTimeout::DEFAULT, move |catalog| {
        let known = catalog.image().credentials();
        let outcomes: Vec<Result<(), Fault>> = wanted.iter().map(|of_user| check(known, of_user)).collect();
        let good = wanted.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_ok());
        let records = good.flat_map(|(of_user, _)| of_user.iter().flatten()).map(|(key, credential)| {
            let key = key.clone();
            match credential.clone() {
                Some(credential) => MetadataRecord::CredentialSet { key, credential },
                None => MetadataRecord::CredentialRemoved { key },
            }
        });
        (records.collect(), outcomes)
    });
    let outcomes = change.await.unwrap_or_else(|error| vec![Err(of_control(&error)); count]);
    let done = names.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_ok());
    call.did("altered passwords", done.map(|(name, _)| *name));
    let results = names.into_iter().zip(outcomes).map(|(user, outcome)| {
        let (error_code, error_message) = told(outcome);
        UserResult { user: Cow::Borrowed(user), error_code, error_message }
    });
    call.answer(&Response { results: results.collect(), ..Response::default() });
    Ok(())
}

fn check(known: &Credentials, of_user: &Result<Vec<Change>, Fault>) -> Result<(), Fault> {
    let changes = of_user.as_ref().map_err(Clone::clone)?;
    let missing = changes.iter().any(|(key, credential)| credential.is_none() && !known.contains_key(key));
    let message = || "Attempt to delete a user credential that does not exist".to_owned();
    if missing { Err((ErrorCode::ResourceNotFound, message())) } else { Ok(()) }
}
