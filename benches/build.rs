//! Adds the linker flags that benchmarks need to run cores as the broker does. See `runtime::ring`.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rustc-link-arg=-Wl,--wrap=__sys_io_uring_enter2,--wrap=__sys_io_uring_register");
}
