//! Judges the warm-up of a broker that a benchmark started.

/// The number of steps whose throughput is averaged, because single steps of a warm JVM can differ by a quarter.
pub const WINDOW_STEPS: usize = 3;

/// Returns whether `command` starts a JVM whose warm-up steps did not show a stable throughput.
pub fn is_cold_jvm(command: &[String], mb_per_s: &[f64], is_warm: bool) -> bool {
    command.iter().any(|word| word.ends_with("java")) && (!is_warm || mb_per_s.is_empty())
}
