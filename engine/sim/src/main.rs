//! `ringlog-sim` searches seeds for failures and minimizes the first failing run.
//!
//! Run it as `cargo run --profile sim -p sim -- OPTIONS`:
//!
//! ```text
//! --for 1h                  run seeds 0, 1, 2 … on all cores
//! --seed 42 --trace         replay one seed and print its events
//! --seed 42 --keep 3-7,9    replay only these actions
//! --seed 42 --every-step    crash at every disk operation of the seed's first actions
//! --frames                  simulate a complete broker with Kafka clients
//! --quorum                  simulate the metadata quorum alone
//! --cluster                 simulate a replicated cluster
//! --transactions            simulate transactional producers and read_committed consumers
//! ```

use std::process::{Command, ExitCode, Stdio};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use base::{Bug, HAS_SITES};
use clap::{Parser, ValueEnum};
use sim::run::act_selection::ActSelection;
use sim::run::cluster::features::{Feature, FeatureOverrides};
use sim::run::event_counts::EventCounts;
use sim::run::plan::Plan;
use sim::run::search::{complete_coverage, cores, search, stop_everywhere, try_plan};
use sim::run::shrink::{kind, shrink};
use sim::run::{SimulationPlan, broker, cluster, transactions};
use tracing_subscriber::fmt::format::Writer;

/// The minimum number of seeds at which the coverage minimums are enforced. A search with fewer seeds is only a spot
/// check, and runs no extra seeds to reach them.
const SEARCH_SEEDS_MIN: u64 = 16;

/// Deterministic crash and fault simulator for Ringlog. The same seed always produces the same run.
#[derive(Parser, Debug)]
#[command(name = "ringlog-sim", version)]
struct Args {
    /// Number of seeds to run
    #[arg(long, default_value_t = 1_000, conflicts_with = "time")]
    seeds: u64,
    /// Run seeds for this long, such as 90s, 15m or 8h
    #[arg(long = "for", value_name = "TIME", value_parser = time)]
    time: Option<Duration>,
    /// First seed to run; with --trace, --keep or --every-step, the only seed
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Replay only these actions, as printed by a failing run, such as calm,3-7,9!
    ///
    /// `calm` disables clock faults and forced rare code paths. `!` lets the recovery after that crash run undisturbed.
    #[arg(long, value_name = "ACTS")]
    keep: Option<ActSelection>,
    /// Inject disk errors, hangs, full disks and corruption
    #[arg(long)]
    rough: bool,
    /// Write batches directly to segments, and reuse segment files
    #[arg(long, conflicts_with_all = ["rough", "frames"])]
    recycled: bool,
    /// Use relaxed (unflushed) topics and a minimal journal
    #[arg(long, conflicts_with_all = ["rough", "recycled", "frames"])]
    relaxed: bool,
    /// Defer segment writes in every seed, with large batches and frequent truncations
    #[arg(long, conflicts_with_all = ["recycled", "relaxed", "frames", "quorum", "cluster", "transactions"])]
    backlog: bool,
    /// Simulate a complete broker whose clients use the Kafka protocol
    #[arg(long)]
    frames: bool,
    /// Simulate only the metadata quorum
    #[arg(long, conflicts_with_all = ["rough", "frames"])]
    quorum: bool,
    /// Simulate up to five brokers, with a random subset of features and faults per seed
    #[arg(long, conflicts_with_all = ["rough", "frames", "quorum"])]
    cluster: bool,
    /// Enable these cluster features in every seed
    #[arg(long, value_name = "FEATURES", value_delimiter = ',', requires = "cluster")]
    with: Vec<Feature>,
    /// Disable these cluster features in every seed
    #[arg(
        long,
        value_name = "FEATURES",
        value_delimiter = ',',
        requires = "cluster",
        hide_possible_values = true
    )]
    without: Vec<Feature>,
    /// Disable every cluster feature that --with does not name
    #[arg(long, requires = "cluster", conflicts_with = "without")]
    only: bool,
    /// Steer every seed toward triggering this coverage counter or buggify site
    #[arg(long, value_name = "EVENT", value_parser = event, conflicts_with = "every_step")]
    aim: Option<String>,
    /// Enable this deliberate `base::Bug`; needs a build with debug assertions
    #[arg(long, value_name = "BUG", value_parser = bug, conflicts_with = "every_step")]
    plant: Option<Bug>,
    /// Simulate transactional producers on one machine's storage
    #[arg(long, conflicts_with_all = ["frames", "quorum", "cluster"])]
    transactions: bool,
    /// Crash before and after every disk modification in the seed's workload and recovery
    #[arg(long, conflicts_with_all = ["rough", "frames", "quorum", "cluster", "transactions", "keep", "trace"])]
    every_step: bool,
    /// Continue after a failure and list all failing seeds; needs a build that unwinds (`--profile sim`)
    #[arg(long, conflicts_with_all = ["every_step", "keep", "trace"])]
    all: bool,
    /// Replay one seed and print its events
    #[arg(long)]
    trace: bool,
    /// Number of worker threads
    #[arg(long, default_value_t = cores())]
    jobs: usize,
}

