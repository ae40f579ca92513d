//! Links this crate's tests with the liburing wrappers in `src/ring/glommio_bridge.rs`.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rustc-link-arg=-Wl,--wrap=__sys_io_uring_enter2,--wrap=__sys_io_uring_register");
}
