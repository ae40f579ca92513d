//! Integration tests of the engine on simulated machines. They form one binary, with one module per subject.

mod allocator;
mod backlog;
mod contract;
mod crash;
mod crowd;
mod full_disk;
mod fuzz;
mod hand_over;
mod lies;
mod metadata;
mod node;
mod quorum;
mod seeds;
mod simulated_disk;
mod transactions;
mod universe;
