//! Labels a row with the durability that its brokers reported. A broker may accept a mode's topic settings without
//! applying them.

use report::run::data::DurabilityMode;
use report::versus::document::{RowDocument, Side, SideDocument};

use super::loads::ResolvedRow;

/// The words with which a row's title states whether Ringlog and the other broker flush.
pub(super) fn in_title(ours: Option<bool>, theirs: Option<bool>) -> &'static str {
    match (ours, theirs) {
        (Some(true), Some(true)) => "both flushed",
        (Some(true), Some(false)) => "only Ringlog flushed",
        (Some(false), Some(true)) => "only the other side flushed",
        (Some(false), Some(false)) => "neither flushed",
        (None, _) | (_, None) => "durability unknown",
    }
}

/// Replaces each label that the row's runs do not confirm.
pub(super) fn label(row: &mut RowDocument, requested: &ResolvedRow) {
    let Ok(theirs) = &requested.theirs else { return };
    let requested_flushes = (requested.ours.document.flushed, theirs.document.flushed);

    for (side, load) in requested.loads() {
        let slots = || row.slots.iter().chain(&row.unpinned).filter(|slot| slot.side == side);
        let mut reported: Vec<_> =
            slots().filter_map(|slot| slot.conditions.durability.as_ref()).map(flushes).collect();

        // A side whose runs all failed has confirmed nothing.
        if reported.is_empty() && slots().next().is_some() {
            reported.push(None);
        }
        if reported.iter().all(|flushed| *flushed == load.document.flushed) {
            continue;
        }

        let flushed = reported[0].filter(|_| reported.iter().all(|other| *other == reported[0]));
        let document = if side == Side::Ours { Some(&mut row.ours) } else { row.theirs.as_mut() };
        if let Some(document) = document {
            replace_mode(document, flushed, &load.document.mode);
        }
    }

    let found = (row.ours.flushed, row.theirs.as_ref().and_then(|side| side.flushed));
    if found != requested_flushes {
        let title = &requested.row.title;
        let claim = in_title(requested_flushes.0, requested_flushes.1);
        let mut finding = in_title(found.0, found.1).to_owned();

        // The rows of one load would otherwise have the same title.
        if found.0.is_none() || found.1.is_none() {
            let asks_for_flush = requested_flushes.1 == Some(true);
            finding += if asks_for_flush { " (flush requested)" } else { " (no flush requested)" };
        }

        row.title = if title.contains(claim) {
            title.replace(claim, &finding)
        } else {
            format!("{title}, {finding}")
        };
    }
}

fn flushes(mode: &DurabilityMode) -> Option<bool> {
    match mode {
        DurabilityMode::Flushed { .. } => Some(true),
        DurabilityMode::Relaxed { .. } => Some(false),
        DurabilityMode::Unknown { .. } => None,
    }
}

fn replace_mode(document: &mut SideDocument, flushed: Option<bool>, requested: &str) {
    let (mode, finding) = match flushed {
        Some(true) => ("flushed", "reported that it flushes before it acknowledges"),
        Some(false) => ("not flushed", "reported that it acknowledges before it flushes"),
        None => ("durability unknown", "did not confirm it"),
    };
    document.flushed = flushed;
    document.mode = mode.to_string();
    document.meaning = format!("the row asked for the mode \"{requested}\", but the broker {finding}");
}
