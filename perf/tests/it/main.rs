//! Tests of the report files that other programs read.

mod report;
