//! Translates `messageSizeDistribution` into weighted record sizes.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use load::stamp::STAMP_BYTES;

use crate::quantity::RecordSizes;

/// Converts each range to its midpoint, which is the size that OMB sends. Also returns whether a size was raised to
/// the minimum that the data check needs.
pub(super) fn record_sizes(weights: &BTreeMap<String, u32>) -> anyhow::Result<(RecordSizes, bool)> {
    let mut classes = Vec::new();
    for (range, &weight) in weights {
        let size = midpoint(range)
            .with_context(|| format!("{range:?} is not a range such as \"256-1024\" or \"1KB-4KB\""))?;
        classes.extend((weight > 0).then_some((size, weight)));
    }
    ensure!(!classes.is_empty(), "at least one range needs a weight above 0");
    classes.sort_unstable();
    let list: Vec<String> =
        classes.iter().map(|&(size, weight)| format!("{}:{weight}", size.max(STAMP_BYTES))).collect();
    Ok((list.join(",").parse().map_err(anyhow::Error::msg)?, classes[0].0 < STAMP_BYTES))
}

fn midpoint(range: &str) -> Option<usize> {
    let (min, max) = range.split_once('-')?;
    let (min, max) = (bytes(min)?, bytes(max)?);
    (min <= max).then(|| min.midpoint(max))
}

/// Parses a size. Unlike in Ringlog's own options, KB and MB are powers of two.
fn bytes(text: &str) -> Option<usize> {
    let text = text.trim().to_ascii_uppercase();
    let (number, factor) = [("KB", 1 << 10), ("MB", 1 << 20), ("B", 1), ("", 1)]
        .into_iter()
        .find_map(|(unit, factor)| Some((text.strip_suffix(unit)?, factor)))?;
    number.trim().parse::<usize>().ok()?.checked_mul(factor)
}
