//! Decides which rare code paths (*buggify sites*, `base::Site`) the engine takes in a simulation, and counts how
//! often it takes each.
//!
//! Each site is enabled in a quarter of the runs. An enabled site *fires*, or takes its rare path, a quarter of the
//! times that it is reached. Every site has its own random number generator, so that sites do not affect each other's
//! decisions.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::rc::Rc;

use base::{HAS_SITES, Site};

use crate::random::Random;

/// The probability that a buggify site (a rare code path) is enabled in a run, in parts per million.
const ON_PPM: u32 = 250_000;

/// The probability that an enabled buggify site takes its rare code path when it is reached, in parts per million.
const FIRES_PPM: u32 = 250_000;

/// The probability, in parts per million, for a buggify site that always takes its rare code path.
pub const ALWAYS: u32 = 1_000_000;

/// The buggify sites that a simulation plan enables, each with its probability of taking the rare code path, in parts
/// per million.
pub type SiteRates = Vec<(Site, u32)>;

/// Returns the buggify site with this name.
pub fn site_named(name: &str) -> Option<Site> {
    Site::ALL.iter().copied().find(|site| format!("{site:?}") == name)
}

thread_local! {
    static IS_SUSPENDED: Cell<bool> = const { Cell::new(false) };
    static DISABLED: RefCell<[bool; SITES]> = const { RefCell::new([false; SITES]) };
}

/// Keeps all sites of the current run from firing, or lets them fire again.
pub fn suspend(is_suspended: bool) {
    IS_SUSPENDED.set(is_suspended);
}

/// Keeps one site from firing for the rest of the current run.
pub fn disable(site: Site) {
    DISABLED.with_borrow_mut(|disabled| disabled[site as usize] = true);
}

const SITES: usize = Site::ALL.len();

/// The number of times that each buggify site took its rare code path, in one or more runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SiteCounts([u64; SITES]);

impl Default for SiteCounts {
    fn default() -> SiteCounts {
        SiteCounts([0; SITES])
    }
}

impl SiteCounts {
    /// Adds the counts of another run.
    pub fn add(&mut self, other: &SiteCounts) {
        self.0.iter_mut().zip(other.0).for_each(|(n, more)| *n += more);
    }

    /// Returns each buggify site with the number of times that it took its rare code path.
    pub fn counts(&self) -> impl Iterator<Item = (Site, u64)> {
        Site::ALL.iter().copied().zip(self.0)
    }

    /// Returns the buggify sites that never took their rare code path. The list is empty in a build without buggify
    /// sites.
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

/// The buggify sites (rare code paths) of one simulation run, with the probability that each is taken.
#[derive(Clone, Debug)]
pub struct Sites {
    /// Each buggify site's random number generator and probability in parts per million, indexed by the site's
    /// number.
    #[cfg_attr(
        not(all(feature = "buggify", debug_assertions)),
        expect(dead_code, reason = "a build without sites never reads it")
    )]
    rates: Vec<(Random, u32)>,
}

impl Sites {
    /// Enables the buggify sites in `planned` with their given probabilities. Unless `calm` is set, also enables a
    /// random subset of the other sites.
    pub fn draw(seed: u64, planned: &[(Site, u32)], calm: bool) -> Sites {
        let mut random = Random::new(!seed);
        let draw = |site: &Site| {
            let stream = random.split();
            let drawn = if random.chance(ON_PPM) && !calm { FIRES_PPM } else { 0 };
            (stream, planned.iter().find(|(other, _)| other == site).map_or(drawn, |(_, ppm)| *ppm))
        };
        Sites { rates: Site::ALL.iter().map(draw).collect() }
    }

    /// Calls `world` with these buggify sites installed for the current thread. Returns the result of `world`, and
    /// how often each site took its rare code path.
    pub fn run<T>(self, world: impl FnOnce() -> T) -> (T, SiteCounts) {
        suspend(false);
        DISABLED.set([false; SITES]);
        let fired = Rc::new(RefCell::new(SiteCounts::default()));
        let _deciding = BuggifyGuard::begin(self, fired.clone());
        let result = world();
        let fired = *fired.borrow();
        (result, fired)
    }
}

/// Uninstalls the thread's buggify callback when dropped, even if the simulation panics.
struct BuggifyGuard;

#[cfg(all(feature = "buggify", debug_assertions))]
impl BuggifyGuard {
    fn begin(mut sites: Sites, fired: Rc<RefCell<SiteCounts>>) -> BuggifyGuard {
        base::decide(Some(Box::new(move |site| {
            let number = site as usize;
            let (stream, ppm) = &mut sites.rates[number];
            let is_disabled = DISABLED.with_borrow(|disabled| disabled[number]);
            let fires = stream.chance(*ppm) && !IS_SUSPENDED.get() && !is_disabled;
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
