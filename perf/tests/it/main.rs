//! Tests of the report files that other programs read.

mod capacity;
mod distributed_report;
mod report;
mod schema;
