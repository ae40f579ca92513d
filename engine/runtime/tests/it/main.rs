//! Files, memory and rings on a real disk: one program, one module a subject. `large_pages` and `power_loss` change
//! what the whole process or machine has, so each stands alone.

#[path = "../common/mod.rs"]
mod common;
mod contract;
mod flushes;
mod page_cache;
mod pool;
mod stress;
mod turns;
