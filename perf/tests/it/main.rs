//! Tests of the report files that other programs read.

mod distributed_report;
mod report;
