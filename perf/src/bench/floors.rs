//! Implements `ringlog bench floors`, which measures the machine's hardware limits (*floors*) without a broker.

use std::path::PathBuf;

use anyhow::Context;
use deploy::topology::separate_cpu;
use load::cpus::usable_cpus;
use load::floors::budget::Budget;
use load::floors::cores::Cores;
use report::folder;
use report::host::machine;
use report::run::data::{Floors, FloorsSource};
use text::exit;
use text::quantity::Bytes;
use text::{default_dirs, terminal, units};

use super::disk;
use crate::floors::{self, FloorSession};

/// Arguments of `ringlog bench floors`.
#[derive(clap::Args, Clone, Debug)]
pub struct FloorsArgs {
    /// Directory for temporary files, on the disk that the broker would use [default: same as `ringlog bench`]
    #[arg(long, value_name = "DIR", default_value_os_t = default_dirs::data(), hide_default_value = true)]
    pub data: PathBuf,
    /// Print the floors as JSON instead of the table
    #[arg(long)]
    pub json: bool,
    /// Also write floors.json to this directory
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// CPU for the server side of each test [default: the first available CPU]
    #[arg(long, value_name = "CPU")]
    pub server_core: Option<usize>,
    /// CPU for the client side of each test [default: a CPU on another physical core]
    #[arg(long, value_name = "CPU")]
    pub client_core: Option<usize>,
    /// Records per second for the open-loop durable echo test (receive, write, flush, reply)
    #[arg(long, value_name = "N", default_value_t = 20_000.0)]
    pub rate: f64,
    /// Record size for that test
    #[arg(long, value_name = "SIZE", default_value = "1KiB")]
    pub record_size: Bytes,
    /// Run each test only briefly, for a rough estimate
    #[arg(long)]
    pub quick: bool,
}

/// Measures every hardware limit once.
///
/// # Errors
/// If the disk lacks free space or direct I/O, or a system call fails.
pub fn run(args: &FloorsArgs) -> anyhow::Result<u8> {
    if !(args.rate.is_finite() && args.rate > 0.0) {
        return Err(exit::UsageError::new("--rate must be a positive number of records per second").into());
    }
    let server = args.server_core.or_else(|| usable_cpus().first().copied());
    let cores =
        Cores { server, client: args.client_core.or_else(|| separate_cpu(server.as_slice())).or(server) };
    let budget = if args.quick { Budget::quick() } else { Budget::alone() };
    let specs = floors::all(args.rate, usize::try_from(args.record_size.0)?);
    let begun = measure_into(&args.data, specs, cores, budget)?;
    let mut session = begun;
    session.pass(&mut tell).context("cannot measure the floors")?;
    let measured = session.finish(FloorsSource::Alone);
    if let Some(out) = &args.out {
        std::fs::create_dir_all(out).with_context(|| format!("cannot create {}", out.display()))?;
        let path = out.join("floors.json");
        if path.is_file() {
            folder::move_aside(out, std::slice::from_ref(&path))?;
        }
        std::fs::write(&path, format!("{}\n", serde_json::to_string_pretty(&measured)?))
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    if args.json {
        println!("{}", serde_json::to_string_pretty(&measured)?);
    } else {
        print(args, &measured, cores);
    }
    Ok(0)
}

/// Checks the disk, then creates a measurement session in `data`.
fn measure_into(
    data: &std::path::Path,
    specs: Vec<floors::FloorSpec>,
    cores: Cores,
    budget: Budget,
) -> anyhow::Result<FloorSession> {
    std::fs::create_dir_all(data).with_context(|| format!("cannot create {}", data.display()))?;
    disk::check(data, floors::disk_bytes(&specs, budget, 1))?;
    FloorSession::prepare(data, specs, cores, budget)
        .with_context(|| format!("cannot prepare direct I/O in {}", data.display()))
}

/// Prints the name of the current measurement to standard error.
fn tell(label: &str) {
    eprintln!("floor   {label}");
}

fn print(args: &FloorsArgs, measured: &Floors, cores: Cores) {
    let machine = machine::fingerprint(&args.data);
    terminal::print(&format!("{}\n", machine_line(&machine)));
    let core = |core: Option<usize>| core.map_or_else(|| "any core".to_string(), |c| format!("core {c}"));
    println!(
        "cores   server on {} · client on {} · measured in {:.0} s",
        core(cores.server),
        core(cores.client),
        measured.seconds
    );
    print!("{}", floors::table(measured));
}

/// Returns the one-line machine description that is printed above every table.
pub(super) fn machine_line(machine: &report::run::data::MachineFingerprint) -> String {
    format!(
        "host    {} × {} · {} · {} · {} {} · hw-id {}",
        machine.cores,
        machine.cpu_model,
        units::bytes(machine.memory_bytes),
        machine.kernel,
        machine.filesystem,
        machine.device,
        machine.hardware_id
    )
}
