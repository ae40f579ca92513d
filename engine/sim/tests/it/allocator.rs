//! A simulated disk takes and frees megabytes all the time, and the system's allocator would give each back to the kernel.

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
