//! Tests of the share partition state.

mod dead_letters;
mod model;
mod scripted;
