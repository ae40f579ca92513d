//! This crate is intentionally empty. It exists only to declare its dependencies.
