//! The disk space that a temporary broker needs.

use text::units;

use crate::scratch::MARGIN_BYTES;
use crate::topology::AUTO_PREFIX;

/// Returns the size that the journals of a Ringlog broker on `cpus` CPUs can reach after `written` bytes of records.
/// It assumes a fast disk, because the broker chooses fewer shards only when it starts.
pub(super) fn journal_bytes(settings: &[String], cpus: usize, written: u64) -> u64 {
    let text = |wanted: &str| {
        let mut pairs = settings.iter().filter_map(|setting| setting.split_once('='));
        pairs.rfind(|(name, _)| name.trim() == wanted).map(|(_, value)| value.trim())
    };
    let number = |name: &str| text(name)?.parse::<u64>().ok().filter(|value| *value > 0);

    let cores = match text("server.cores").map(|cores| cores.trim_start_matches(AUTO_PREFIX)) {
        None | Some("auto") => cpus.saturating_sub(1),
        Some("all") => cpus,
        Some(list) => load::cpus::listed(list).len(),
    };
    let shards = number("server.shards").unwrap_or(cores.max(1) as u64);
    let file = number("journal.file_bytes").unwrap_or(64 << 20);
    let first = number("journal.first_file_bytes").unwrap_or(8 << 20).min(file);
    let full = shards.saturating_mul(file).saturating_mul(number("journal.files").unwrap_or(4));

    // A shard adds a file whenever its journal is half full.
    let grown = shards.saturating_mul(first.saturating_add(file)).saturating_add(written.saturating_mul(2));
    grown.min(full)
}

/// Describes the problem if the `free` bytes in `dir` do not hold the records, the journals and a margin.
pub(super) fn shortage(dir: &str, free: u64, records: u64, journals: u64) -> Option<String> {
    let needed = records.saturating_add(journals).saturating_add(MARGIN_BYTES);
    if free >= needed {
        return None;
    }

    let journals = match journals {
        0 => String::new(),
        bytes => format!(" and {} for journals (server.shards, journal.file_bytes)", units::bytes(bytes)),
    };
    let [free, needed, margin] = [free, needed, MARGIN_BYTES].map(units::bytes);
    Some(format!(
        "{dir} has {free} free, but the benchmark needs {needed}, including {margin} that must remain \
         free{journals}; write less data, or choose a larger disk with --remote-dir"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn journals_grow_with_the_shards_and_the_data_up_to_their_limit() {
        for (setting, written, mib) in [
            ("server.shards=0", 100 << 20, 15 * 72 + 200),
            ("server.cores=all", u64::MAX, 16 * 256),
            ("server.cores=auto:0-7", u64::MAX, 8 * 256),
            ("server.shards=2", u64::MAX, 2 * 256),
            ("journal.file_bytes=1048576", u64::MAX, 15 * 4),
        ] {
            assert_eq!(journal_bytes(&[setting.to_owned()], 16, written) >> 20, mib, "{setting}");
        }
    }
}