fn time(text: &str) -> Result<Duration, String> {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let number: u64 = number.parse().map_err(|_| format!("invalid duration `{text}`"))?;
    match unit {
        "s" | "" => Ok(Duration::from_secs(number)),
        "m" => Ok(Duration::from_secs(number * 60)),
        "h" => Ok(Duration::from_secs(number * 3_600)),
        _ => Err(format!("`{text}`: a duration must end with s, m or h")),
    }
}

fn event(name: &str) -> Result<String, String> {
    match EventCounts::has_event(name) {
        true => Ok(name.to_owned()),
        false => Err("expected a coverage counter, such as copies_skipped, or a buggify site".to_owned()),
    }
}

fn bug(name: &str) -> Result<Bug, String> {
    if !cfg!(all(feature = "planted", debug_assertions)) {
        return Err("this build has no planted bugs; use a profile with debug assertions".to_owned());
    }
    let bug = Bug::ALL.iter().find(|bug| format!("{bug:?}") == name);
    bug.copied().ok_or_else(|| format!("expected one of {:?}", Bug::ALL))
}

/// The simulation mode and options with which seeds are run.
#[derive(Clone)]
struct Kind {
    aim: Option<String>,
    overrides: FeatureOverrides,
    plant: Option<Bug>,
    rough: bool,
    recycled: bool,
    relaxed: bool,
    backlog: bool,
    frames: bool,
    quorum: bool,
    cluster: bool,
    transactions: bool,
}

impl Kind {
    /// Returns the simulation plan for a seed. Also enables the deliberate bug chosen with `--plant` on the calling
    /// thread.
    fn plan(&self, seed: u64) -> Box<dyn SimulationPlan> {
        #[cfg(all(feature = "planted", debug_assertions))]
        base::plant(self.plant);
        let mut plan = self.draw(seed);
        if let Some(event) = &self.aim {
            plan.aim_at(event);
        }
        plan
    }

    fn draw(&self, seed: u64) -> Box<dyn SimulationPlan> {
        if self.quorum {
            return Box::new(sim::quorum::Plan::of(seed));
        }
        if self.cluster {
            return Box::new(cluster::plan::Plan::with(seed, &self.overrides));
        }
        if self.transactions {
            let plan = if self.rough { transactions::Plan::rough } else { transactions::Plan::of };
            return Box::new(plan(seed));
        }
        if self.recycled {
            return Box::new(Plan::recycled(seed));
        }
        if self.relaxed {
            return Box::new(Plan::relaxed(seed));
        }
        if self.backlog {
            return Box::new(if self.rough { Plan::rough(seed) } else { Plan::of(seed) }.with_backlog());
        }
        match (self.frames, self.rough) {
            (false, false) => Box::new(Plan::of(seed)),
            (false, true) => Box::new(Plan::rough(seed)),
            (true, false) => Box::new(broker::plan::Plan::of(seed)),
            (true, true) => Box::new(broker::plan::Plan::rough(seed)),
        }
    }

    /// Returns the command-line flags that select this mode.
    fn flags(&self) -> impl Iterator<Item = String> {
        let flags = [
            ("--rough", self.rough),
            ("--recycled", self.recycled),
            ("--relaxed", self.relaxed),
            ("--backlog", self.backlog),
            ("--frames", self.frames),
            ("--quorum", self.quorum),
            ("--cluster", self.cluster),
            ("--transactions", self.transactions),
        ];
        let list = |flag: &str, features: &[Feature]| {
            let values = features.iter().filter_map(Feature::to_possible_value);
            let names: Vec<String> = values.map(|value| value.get_name().to_owned()).collect();
            (!names.is_empty()).then(|| format!("{flag}={}", names.join(",")))
        };
        let plant = self.plant.map(|bug| format!("--plant={bug:?}"));
        let aim = self.aim.as_ref().map(|event| format!("--aim={event}"));
        let options =
            [list("--with", &self.overrides.on), list("--without", &self.overrides.off), plant, aim];
        let flags = flags.into_iter().filter(|(_, is_on)| *is_on).map(|(flag, _)| flag.to_owned());
        flags.chain(options.into_iter().flatten())
    }
}

