//! Tests of the report files that other programs read.

mod capacity;
mod distributed_report;
mod fault_screens;
mod first_screen;
mod report;
mod schema;
mod trend;
