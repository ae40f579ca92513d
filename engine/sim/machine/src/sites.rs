//! Which rare ways of the engine a world goes (`engine::base::Site`), and how often it did.
//!
//! Each site is on in a quarter of the worlds, and where it is on the engine goes the rare way in a quarter of
//! the times that it comes there. Every site has a stream of chance of its own: what one draws shifts no other.

use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;

use base::{HAS_SITES, Site};

use crate::random::Random;

/// A site is on in this part of the worlds, in a million.
const ON_PPM: u32 = 250_000;

/// One that is on fires this often, in a million.
const FIRES_PPM: u32 = 250_000;

/// The rate of a site that always fires.
pub const ALWAYS: u32 = 1_000_000;

/// Sites whose rates a plan sets, in parts per million.
pub type SiteRates = Vec<(Site, u32)>;

/// Returns the buggify site with this name.
pub fn site_named(name: &str) -> Option<Site> {
    Site::ALL.iter().copied().find(|site| format!("{site:?}") == name)
}

const SITES: usize = Site::ALL.len();

/// How often each site fired, in one world or in many.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SiteCounts([u64; SITES]);

impl Default for SiteCounts {
    fn default() -> SiteCounts {
        SiteCounts([0; SITES])
    }
}

impl SiteCounts {
    /// Adds what fired in another world.
    pub fn add(&mut self, other: &SiteCounts) {
        self.0.iter_mut().zip(other.0).for_each(|(n, more)| *n += more);
    }

    /// Every site and how often it fired.
    pub fn counts(&self) -> impl Iterator<Item = (Site, u64)> {
        Site::ALL.iter().copied().zip(self.0)
    }

    /// Those that never did; none in a build without sites.
    #[must_use]
    pub fn never(&self) -> Vec<Site> {
        self.counts().filter(|(_, n)| *n == 0 && HAS_SITES).map(|(site, _)| site).collect()
    }
}

impl fmt::Display for SiteCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words: Vec<String> = self.counts().map(|(site, n)| format!("{n} {site:?}")).collect();
        f.write_str(&words.join(" · "))
    }
}

/// The sites of a world.
#[derive(Clone, Debug)]
pub struct Sites {
    /// Each site's random stream and rate, by its number.
    #[cfg_attr(
        not(all(feature = "buggify", debug_assertions)),
        expect(dead_code, reason = "a build without sites never reads it")
    )]
    rates: Vec<(Random, u32)>,
}

impl Sites {
    /// Enables the `planned` sites and, unless the run is `calm`, a random subset of the others.
    pub fn draw(seed: u64, planned: &[(Site, u32)], calm: bool) -> Sites {
        let mut random = Random::new(!seed);
        let draw = |site: &Site| {
            let stream = random.split();
            let drawn = if random.chance(ON_PPM) && !calm { FIRES_PPM } else { 0 };
            (stream, planned.iter().find(|(other, _)| other == site).map_or(drawn, |(_, ppm)| *ppm))
        };
        Sites { rates: Site::ALL.iter().map(draw).collect() }
    }

    /// Lets the sites decide for this thread's engine while `world` runs.
    pub fn run<T>(self, world: impl FnOnce() -> T) -> (T, SiteCounts) {
        let fired = Rc::new(RefCell::new(SiteCounts::default()));
        let _deciding = BuggifyGuard::begin(self, fired.clone());
        let result = world();
        let fired = *fired.borrow();
        (result, fired)
    }
}

/// Nobody decides any more when it goes, also where an assertion ended the world.
struct BuggifyGuard;

#[cfg(all(feature = "buggify", debug_assertions))]
impl BuggifyGuard {
    fn begin(mut sites: Sites, fired: Rc<RefCell<SiteCounts>>) -> BuggifyGuard {
        base::decide(Some(Box::new(move |site| {
            let number = site as usize;
            let (stream, ppm) = &mut sites.rates[number];
            let fires = stream.chance(*ppm);
            fired.borrow_mut().0[number] += u64::from(fires);
            fires
        })));
        BuggifyGuard
    }
}

#[cfg(all(feature = "buggify", debug_assertions))]
impl Drop for BuggifyGuard {
    fn drop(&mut self) {
        base::decide(None);
    }
}

#[cfg(not(all(feature = "buggify", debug_assertions)))]
impl BuggifyGuard {
    fn begin(_: Sites, _: Rc<RefCell<SiteCounts>>) -> BuggifyGuard {
        BuggifyGuard
    }
}
