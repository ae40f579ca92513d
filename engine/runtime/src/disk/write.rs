//! Submits the writes of a [`RingDisk`] to the I/O backend or to a helper thread.

use std::io;
use std::os::fd::OwnedFd;
use std::pin::pin;
use std::time::Duration;

use base::io::{DiskOp, DiskResult};
use futures_channel::oneshot;

use super::{RingDisk, check_transfer};
use crate::chunk::Chunk;
use crate::fairness;
use crate::file::{File, disk_error};
use crate::ring::{Sleep, spawn};

/// How often a write that a test has stalled checks whether it may continue.
const STALL_CHECK: Duration = Duration::from_millis(1);

impl RingDisk {
    /// Writes with direct I/O. With `sync`, the chunk is durable on return.
    pub(super) async fn write_direct(
        &self,
        file: &File,
        at: u64,
        chunk: Chunk,
        sync: bool,
    ) -> DiskResult<()> {
        check_transfer(at, chunk.len());
        if !self.inner.faults.stalls_writes() {
            return self.write_now(file, at, chunk, sync).await;
        }
        let (disk, late, (tell, told)) = (self.clone(), file.clone(), oneshot::channel());
        spawn(async move {
            while disk.inner.faults.stalls_writes() {
                Sleep::new(STALL_CHECK).await;
            }
            let _ = tell.send(disk.write_now(&late, at, chunk, sync).await);
        })
        .detach();
        let written = async { told.await.map_err(io::Error::other) };
        self.in_time(DiskOp::Write, &file.inner.name, written).await?
    }

    async fn write_now(&self, file: &File, at: u64, chunk: Chunk, sync: bool) -> DiskResult<()> {
        fairness::note_write();
        // A short write may mean that the disk is full. The retry then returns the actual error.
        for _ in 0..2 {
            if self.run(DiskOp::Write, file, pin!(file.write_at(at, chunk.clone(), sync))).await?
                == chunk.len()
            {
                return Ok(());
            }
        }
        Err(disk_error(DiskOp::Write, &file.inner.name, &io::ErrorKind::WriteZero.into()))
    }

    /// Runs a write through the page cache on a blocking thread.
    pub(super) async fn write_on_thread(
        &self,
        file: &File,
        at: u64,
        bytes: &[u8],
        write: fn(OwnedFd, u64, &[u8]) -> io::Result<()>,
    ) -> DiskResult<()> {
        let name = &file.inner.name;
        let fd = file.inner.cached().and_then(OwnedFd::try_clone);
        let fd = fd.map_err(|e| disk_error(DiskOp::Write, name, &e))?;
        // Copy the bytes, because pool memory must not be sent to another thread.
        let bytes = bytes.to_vec();
        self.run_blocking(DiskOp::Write, name, move || write(fd, at, &bytes)).await
    }
}
