//! AlterUserScramCredentials (51): creates, updates and deletes SCRAM credentials (KIP-554). The client salts and
//! hashes each password before sending it.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use auth::scram::{Credential, Hash, ITERATIONS_MAX, ITERATIONS_MIN};
use base::io::Runtime;
use metadata::security::remove_tokens_of;
use metadata::{CredentialKey, Credentials, Image, MetadataRecord, Operation};
use wire::ErrorCode;
use wire::alter_user_scram_credentials::{Request, Response, Upsertion, UserResult};

use crate::node::client::errors::{ApiError, authorization_failure, error_fields};
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::stepped_change::{StepDecision, change_in_steps};
use crate::node::control::quorum::requested_change::ChangeTimeout;

/// The maximum length of a user name, in bytes.
const NAME_BYTES_MAX: usize = 1024;

/// The maximum length of a salt, in bytes.
const SALT_BYTES_MAX: usize = 1024;

/// Returns the hash function for one of Kafka's SCRAM mechanism codes.
pub(crate) fn hash(mechanism: i8) -> Option<Hash> {
    match mechanism {
        1 => Some(Hash::Sha256),
        2 => Some(Hash::Sha512),
        _ => None,
    }
}

/// A credential to set, or to delete if it is `None`.
type CredentialChange = (CredentialKey, Option<Credential>);

fn key(name: &str, mechanism: i8) -> Result<CredentialKey, ApiError> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        let message = format!("Username must have 1 to {NAME_BYTES_MAX} bytes");
        return Err((ErrorCode::UnacceptableCredential, message));
    }
    let unknown = || (ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism".to_owned());
    Ok(CredentialKey { user: name.to_owned(), hash: hash(mechanism).ok_or_else(unknown)? })
}

fn upsertion(new: &Upsertion<'_>) -> Result<CredentialChange, ApiError> {
    let key = key(new.name, new.mechanism)?;
    let refused = |message: String| Err((ErrorCode::UnacceptableCredential, message));
    let iterations = match u32::try_from(new.iterations) {
        Ok(count) if count < ITERATIONS_MIN => return refused("Too few iterations".to_owned()),
        Ok(count) if count > ITERATIONS_MAX => return refused("Too many iterations".to_owned()),
        Ok(count) => count,
        Err(_) => return refused("Too few iterations".to_owned()),
    };
    if new.salt.len() > SALT_BYTES_MAX {
        return refused(format!("the salt is longer than {SALT_BYTES_MAX} bytes"));
    }
    // Reject an empty salted password, because any client could compute its SCRAM proof. As in Kafka, every other
    // length is accepted.
    if new.salted_password.is_empty() {
        return refused("the salted password is empty".to_owned());
    }
    let credential = Credential::of_salted(key.hash, new.salted_password, new.salt.to_vec(), iterations);
    Ok((key, Some(credential)))
}

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    if let Err(code) = call.permit().cluster(Operation::Alter) {
        call.respond(&denied(&request, code));
        return Ok(());
    }

    // The changes for one user are applied atomically.
    let mut users: BTreeMap<&str, Result<Vec<CredentialChange>, ApiError>> = BTreeMap::new();
    let mut seen = BTreeSet::new();
    let deletions =
        request.deletions.iter().map(|d| (d.name, key(d.name, d.mechanism).map(|key| (key, None))));
    let upsertions = request.upsertions.iter().map(|u| (u.name, upsertion(u)));
    for (name, change) in deletions.chain(upsertions) {
        let duplicate = || {
            (
                ErrorCode::DuplicateResource,
                "A user credential cannot be altered twice in the same request".to_owned(),
            )
        };
        let change =
            change.and_then(|valid| if seen.insert(valid.0.clone()) { Ok(valid) } else { Err(duplicate()) });
        let user_changes = users.entry(name).or_insert_with(|| Ok(Vec::new()));
        match change {
            Ok(valid) => user_changes.iter_mut().for_each(|changes| changes.push(valid.clone())),
            Err(api_error) => *user_changes = Err(api_error),
        }
    }
    let names: Vec<&str> = users.keys().copied().collect();
    let requested: Vec<Result<Vec<CredentialChange>, ApiError>> = users.into_values().collect();

    // A client that deletes its own credential still gets the response, before its connection is closed.
    let deletes_caller = request.deletions.iter().any(|deletion| deletion.name == call.session.caller.name());
    if deletes_caller {
        call.core.revocable.remove(call.out);
    }
    let outcomes =
        change_in_steps(call.core, ChangeTimeout::DEFAULT, requested, Vec::len, |catalog, per_user| {
            decide(catalog.image(), per_user)
        })
        .await;

    let done = names.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_ok());
    call.audit_change("altered passwords", done.map(|(name, _)| *name));
    let results = names.into_iter().zip(outcomes).map(|(user, outcome)| {
        let (error_code, error_message) = error_fields(outcome);
        UserResult { user: Cow::Borrowed(user), error_code, error_message }
    });
    call.respond(&Response { results: results.collect(), ..Response::default() });

    if deletes_caller {
        call.out.flush();
        call.core.watch_credential(&call.session.caller, call.session.listener, call.out);
    }
    Ok(())
}

/// Returns the records for the changes of some users, and one result per user.
fn decide(image: &Image, per_user: &[Vec<CredentialChange>]) -> StepDecision<()> {
    let existing = image.credentials();
    let outcomes: Vec<_> = per_user.iter().map(|changes| check_deletions(existing, changes)).collect();

    let mut records = Vec::new();
    let mut deleted_users = BTreeSet::new();
    for (changes, _) in per_user.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_ok()) {
        deleted_users.extend(deleted_user(existing, changes));
        records.extend(changes.iter().cloned().map(|(key, credential)| match credential {
            Some(credential) => MetadataRecord::CredentialSet { key, credential },
            None => MetadataRecord::CredentialRemoved { key },
        }));
    }

    if !deleted_users.is_empty() {
        records.extend(remove_tokens_of(image.tokens(), &deleted_users));
    }
    (records, outcomes)
}

/// Returns the user's name if the changes leave that user without any credential.
fn deleted_user<'a>(existing: &Credentials, changes: &'a [CredentialChange]) -> Option<&'a str> {
    let user = &changes.first()?.0.user;
    let remains = |hash: Hash| match changes.iter().find(|(key, _)| key.hash == hash) {
        Some((_, credential)) => credential.is_some(),
        None => existing.contains_key(&CredentialKey { user: user.clone(), hash }),
    };
    (!remains(Hash::Sha256) && !remains(Hash::Sha512)).then_some(user.as_str())
}

/// Builds the response for an unauthorized client, with one result per user.
fn denied<'a>(request: &Request<'a>, code: ErrorCode) -> Response<'a> {
    let names = request.deletions.iter().map(|d| d.name).chain(request.upsertions.iter().map(|u| u.name));
    let results = names.collect::<BTreeSet<_>>().into_iter().map(|user| {
        let (error_code, error_message) = error_fields(Err(authorization_failure(code)));
        UserResult { user: Cow::Borrowed(user), error_code, error_message }
    });
    Response { results: results.collect(), ..Response::default() }
}

fn check_deletions(existing: &Credentials, changes: &[CredentialChange]) -> Result<(), ApiError> {
    let missing = changes.iter().any(|(key, credential)| credential.is_none() && !existing.contains_key(key));
    let message = || "Attempt to delete a user credential that does not exist".to_owned();
    if missing { Err((ErrorCode::ResourceNotFound, message())) } else { Ok(()) }
}
