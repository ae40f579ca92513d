//! Selects the allocator for these tests. A simulated disk constantly allocates and frees megabytes, which the system
//! allocator would return to the kernel each time.

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
