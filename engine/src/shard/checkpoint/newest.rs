//! Which checkpoint of a core counts at a start.

use super::format::{
    CHECKPOINT_BYTES_MAX, Checkpoint, claimed_bytes, file_name, has_corrupt_version, is_newer,
};
use super::shown;
use crate::base::CoreId;
use crate::io::{Disk, DiskFault, DiskResult, FileName, IO_BYTES_MAX, Open, write_again};
use crate::shard::recovery::error::{LossPolicy, RecoveryError};

/// The checkpoint that counts.
#[derive(Default)]
pub(crate) struct Newest {
    /// The newest whole one, if there is any.
    pub(crate) checkpoint: Option<Checkpoint>,
    /// The other one does not verify or cannot be read: it may have been newer.
    pub(crate) may_be_older: bool,
    /// … and the disk could not read it.
    pub(crate) passed_over: bool,
    /// Why no checkpoint is left, if the [`LossPolicy`] tolerates that.
    pub(crate) loss: Option<RecoveryError>,
}

/// The newest whole checkpoint of a core.
///
/// # Errors
/// The disk's; a later format; two checkpoints that both do not verify. One is passed over in favour of the
/// other, which counts if the journal reaches back to it, and the only one there ever was is torn: then
/// everything is in the journal still.
pub(crate) async fn newest<D: Disk>(
    disk: &D,
    core: CoreId,
    policy: LossPolicy,
) -> Result<Newest, RecoveryError> {
    let mut newest: Option<(Checkpoint, D::File, Vec<u8>)> = None;
    let mut broken = 0;
    let mut unreadable = None;
    let names = disk.list(&FileName::core_dir(core)).await?;
    for slot in 0..2 {
        let name = file_name(core, slot);
        if names.iter().all(|entry| entry.name != name) {
            continue;
        }
        let file = disk.open(&name, Open::Existing).await?;
        let bytes = match whole(disk, &file).await {
            Ok(bytes) => bytes,
            Err(error) if error.fault == DiskFault::Io => {
                tracing::error!(file = %name, %error, "the disk cannot read a checkpoint: the other one counts");
                unreadable = Some(error);
                broken += 1;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        match Checkpoint::decode(&bytes) {
            Some(checkpoint)
                if newest.as_ref().is_none_or(|(n, ..)| n.generation < checkpoint.generation) =>
            {
                newest = Some((checkpoint, file, bytes));
            }
            Some(_) => {}
            None if is_newer(&bytes) && (policy == LossPolicy::Refuse || !has_corrupt_version(&bytes)) => {
                return Err(RecoveryError::Newer(name));
            }
            None => {
                tracing::warn!(file = %name, "checkpoint does not verify: the other one counts");
                broken += 1;
            }
        }
    }
    let Some((newest, file, bytes)) = newest else {
        let loss = unreadable
            .map(RecoveryError::from)
            .or((broken == 2).then_some(RecoveryError::NoCheckpoint(core)));
        return match loss {
            Some(error) if !policy.tolerates(&error) => Err(error),
            loss => Ok(Newest { loss, ..Newest::default() }),
        };
    };
    // A broker that was killed may not have flushed what is read here, or its flush failed, and the next checkpoint is
    // written over the other one: if the power went then, neither would be left.
    write_again(disk, &file, 0, &bytes).await?;
    disk.sync_dir(&FileName::core_dir(core)).await?;
    Ok(Newest {
        checkpoint: Some(newest),
        may_be_older: broken > 0,
        passed_over: unreadable.is_some(),
        loss: None,
    })
}

/// As much of the file as its headers claim: what an earlier, longer checkpoint left behind it does not count.
async fn whole<D: Disk>(disk: &D, file: &D::File) -> DiskResult<Vec<u8>> {
    let mut bytes = disk.read(file, 0, IO_BYTES_MAX).await?.to_vec();
    // A claim above the bound is damage, for none is written.
    let claimed = claimed_bytes(&bytes).filter(|claimed| *claimed <= CHECKPOINT_BYTES_MAX).unwrap_or(0);
    read_to(disk, file, claimed, &mut bytes).await?;
    // What readers saw stands behind it, and it counts without that too.
    let shown = async {
        read_to(disk, file, claimed + shown::HEADER_BYTES as u64, &mut bytes).await?;
        let more = bytes.get(claimed as usize..).map_or(0, shown::claimed_bytes);
        read_to(disk, file, claimed + more, &mut bytes).await
    };
    if let Err(error) = shown.await {
        tracing::error!(%error, "the disk cannot read up to where readers saw partitions");
    }
    Ok(bytes)
}

/// Reads on until there are so many bytes, or the file ends.
async fn read_to<D: Disk>(disk: &D, file: &D::File, end: u64, bytes: &mut Vec<u8>) -> DiskResult<()> {
    // Shorter than a whole read: the file ends there.
    while (bytes.len() as u64) < end && bytes.len().is_multiple_of(IO_BYTES_MAX) {
        let chunk = disk.read(file, bytes.len() as u64, IO_BYTES_MAX).await?;
        if chunk.is_empty() {
            break;
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok(())
}
