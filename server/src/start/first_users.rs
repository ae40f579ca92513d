//! Stores [`BootstrapUsers`] in a data directory until the broker's next startup, which submits the users to the
//! cluster and removes the files. Each file holds the records of one metadata entry.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use cluster::controller::BootstrapUsers;
use metadata::{Credentials, EncodedEntry, MetadataRecord, Position, encode_records};

use super::error::StartError;

const ADDED_FILE: &str = "first_users";

/// The file of users that are created only if the cluster is new. They need a separate file, because an earlier
/// release would unconditionally create every user in [`ADDED_FILE`].
const INITIAL_FILE: &str = "initial_users";

/// Queues users for the next start, in addition to those already queued.
///
/// # Errors
/// Fails if the files cannot be read or written.
pub fn leave_first_users(data: &Path, users: BootstrapUsers) -> io::Result<()> {
    super::owner::adopt(data).map_err(io::Error::other)?;
    append(data, INITIAL_FILE, users.initial)?;
    append(data, ADDED_FILE, users.added)
}

fn append(data: &Path, name: &str, users: Credentials) -> io::Result<()> {
    if users.is_empty() {
        return Ok(());
    }
    runtime::data_dir::create_durably(data)?;
    let mut all = read_file(&data.join(name))?;
    all.extend(users);
    let records: Vec<_> =
        all.into_iter().map(|(key, credential)| MetadataRecord::CredentialSet { key, credential }).collect();
    let temporary = data.join(name).with_extension("new");
    let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
    file.write_all(&encode_records(&records))?;
    file.sync_all()?;
    fs::rename(temporary, data.join(name))?;
    File::open(data)?.sync_all()
}

/// Queues the users from the environment if this is the directory's first start. Must run before `node.json` is written.
pub(super) fn seed(data: &Path, users: &Credentials) -> Result<(), StartError> {
    if data.join("node.json").exists() {
        return Ok(());
    }
    append(data, INITIAL_FILE, users.clone()).map_err(|e| {
        StartError::precondition(format!("cannot store the initial users in {}: {e}", data.display()))
    })
}

/// Reads the queued users.
pub(super) fn read(data: &Path) -> io::Result<BootstrapUsers> {
    Ok(BootstrapUsers {
        initial: read_file(&data.join(INITIAL_FILE))?,
        added: read_file(&data.join(ADDED_FILE))?,
    })
}

fn read_file(path: &Path) -> io::Result<Credentials> {
    let records = match fs::read(path) {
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

/// Removes the files of queued users, after the cluster has processed those users.
pub(super) fn remove(data: &Path) -> io::Result<()> {
    for path in [data.join(INITIAL_FILE), data.join(ADDED_FILE)] {
        if path.try_exists()? {
            fs::remove_file(path)?;
        }
    }
    File::open(data)?.sync_all()
}