impl Args {
    fn kind(&self) -> Kind {
        let Args { rough, recycled, relaxed, backlog, frames, quorum, cluster, transactions, plant, .. } =
            *self;
        let overrides = match self.only {
            true => FeatureOverrides::only(&self.with),
            false => FeatureOverrides { on: self.with.clone(), off: self.without.clone() },
        };
        Kind {
            aim: self.aim.clone(),
            overrides,
            plant,
            rough,
            recycled,
            relaxed,
            backlog,
            frames,
            quorum,
            cluster,
            transactions,
        }
    }
}

fn main() -> ExitCode {
    let args = Args::parse();
    if !HAS_SITES {
        eprintln!(
            "warning: this build has no buggify sites, so it forces no rare code paths and runs seeds differently; \
             build with `--profile sim` and the default features"
        );
    }
    if args.trace || args.keep.is_some() {
        return one(&args);
    }
    if args.every_step {
        return every_step(args.seed, args.backlog);
    }
    many(&args)
}

/// Runs one workload and its recovery repeatedly, crashing before and after each step that modifies the disk.
fn every_step(seed: u64, backlog: bool) -> ExitCode {
    let plan = if backlog { Plan::of(seed).with_backlog() } else { Plan::of(seed) };
    let (story, failure) = stop_everywhere(&plan, |plan| {
        let outcome = sim::run::run(plan, None, false);
        outcome.failure.map_or(Ok(outcome.story), Err)
    });
    println!("seed {seed}: {story}");
    match failure {
        None => ExitCode::SUCCESS,
        Some(failure) => {
            println!("FAILED {failure}");
            ExitCode::FAILURE
        }
    }
}

/// Runs one seed in this process. A panic is reported like any other failure.
fn one(args: &Args) -> ExitCode {
    std::panic::set_hook(Box::new(|panic| {
        println!("FAILED panic: {}", told(panic));
        std::process::exit(1);
    }));
    if args.trace && args.cluster {
        print_broker_logs();
    }
    let outcome = sim::run::run(&*args.kind().plan(args.seed), args.keep.as_ref(), args.trace);
    println!("seed {} · hash {:016x} · {}", args.seed, outcome.hash, outcome.story);
    match outcome.failure {
        None => ExitCode::SUCCESS,
        Some(failure) => {
            println!("FAILED {failure}");
            ExitCode::FAILURE
        }
    }
}

/// Adds the brokers' log lines to the trace, with the virtual time and the ID of the broker.
fn print_broker_logs() {
    let timer: fn(&mut Writer<'_>) -> std::fmt::Result = |writer| {
        let (machine, time) = sim_machine::universe::current_step();
        write!(writer, "{:>12.3} ms    broker {}", time.as_secs_f64() * 1e3, machine + 1)
    };
    tracing_subscriber::fmt().with_timer(timer).with_ansi(false).with_target(false).init();
}

fn told(panic: &std::panic::PanicHookInfo<'_>) -> String {
    let text = panic.payload_as_str().unwrap_or("?");
    panic.location().map_or_else(|| text.to_owned(), |at| format!("{text} at {at}"))
}

