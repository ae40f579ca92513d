//! Loads, rebuilds, caches and saves the maps that locate batches in retained journal files.

use std::rc::Rc;

use base::io::{BLOCK, Disk, DiskError, DiskResult, FileName, IO_BYTES_MAX};
use base::{Site, buggify};

use super::map::JournalMap;
use super::state::{Backlog, CachedMap};
use crate::journal::{FILE_HEADER_BYTES, FrameHeader};

/// Cached journal maps may use as much memory as 1/N of the buffer pool. With 16 KiB batches, a map is a thousandth
/// of the size of its journal file.
const CACHE_DIVISOR: usize = 8;

/// A longer map file is treated as corrupt.
const MAP_BYTES_MAX: usize = 256 << 20;

/// Rebuilding a journal map stops after this many reads have hit unreadable blocks, because each such read can take
/// seconds on a failing disk.
const FAILED_READS_MAX: usize = 8;

/// A lock that lets one task at a time load a journal map. It is released on drop, because the fetch that holds it
/// may be cancelled.
struct LoadGuard<'a, D: Disk>(&'a Backlog<D>);

impl<D: Disk> Drop for LoadGuard<'_, D> {
    fn drop(&mut self) {
        self.0.loading.set(false);
        self.0.loaded.notify();
    }
}

impl<D: Disk> Backlog<D> {
    /// Returns the map of a retained file.
    pub(super) async fn map(&self, incarnation: u64) -> DiskResult<CachedMap> {
        let _guard = loop {
            let wait = self.loaded.wait();
            if let Some(cached) = self.map_in_memory(incarnation) {
                return Ok(cached);
            }
            if !self.loading.replace(true) {
                break LoadGuard(self);
            }
            wait.await;
        };
        let stored = self.env.disk.read_small(&self.map_name(incarnation), MAP_BYTES_MAX).await;
        let (map, read_error) =
            match stored.ok().flatten().and_then(|bytes| JournalMap::decode(&bytes, incarnation)) {
                Some(map) => (map, None),
                None => match self.open_retained(incarnation).await? {
                    Some(file) => self.rebuild_map(&file, incarnation).await?,
                    // The journal file is missing. Return an empty map without caching it, because the file may be
                    // restored.
                    None => {
                        let map = Rc::new(JournalMap::new(incarnation));
                        return Ok(CachedMap { incarnation, map, memory_bytes: 0, read_error: None });
                    }
                },
            };
        let cached =
            CachedMap { incarnation, memory_bytes: map.memory_bytes(), map: Rc::new(map), read_error };
        self.cache_map(cached.clone());
        Ok(cached)
    }

    /// Returns the map of a retained file. It may lack batches if the file is missing or partly unreadable.
    pub(in crate::shard) async fn file_map(&self, incarnation: u64) -> DiskResult<Rc<JournalMap>> {
        Ok(self.map(incarnation).await?.map)
    }

    fn map_in_memory(&self, incarnation: u64) -> Option<CachedMap> {
        let mut state = self.state.borrow_mut();
        if let Some(map) = state.files.get(&incarnation).and_then(|file| file.unsaved_map.clone()) {
            return Some(CachedMap { incarnation, map, memory_bytes: 0, read_error: None });
        }
        let index = state.maps.iter().rposition(|cached| cached.incarnation == incarnation)?;
        let cached = state.maps.remove(index)?;
        if !buggify(Site::DropMaps) {
            state.maps.push_back(cached.clone());
        }
        Some(cached)
    }

    fn cache_map(&self, cached: CachedMap) {
        let mut state = self.state.borrow_mut();
        if !state.is_covered(cached.incarnation) {
            return;
        }
        let mut bytes: usize = state.maps.iter().chain([&cached]).map(|map| map.memory_bytes).sum();
        while bytes > self.env.disk.pool_size() / CACHE_DIVISOR
            && let Some(evicted) = state.maps.pop_front()
        {
            bytes -= evicted.memory_bytes;
        }
        state.maps.push_back(cached);
    }

    /// Builds a map from the file's valid frames, and saves it unless a part of the file was unreadable.
    async fn rebuild_map(
        &self,
        file: &D::File,
        incarnation: u64,
    ) -> DiskResult<(JournalMap, Option<DiskError>)> {
        let (map, read_error) = self.scan_frames(file, incarnation).await?;
        self.env.stats().backlog_maps_rebuilt += 1;
        if read_error.is_none() && self.state.borrow().is_covered(incarnation) {
            self.save_map(incarnation, &map).await;
        }
        Ok((map, read_error))
    }

    async fn scan_frames(
        &self,
        file: &D::File,
        incarnation: u64,
    ) -> DiskResult<(JournalMap, Option<DiskError>)> {
        let file_bytes = self.env.disk.len(file).await?;
        let (mut map, mut errors) = (JournalMap::new(incarnation), Vec::new());
        // `window[used..]` holds the file's bytes from position `at` on.
        let (mut window, mut used, mut at) = (Vec::new(), 0, FILE_HEADER_BYTES);
        while at < file_bytes && errors.len() < FAILED_READS_MAX {
            let rest = &window[used..];
            let header = FrameHeader::peek(rest).filter(|header| header.incarnation() == incarnation);
            let read_to = at + rest.len() as u64;
            if rest.len() < header.map_or(BLOCK, |header| header.disk_bytes()) && read_to < file_bytes {
                let (bytes, error) = self.salvage(file, read_to, IO_BYTES_MAX).await?;
                window.drain(..std::mem::take(&mut used));
                window.extend(bytes);
                errors.extend(error);
            } else {
                let step = map.add_frame(at, rest).unwrap_or(BLOCK);
                (used, at) = (used + step, at + step as u64);
            }
        }
        Ok((map, errors.pop()))
    }

    /// Saves the maps of journal files that receive no further batches, and frees the memory of those maps.
    pub(super) async fn save_maps(&self) {
        let complete: Vec<(u64, Rc<JournalMap>)> = {
            let state = self.state.borrow();
            let files =
                state.files.iter().filter(|(_, f)| f.covered_bytes.is_some() || self.health.is_closing());
            files.filter_map(|(incarnation, file)| Some((*incarnation, file.unsaved_map.clone()?))).collect()
        };
        for (incarnation, map) in complete {
            self.save_map(incarnation, &map).await;
            self.state.borrow_mut().files.entry(incarnation).and_modify(|file| file.unsaved_map = None);
        }
    }

    async fn save_map(&self, incarnation: u64, map: &JournalMap) {
        if !self.health.has_lost_directory()
            && let Err(error) = self.env.disk.replace(&self.map_name(incarnation), map.encode()).await
        {
            tracing::warn!(%error, "failed to save the map of a journal file; it will be rebuilt when needed");
        }
    }

    pub(super) async fn remove_map(&self, incarnation: u64) {
        // A reused journal file gets a higher incarnation, so its map has another name.
        self.remover.delete_numbered(&self.map_name(incarnation), 0).await;
    }

    fn map_name(&self, incarnation: u64) -> FileName {
        FileName::core_dir(self.env.core).join(JournalMap::file_name(incarnation))
    }
}
