//! Selects which of a core's two checkpoints recovery starts from.

use std::collections::BTreeMap;

use base::CoreId;
use base::io::{
    Disk, DiskError, DiskFault, DiskOp, DiskResult, FileName, IO_BYTES_MAX, Open, rewrite_and_flush,
};

use super::format::{Checkpoint, HEADER_BYTES, claimed_bytes, file_name, has_corrupt_version, is_newer};
use super::high_watermarks;
use crate::shard::startup::recovery::error::{LossPolicy, RecoveryError};

/// The result of reading a core's two checkpoint files.
#[derive(Default)]
pub(crate) struct NewestCheckpoint {
    /// The newest valid checkpoint, if any.
    pub(crate) checkpoint: Option<Checkpoint>,
    /// The other checkpoint is corrupt or unreadable, and may have been newer.
    pub(crate) may_be_older: bool,
    /// The other checkpoint was skipped because of an I/O error.
    pub(crate) other_unreadable: bool,
    /// The error that the [`LossPolicy`] tolerated, if any. It means that any of the core's partitions may lack
    /// records.
    pub(crate) loss: Option<RecoveryError>,
    /// For each of the two checkpoint files that exists but is invalid, the length stated in its header.
    pub(crate) invalid: [Option<u64>; 2],
    /// The checkpoint's file name and contents, which are kept until the checkpoint is known to be durable.
    unflushed: Option<(FileName, Vec<u8>)>,
}

impl NewestCheckpoint {
    /// Whether the checkpoint, if there is one, is known to survive a power loss.
    pub(crate) fn is_durable(&self) -> bool {
        self.unflushed.is_none()
    }

    /// Rewrites and flushes the newest checkpoint. The previous process may have been killed before flushing it, or
    /// that flush may have failed. The next checkpoint overwrites the other file, so a power loss could otherwise
    /// destroy both checkpoints.
    pub(crate) async fn make_durable<D: Disk>(&mut self, disk: &D, core: CoreId) -> DiskResult<()> {
        let Some((name, bytes)) = self.unflushed.take() else { return Ok(()) };
        rewrite_and_flush(disk, &disk.open(&name, Open::Existing).await?, 0, &bytes).await?;
        disk.sync_dir(&FileName::core_dir(core)).await
    }
}

/// Reads the newest valid checkpoint of every core that has a directory.
///
/// # Errors
/// See [`RecoveryError`].
pub(crate) async fn read_checkpoints<D: Disk>(
    disk: &D,
    policy: LossPolicy,
) -> Result<BTreeMap<CoreId, NewestCheckpoint>, RecoveryError> {
    let mut found = BTreeMap::new();
    for entry in disk.list(&FileName::new("cores")).await? {
        if let Ok(number) = entry.name.base().parse()
            && entry.is_dir
        {
            found.insert(CoreId(number), newest(disk, CoreId(number), policy).await?);
        }
    }
    Ok(found)
}

