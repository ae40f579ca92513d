//! Integration tests of the engine on simulated machines. They form one binary, with one module per subject.

mod allocator;
mod backlog;
mod contract;
mod core_moves;
mod crash;
mod fetch_state;
mod full_disk;
mod fuzz;
mod large_cluster;
mod metadata;
mod node;
mod quorum;
mod seeds;
mod silent_faults;
mod simulated_disk;
mod slow_clients;
mod transactions;
mod universe;
mod wide_requests;
