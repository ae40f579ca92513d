//! Profiles every heap allocation in this process, and attributes it to the first stack frame that belongs to Ringlog
//! or the runtime. The program must use [`dhat::Alloc`] as its allocator.

use std::collections::BTreeMap;

use crate::real_dir;

/// Number of stack frames to record, enough to get past the standard library's frames.
const FRAMES: usize = 40;

/// The code responsible for an allocation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum AllocationOwner {
    /// A Ringlog crate.
    Ours,
    /// The async runtime, for its own operations.
    Runtime,
    /// Neither Ringlog nor the runtime is on the stack, as in standard library threads and the benchmark's client.
    Neither,
}

/// The crates that identify a stack frame as Ringlog's.
const OURS: [&str; 11] = [
    "auth",
    "base",
    "cluster",
    "coordinator",
    "engine",
    "metadata",
    "runtime",
    "server",
    "storage",
    "tiering",
    "wire",
];

/// The crates of the async runtime.
const RUNTIME: [&str; 2] = ["async_task", "glommio"];

/// Parses a stack frame of the form `0xADDRESS: function (path/of/file.rs:line:column)`. Returns whether the code is
/// Ringlog's or the runtime's, and its location. The function's name decides, because a build without debug
/// information has no file names.
fn place(frame: &str) -> Option<(AllocationOwner, String)> {
    let location = frame.split_once(": ")?.1;
    let crate_name = location.trim_start_matches('<').split("::").next()?;
    let owner = if OURS.contains(&crate_name) {
        AllocationOwner::Ours
    } else if RUNTIME.contains(&crate_name) {
        AllocationOwner::Runtime
    } else {
        return None;
    };
    Some((owner, location.to_owned()))
}

/// The number of allocations and bytes at one code location.
#[derive(Default, Debug)]
pub struct AllocationSite {
    /// The number of allocations.
    pub blocks: u64,
    /// The total size of the allocations, in bytes.
    pub bytes: u64,
}

/// Allocation totals, keyed by the responsible code and its source location.
pub type AllocationSites = BTreeMap<(AllocationOwner, String), AllocationSite>;

/// Runs `work` and returns its heap allocations, grouped by the responsible code and its source location.
///
/// # Panics
/// If the profile cannot be written, or another profile is in progress.
pub fn profile(work: impl FnOnce()) -> AllocationSites {
    let dir = real_dir();
    let path = dir.path().join("heap.json");
    let profiler = dhat::Profiler::builder().file_name(&path).trim_backtraces(Some(FRAMES)).build();
    work();
    drop(profiler);
    let text = std::fs::read(&path).expect("the profile");
    let profile: serde_json::Value = serde_json::from_slice(&text).expect("a profile is JSON");
    let frames = profile["ftbl"].as_array().expect("frames");
    let mut sites = AllocationSites::new();
    for point in profile["pps"].as_array().expect("points") {
        let stack = point["fs"].as_array().expect("a stack").iter();
        let mut named = stack.filter_map(|i| frames[i.as_u64()? as usize].as_str());
        let owner = named.find_map(place);
        let site =
            sites.entry(owner.unwrap_or((AllocationOwner::Neither, "elsewhere".to_owned()))).or_default();
        site.blocks += point["tbk"].as_u64().expect("blocks");
        site.bytes += point["tb"].as_u64().expect("bytes");
    }
    sites
}