/// Loads the newest valid checkpoint of a core.
///
/// A corrupt checkpoint is skipped in favor of the other, which is usable if the journal still has all later frames. If
/// the first checkpoint ever written is torn, none is returned, and the journal still holds all data.
///
/// # Errors
/// Fails on a disk error or a newer format, or if both checkpoints are lost and `policy` does not tolerate that.
pub(crate) async fn newest<D: Disk>(
    disk: &D,
    core: CoreId,
    policy: LossPolicy,
) -> Result<NewestCheckpoint, RecoveryError> {
    let mut newest: Option<(u64, FileName)> = None;
    let mut contents: Option<(Checkpoint, Vec<u8>)> = None;
    let mut invalid = [None; 2];
    let mut unreadable = None;
    let names = disk.list(&FileName::core_dir(core)).await?;
    for slot in 0..2 {
        let name = file_name(core, slot);
        if names.iter().all(|entry| entry.name != name) {
            continue;
        }
        // The memory budget for producer state covers only one checkpoint, so a large one is read again if needed.
        contents.take_if(|(_, bytes)| bytes.len() > IO_BYTES_MAX);
        let file = disk.open(&name, Open::Existing).await?;
        let bytes = match read_checkpoint_file(disk, &file).await {
            Ok(bytes) => bytes,
            Err(error) if error.fault == DiskFault::Io => {
                tracing::error!(file = %name, %error, "failed to read a checkpoint; falling back to the other checkpoint file");
                unreadable = Some(error);
                invalid[slot as usize] = Some(0);
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        match Checkpoint::decode(&bytes) {
            Some(checkpoint)
                if newest.as_ref().is_none_or(|(generation, _)| *generation < checkpoint.generation) =>
            {
                newest = Some((checkpoint.generation, name));
                contents = Some((checkpoint, bytes));
            }
            Some(_) => {}
            None if is_newer(&bytes) && (policy == LossPolicy::Refuse || !has_corrupt_version(&bytes)) => {
                return Err(RecoveryError::NewerFormat(name));
            }
            None => {
                tracing::warn!(file = %name, "checkpoint is corrupt or incomplete; falling back to the other checkpoint file");
                invalid[slot as usize] = Some(claimed_bytes(&bytes).unwrap_or(HEADER_BYTES as u64));
            }
        }
    }
    let Some((generation, file)) = newest else {
        let loss = unreadable
            .map(RecoveryError::from)
            .or(invalid.iter().all(Option::is_some).then_some(RecoveryError::NoCheckpoint(core)));
        return match loss {
            Some(error) if !policy.tolerates(&error) => Err(error),
            loss => Ok(NewestCheckpoint { loss, invalid, ..NewestCheckpoint::default() }),
        };
    };
    let (newest, bytes) = match contents {
        Some(contents) => contents,
        None => read_again(disk, &file, generation).await?,
    };
    Ok(NewestCheckpoint {
        checkpoint: Some(newest),
        may_be_older: invalid.iter().any(Option::is_some),
        other_unreadable: unreadable.is_some(),
        loss: None,
        invalid,
        unflushed: Some((file, bytes)),
    })
}

/// Reads a checkpoint that has already been found valid.
async fn read_again<D: Disk>(
    disk: &D,
    name: &FileName,
    generation: u64,
) -> DiskResult<(Checkpoint, Vec<u8>)> {
    let file = disk.open(name, Open::Existing).await?;
    let bytes = read_checkpoint_file(disk, &file).await?;
    let checkpoint = Checkpoint::decode(&bytes).filter(|checkpoint| checkpoint.generation == generation);
    Ok((checkpoint.ok_or_else(|| DiskError::found(DiskOp::Read, name.clone()))?, bytes))
}

/// Reads a checkpoint file up to the length that its headers specify. Any later bytes are left over from an earlier,
/// longer checkpoint.
async fn read_checkpoint_file<D: Disk>(disk: &D, file: &D::File) -> DiskResult<Vec<u8>> {
    let mut bytes = disk.read(file, 0, IO_BYTES_MAX).await?.to_vec();
    let mut claimed = claimed_bytes(&bytes).unwrap_or(0);
    if claimed > IO_BYTES_MAX as u64 {
        // A corrupt header can claim any length.
        let file_bytes = disk.len(file).await?;
        claimed = claimed.min(file_bytes);
        // Growing a large buffer would need memory for two copies of it.
        bytes.reserve_exact(file_bytes.min(2 * claimed) as usize);
    }
    read_to(disk, file, claimed, &mut bytes).await?;
    // The high watermark trailer is optional, so failing to read it is not fatal.
    let read_trailer = async {
        read_to(disk, file, claimed + high_watermarks::HEADER_BYTES as u64, &mut bytes).await?;
        let trailer_bytes = bytes.get(claimed as usize..).map_or(0, high_watermarks::claimed_bytes);
        read_to(disk, file, claimed + trailer_bytes, &mut bytes).await
    };
    if let Err(error) = read_trailer.await {
        tracing::error!(%error, "failed to read high watermarks from the checkpoint; continuing without them");
    }
    Ok(bytes)
}

/// Extends `bytes` from the file until it holds at least `end` bytes or the file ends.
async fn read_to<D: Disk>(disk: &D, file: &D::File, end: u64, bytes: &mut Vec<u8>) -> DiskResult<()> {
    // A short read means that the end of the file was reached.
    while (bytes.len() as u64) < end && bytes.len().is_multiple_of(IO_BYTES_MAX) {
        let chunk = disk.read(file, bytes.len() as u64, IO_BYTES_MAX).await?;
        if chunk.is_empty() {
            break;
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok(())
}
