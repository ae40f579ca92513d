//! `first_users`: SCRAM users that `ringlog cluster init` leaves in a data directory, as the records of one metadata entry. The next
//! start adds those that the cluster does not have and removes the file, so a user that is deleted later stays deleted.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use engine::metadata::{Credentials, EncodedEntry, MetadataRecord, Position, encode_records};

use super::error::StartError;

const FILE: &str = "first_users";

/// Leaves these users for the next start, beside those that wait already.
///
/// # Errors
/// The file system's.
pub fn leave_first_users(data: &Path, users: Credentials) -> io::Result<()> {
    fs::create_dir_all(data)?;
    let all = read(data)?.into_iter().chain(users);
    let records: Vec<_> =
        all.map(|(key, credential)| MetadataRecord::CredentialSet { key, credential }).collect();
    let temporary = data.join(FILE).with_extension("new");
    let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
    file.write_all(&encode_records(&records))?;
    file.sync_all()?;
    fs::rename(temporary, data.join(FILE))?;
    File::open(data)?.sync_all()
}

/// Queues the users from the environment if this is the directory's first start. Must run before `node.json` is written.
pub(super) fn seed(data: &Path, users: &Credentials) -> Result<(), StartError> {
    if users.is_empty() || data.join("node.json").exists() {
        return Ok(());
    }
    leave_first_users(data, users.clone()).map_err(|e| {
        StartError::precondition(format!("cannot store the initial users in {}: {e}", data.display()))
    })
}

/// Those that wait.
pub(super) fn read(data: &Path) -> io::Result<Credentials> {
    let records = match fs::read(data.join(FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Credentials::new()),
        read => read?.into(),
    };
    let entry = EncodedEntry { position: Position::default(), records }.decode().map_err(io::Error::other)?;
    let user = |record| match record {
        MetadataRecord::CredentialSet { key, credential } => Ok((key, credential)),
        _ => Err(ErrorKind::InvalidData.into()),
    };
    entry.records.into_iter().map(user).collect()
}

/// They are metadata now.
pub(super) fn remove(data: &Path) -> io::Result<()> {
    fs::remove_file(data.join(FILE))?;
    File::open(data)?.sync_all()
}
