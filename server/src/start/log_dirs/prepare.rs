//! Checks that a locked directory can be written.

use std::path::Path;

use runtime::data_dir::{DirectIo, drop_ballast, probe_direct_io, space};
use runtime::file_system::{Mount, lacks_fallocate};
use storage::shard::SpaceLimits;

use crate::start::error::StartError;

pub(super) fn prepare(data: &Path, limits: SpaceLimits) -> Result<(), StartError> {
    release_ballast(data, limits)?;
    match probe_direct_io(data) {
        Ok(DirectIo::Supported) => check_file_system(data)?,
        Ok(DirectIo::InMemory) => {}
        Ok(DirectIo::Unsupported) => {
            return Err(StartError::precondition(format!(
                "the file system of {} does not support direct I/O: choose a directory on ext4 or XFS",
                data.display()
            )));
        }
        Err(e) => {
            return Err(StartError::precondition(format!(
                "cannot write to the data directory {}: {e}",
                data.display()
            )));
        }
    }
    Ok(())
}

fn check_file_system(data: &Path) -> Result<(), StartError> {
    let shown = data.display();
    if let Some(mount) = Mount::of(data) {
        if let Some(problem) = mount.type_problem() {
            tracing::warn!("the data directory {shown} is on {}: {problem}", mount.file_system);
        }
        for (option, problem) in mount.option_problems() {
            tracing::warn!("the data directory {shown} is mounted with {option}: {problem}");
        }
    }
    if lacks_fallocate(data) {
        let problem = format!(
            "the file system of {shown} does not support fallocate: choose a directory on ext4 or XFS"
        );
        // Only warn if the directory already has data, such as a backup, because that data may still be readable.
        if !data.join("topics").exists() {
            return Err(StartError::precondition(problem));
        }
        tracing::warn!("{problem}");
    }
    Ok(())
}

/// Releases the ballast, a file that reserves disk space, if the disk is nearly full. Recovery needs a little free
/// space.
fn release_ballast(data: &Path, limits: SpaceLimits) -> Result<(), StartError> {
    let failed = |e| {
        StartError::precondition(format!(
            "free-space check of the data directory {} failed: {e}",
            data.display()
        ))
    };
    let disk = space(data).map_err(failed)?;
    if !limits.should_release_ballast_at_startup(disk) {
        return Ok(());
    }
    let ballast = drop_ballast(data).map_err(failed)?;
    tracing::warn!(
    data = %data.display(),
           free = disk.free,
           ballast,
           "the disk is nearly full: released the reserved space (ballast) so that the broker can start"
       );
    Ok(())
}