thread_local! {
    /// The seed that this thread is running.
    static SEED: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

/// Whether a seed has already failed. Only the first failure is minimized and reported.
static FAILED: AtomicBool = AtomicBool::new(false);

fn many(args: &Args) -> ExitCode {
    let (kind, all) = (args.kind(), args.all);
    // A release build aborts on the first panic, so the hook must report the failure.
    std::panic::set_hook(Box::new(move |panic| {
        if all {
            return;
        }
        if !FAILED.swap(true, Ordering::SeqCst) {
            tell(SEED.get(), &kind, &format!("panic: {}", told(panic)));
            std::process::exit(1);
        }
        // Another thread is reporting its failure and will then exit the process.
        loop {
            std::thread::park();
        }
    }));
    let kind = &args.kind();
    static BEGAN: OnceLock<Instant> = OnceLock::new();
    let began = *BEGAN.get_or_init(Instant::now);
    let last = if args.time.is_some() { u64::MAX } else { args.seed.saturating_add(args.seeds) };
    let in_time = || args.time.is_none_or(|time| began.elapsed() < time);
    let goes_on = || in_time() && !FAILED.load(Ordering::SeqCst);
    let (mut story, runs, failures) = search(args.seed..last, args.jobs, goes_on, |seed| {
        if all {
            return try_plan(&*kind.plan(seed));
        }
        SEED.set(seed);
        let outcome = sim::run::run(&*kind.plan(seed), None, false);
        if let Some(failure) = outcome.failure
            && !FAILED.swap(true, Ordering::SeqCst)
        {
            tell(seed, kind, &failure);
            std::process::exit(1);
        }
        Ok(outcome.story)
    });
    let seconds = began.elapsed().as_secs_f64();
    println!("{runs} seeds in {seconds:.1} s on {} threads: {story}", args.jobs);
    println!("buggify sites fired: {}", story.fired);
    let busy = cpu_seconds().unwrap_or(seconds * args.jobs as f64);
    let rate = story.crashes as f64 / busy;
    println!("{rate:.0} cycles/s per core: {} crashes and recoveries in {busy:.2} s of CPU", story.crashes);
    for (seed, failure) in &failures {
        println!("seed {seed} FAILED: {}", failure.lines().next().unwrap_or_default());
    }
    if !failures.is_empty() {
        return ExitCode::FAILURE;
    }
    if runs < SEARCH_SEEDS_MIN || kind.aim.is_some() || !kind.overrides.off.is_empty() {
        println!("coverage minimums apply only to searches of {SEARCH_SEEDS_MIN} or more unrestricted seeds");
        return ExitCode::SUCCESS;
    }
    if !HAS_SITES {
        println!("FAILED: coverage cannot be checked without buggify sites; build with `--profile sim`");
        return ExitCode::FAILURE;
    }
    let missing = |story: &EventCounts| match *kind {
        Kind { quorum: true, .. } => story.missing_by_quorum(runs),
        Kind { cluster: true, .. } => story.missing_by_cluster(runs),
        Kind { transactions: true, .. } => story.missing_by_transactions(runs),
        Kind { frames: true, rough, .. } => story.missing_by_frames(runs, rough),
        Kind { backlog: true, rough, .. } => story.missing_by_backlog(runs, rough),
        Kind { recycled: true, .. } | Kind { relaxed: true, .. } => Vec::new(),
        Kind { rough, .. } => story.missing(runs, rough),
    };
    // Remove the panic hook before the extra runs that target missing coverage, because the hook would replay a
    // failing seed without its `--aim` option.
    drop(std::panic::take_hook());
    let missing = complete_coverage(&mut story, args.seed.wrapping_add(runs), missing, |event, seed| {
        let aimed = Kind { aim: Some(event.to_owned()), ..kind.clone() };
        try_plan(&*aimed.plan(seed)).unwrap_or_else(|failure| {
            tell(seed, &aimed, &failure);
            std::process::exit(1)
        })
    });
    if missing.is_empty() {
        return ExitCode::SUCCESS;
    }
    println!("FAILED: insufficient coverage: {}", missing.join(", "));
    ExitCode::FAILURE
}

/// Returns the CPU time of this process in seconds. Linux counts it in hundredths of a second.
fn cpu_seconds() -> Option<f64> {
    const TICKS_PER_SECOND: f64 = 100.0;
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    // The preceding command name may contain any character, including a closing parenthesis.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let ticks = |index: usize| fields.get(index)?.parse::<f64>().ok();
    Some((ticks(11)? + ticks(12)?) / TICKS_PER_SECOND)
}

/// Minimizes a failing run, and reports its seed, the minimal list of actions and the command to replay them. Each
/// minimization attempt runs in a child process, so that a panic counts as an ordinary failure.
fn tell(seed: u64, worlds: &Kind, failure: &str) {
    println!("seed {seed} FAILED: {failure}");
    let plan = worlds.plan(seed);
    let acts = plan.acts();
    let flags: String = worlds.flags().map(|flag| format!("{flag} ")).collect();
    let program = std::env::current_exe().expect("a program knows where it is");
    let replay = |keep: &ActSelection| {
        let mut command = Command::new(&program);
        command.args(["--seed", &seed.to_string(), "--keep", &keep.to_string()]).args(worlds.flags());
        command.stderr(Stdio::null());
        command
    };
    let failed = |keep: &ActSelection| -> Option<String> {
        let output = replay(keep).output().ok()?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        text.lines().find_map(|line| line.strip_prefix("FAILED ")).map(str::to_owned)
    };
    let wanted = kind(failure.lines().next().unwrap_or_default());
    let kept =
        shrink(acts, |act| plan.is_crash(act), |keep| failed(keep).is_some_and(|f| kind(&f) == wanted));
    println!("minimized to {} of {acts} actions:", kept.acts.len());
    if let Ok(output) = replay(&kept).arg("--trace").output() {
        print!("{}", String::from_utf8_lossy(&output.stdout));
    }
    println!("replay with: cargo run --profile sim -p sim -- {flags}--seed {seed} --keep {kept} --trace");
}
