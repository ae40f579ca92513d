//! Profiles every heap allocation in this process, and attributes it to the first stack frame that belongs to Ringlog
//! or the runtime. The program must use [`dhat::Alloc`] as its allocator.

use std::collections::BTreeMap;
use std::path::Path;

use crate::real_dir;

/// Number of stack frames to record, enough to get past the standard library's frames.
const FRAMES: usize = 20;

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

/// The source directories that identify a stack frame as Ringlog's. A frame shows only the last three components of
/// its file's path.
const OURS: [&str; 10] = [
    "",
    "engine",
    "engine/base",
    "engine/cluster",
    "engine/coordinator",
    "engine/metadata",
    "engine/runtime",
    "engine/storage",
    "engine/wire",
    "server",
];

/// The runtime's source directories, as they appear in stack frames.
const RUNTIME: [&str; 8] = ["sys", "io", "executor", "task", "timer", "channels", "net", "sync"];

/// Parses a stack frame of the form `0xADDRESS: function (path/of/file.rs:line:column)`. Returns whether the code is
/// Ringlog's or the runtime's, and its source location.
fn place(frame: &str) -> Option<(AllocationOwner, String)> {
    let (function, rest) = frame.split_once(": ")?.1.rsplit_once(" (")?;
    let mut parts = rest.split(':');
    let (file, line) = (parts.next()?, parts.next()?);
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent()?;
    let owner = if file.starts_with("benches/") {
        return None;
    } else if OURS.iter().any(|folder| root.join(folder).join(file).is_file()) {
        AllocationOwner::Ours
    } else if file.starts_with("glommio-") || RUNTIME.iter().any(|f| file.starts_with(&format!("src/{f}/"))) {
        AllocationOwner::Runtime
    } else {
        return None;
    };
    let function = function.split('<').next().filter(|name| !name.is_empty()).unwrap_or(function);
    Some((owner, format!("{file}:{line} {function}")))
}

/// The number of allocations and bytes at one code location.
#[derive(Default, Debug)]
pub struct AllocationSite {
    /// The number of allocations.
    pub blocks: u64,
    /// The total size of the allocations, in bytes.
    pub bytes: u64,
}

/// Allocation totals, keyed by the responsible code and its source location (`file:line function`).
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
