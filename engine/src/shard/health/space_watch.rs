//! What a shard does about the space on its disk: reads it, gives back what it can, tells of failures.

use super::space::{Space, SpaceLevel, SpaceLimits};
use crate::base::{CoreId, Now};
use crate::io::{Disk, DiskError, DiskFault, DiskResult, DiskSpace, FileName, Open};
use crate::shard::state::Shard;

/// Holds nothing; it is there to be given up.
const BALLAST: &str = "ballast";

impl<D: Disk> Shard<D> {
    /// How much space the file system has.
    ///
    /// # Errors
    /// The disk's.
    pub async fn disk_space(&self) -> DiskResult<DiskSpace> {
        self.inner.disk.space().await
    }

    /// Other limits of the disk's space, from the next look on.
    pub fn set_space_limits(&self, limits: SpaceLimits) {
        self.inner.state.borrow_mut().health.space.set_limits(limits);
    }

    /// What there is room for.
    #[must_use]
    pub fn space_level(&self) -> SpaceLevel {
        self.inner.state.borrow().health.space_level()
    }

    /// Whether what is deleted must go from the disk soon.
    #[must_use]
    pub fn is_tight_of_space(&self) -> bool {
        self.inner.state.borrow().health.is_tight_of_space()
    }

    /// Reads how much space there is.
    ///
    /// # Errors
    /// The disk's. The space is judged by the last reading then.
    pub async fn read_space(&self, now: Now) -> DiskResult<SpaceLevel> {
        let disk = self.inner.disk.space().await?;
        let matters = self.inner.state.borrow().health.space.asks_for_ballast(disk);
        let ballast = if matters { self.ballast_bytes().await.ok() } else { None };
        let mut guard = self.inner.state.borrow_mut();
        let state = &mut *guard;
        state.health.space.know_ballast(ballast);
        let unwritten = state.tails.unwritten() + state.frame.bytes();
        state.health.space.read(now.mono, disk, unwritten as u64);
        let told = state.health.space.told();
        if std::mem::replace(&mut state.health.space_told, told) != told {
            tell(self.inner.core, &state.health.space);
        }
        Ok(state.health.space.level())
    }

    /// As [`Shard::read_space`], and gives back what is kept only for speed when there is little. Call it a few
    /// times a second, one at a time.
    ///
    /// # Errors
    /// The disk's. The next call goes on.
    pub async fn look_at_space(&self, now: Now) -> DiskResult<()> {
        self.read_space(now).await?;
        if self.is_tight_of_space() {
            self.drop_free_segments();
        }
        if self.inner.core == CoreId(0) { self.tend_ballast().await } else { Ok(()) }
    }

    /// Learns that an operation failed; whether that was for lack of space.
    pub(crate) fn is_out_of_space(&self, error: &DiskError) -> bool {
        let out = error.fault == DiskFault::NoSpace;
        if out {
            let mut state = self.inner.state.borrow_mut();
            let now = self.inner.now.get().mono;
            state.health.space.failed(now);
            state.stats.no_space_errors += 1;
        }
        out
    }

    /// Bytes of the ballast that lies on the disk: core 0 has made it, the others look.
    async fn ballast_bytes(&self) -> DiskResult<u64> {
        if let Some(bytes) = self.inner.state.borrow().health.ballast {
            return Ok(bytes);
        }
        let disk = &self.inner.disk;
        match disk.open(&FileName::new(BALLAST), Open::Existing).await {
            Ok(file) => disk.len(&file).await,
            Err(error) if error.fault == DiskFault::NotFound => Ok(0),
            Err(error) => Err(error),
        }
    }

    /// Gives the ballast up, or takes it again.
    async fn tend_ballast(&self) -> DiskResult<()> {
        let disk = &self.inner.disk;
        let held = self.inner.state.borrow().health.ballast;
        if let Some(held) = held
            && self.inner.state.borrow().health.space.ballast(held).is_none()
        {
            return Ok(());
        }
        let name = FileName::new(BALLAST);
        let held = self.ballast_bytes().await?;
        let wanted = self.inner.state.borrow().health.space.ballast(held);
        match wanted {
            None => {}
            Some(0) => {
                disk.remove(&name).await?;
                tracing::warn!(bytes = held, "the ballast was given up: it comes back when there is space");
            }
            Some(bytes) => {
                let file = disk.open(&name, Open::OrCreate).await?;
                if let Err(error) = disk.allocate(&file, bytes).await {
                    disk.remove(&name).await?;
                    return Err(error);
                }
            }
        }
        self.inner.state.borrow_mut().health.ballast = Some(wanted.unwrap_or(held));
        Ok(())
    }
}

fn tell(core: CoreId, space: &Space) {
    let (core, free, floor) = (core.0, space.free(), space.floor());
    match space.told() {
        SpaceLevel::Plenty => tracing::info!(core, free, floor, "there is space again: producers are served"),
        SpaceLevel::Low => {
            tracing::error!(
                core,
                free,
                floor,
                "the disk is nearly full: producers are refused until there is space"
            );
        }
        SpaceLevel::Out => {
            tracing::error!(
                core,
                free,
                floor,
                "the disk is full: commits are refused too until there is space"
            );
        }
    }
}
