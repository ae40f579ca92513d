//! Entry point of the `ringlog` binary, which contains the broker, the load generator and the admin tools.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

pub(crate) fn main() -> ExitCode {
    tools::cli::main()
}
