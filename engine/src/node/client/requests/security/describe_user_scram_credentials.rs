//! DescribeUserScramCredentials (50): lists the SCRAM users and their mechanisms (KIP-554).

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use auth::scram::Hash;
use base::io::Runtime;
use metadata::Operation;
use wire::ErrorCode;
use wire::describe_user_scram_credentials::{CredentialInfo, Request, Response, UserResult};

use crate::node::client::errors::{authorization_failure, error_fields};
use crate::node::client::requests::common::call::{ApiCall, RequestError};

pub(crate) fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    if let Err(code) = call.permit().cluster(Operation::Describe) {
        let (error_code, error_message) = error_fields(Err(authorization_failure(code)));
        call.respond(&Response { error_code, error_message, ..Response::default() });
        return Ok(());
    }
    let catalog = call.core.catalog();
    let mut by_user: BTreeMap<&str, Vec<CredentialInfo>> = BTreeMap::new();
    for (key, credential) in catalog.image().credentials() {
        let mechanism = match key.hash {
            Hash::Sha256 => 1,
            Hash::Sha512 => 2,
        };
        let iterations = credential.iterations as i32;
        by_user.entry(&key.user).or_default().push(CredentialInfo { mechanism, iterations });
    }
    let requested: Vec<&str> = match request.users.as_deref() {
        None | Some([]) => by_user.keys().copied().collect(),
        Some(users) => users.iter().map(|user| user.name).collect(),
    };
    let (mut seen, mut duplicates) = (BTreeSet::new(), BTreeSet::new());
    duplicates.extend(requested.iter().copied().filter(|user| !seen.insert(*user)));
    let results = seen.into_iter().map(|user| {
        let failed = |error_code, message: String| UserResult {
            user: Cow::Borrowed(user),
            error_code,
            error_message: Some(Cow::Owned(message)),
            credential_infos: Vec::new(),
        };
        match by_user.remove(user) {
            _ if duplicates.contains(user) => {
                let message = format!(
                    "Cannot describe SCRAM credentials for the same user twice in a single request: {user}"
                );
                failed(ErrorCode::DuplicateResource, message)
            }
            Some(credential_infos) => {
                UserResult { user: Cow::Borrowed(user), credential_infos, ..UserResult::default() }
            }
            None => {
                let message = format!("Attempt to describe a user credential that does not exist: {user}");
                failed(ErrorCode::ResourceNotFound, message)
            }
        }
    });
    call.respond(&Response { results: results.collect(), ..Response::default() });
    Ok(())
}
