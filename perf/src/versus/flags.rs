//! Combines lists of `ringlog bench` flags, which rejects a command line that gives an option twice.

use crate::bench::load_options::PACES;

/// Returns `base` followed by `overrides`, without the options of `base` that `overrides` also sets.
pub(super) fn merged(base: &[String], overrides: &[String]) -> Vec<String> {
    let replaced: Vec<_> = options(overrides).map(key).collect();
    let kept = options(base).filter(|option| !replaced.contains(&key(option)));
    kept.flatten().chain(overrides).cloned().collect()
}

/// Removes the options with the given names, and their values.
pub(super) fn without(flags: &[String], names: &[&str]) -> Vec<String> {
    options(flags).filter(|option| !names.contains(&key(option).0)).flatten().cloned().collect()
}

fn options(flags: &[String]) -> impl Iterator<Item = &[String]> {
    flags.chunk_by(|_, next| !next.starts_with("--"))
}

/// Identifies what an option sets: its canonical name, and the setting's name if its value is `NAME=VALUE`.
fn key(option: &[String]) -> (&str, Option<&str>) {
    let flag = option[0].trim_start_matches('-');
    let (name, value) = flag.split_once('=').unwrap_or((flag, option.get(1).map_or("", String::as_str)));
    match name {
        "topic-config" | "command-property" => (name, value.split('=').next()),
        "connections" => ("producers", None),
        _ if name == "throughput" || PACES.contains(&name) => ("rate", None),
        _ => (name, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_option_replaces_an_earlier_one_with_the_same_effect() {
        let words = |line: &str| line.split(' ').map(str::to_string).collect::<Vec<_>>();
        let base = words("--mb-rate 5 --tls --acks -1 --topic-config a=1 --topic-config b=1 --bytes=9");
        let overrides = "--rate=7 --topic-config b=2 --bytes 3";
        assert_eq!(
            merged(&base, &words(overrides)).join(" "),
            format!("--tls --acks -1 --topic-config a=1 {overrides}")
        );
        assert_eq!(without(&base, &["topic-config", "rate", "bytes"]).join(" "), "--tls --acks -1");
    }
}
