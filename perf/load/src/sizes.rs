//! Draws record value sizes.

use super::plan::{Sizes, WeightedSize};
use super::random::Random;

/// Draws a value size. Chooses a size class by weight, or uses `bounds` if there are no classes, and then draws
/// uniformly from that range.
pub(super) fn draw(bounds: Sizes, classes: &[WeightedSize], random: &mut Random) -> usize {
    let Sizes { min, max } = choose(classes, random).unwrap_or(bounds);
    if min == max { min } else { min + random.below((max - min) as u64 + 1) as usize }
}

fn choose(classes: &[WeightedSize], random: &mut Random) -> Option<Sizes> {
    let (last, others) = classes.split_last()?;
    let mut remaining = random.unit() * classes.iter().map(|class| class.weight).sum::<f64>();
    let chosen = others.iter().find(|class| {
        remaining -= class.weight;
        remaining <= 0.0
    });
    Some(chosen.unwrap_or(last).sizes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_follow_their_weights() {
        let classes = [(100, 100, 5.0), (1_000, 1_001, 2.0), (50, 50, 1.0)]
            .map(|(min, max, weight)| WeightedSize { sizes: Sizes { min, max }, weight });
        let mut random = Random::new(1);
        let drawn: Vec<usize> =
            (0..8_000).map(|_| draw(Sizes { min: 50, max: 1_001 }, &classes, &mut random)).collect();
        for (size, expected) in [(100, 5_000), (1_000, 1_000), (1_001, 1_000), (50, 1_000)] {
            let count = drawn.iter().filter(|drawn| **drawn == size).count();
            assert!(count.abs_diff(expected) < 150, "{count} values of {size} bytes");
        }
    }
}
