//! Reports the configurations that a broker refuses although the machine could run it. The checks are the broker's own.

use std::path::PathBuf;

use metadata::Image;
use metadata::config::topic;
use server::{Config, VolatileDir};

use super::{Finding, Severity};

/// Reports misspelled `KAFKA_*` variables. A misspelling in the file has already stopped the command.
pub(super) fn variable_names(env: &[(String, String)]) -> Option<Finding> {
    let error = server::config::check_variable_names(env).err()?;
    Some(refused("variables", "known names", "misspelled".to_owned(), &error))
}

/// Checks the log directories `dirs`, and the metadata that `config` names.
pub(super) fn findings(config: &Config, dirs: &[PathBuf]) -> Vec<Finding> {
    let mut restricted = config.clone();
    let mut all = Vec::new();
    for dir in dirs {
        let volatile = VolatileDir::detect(dir).inspect(|volatile| volatile.restrict(&mut restricted));
        all.push(flushes(config, volatile));
    }

    let has_cluster_id = metadata::cluster_name::configured(&config.broker).is_some();
    if !has_cluster_id && restricted.broker.volatile_dir.is_none() {
        return all;
    }
    match server::stored_image(config) {
        Ok(image) => {
            all.extend(has_cluster_id.then(|| cluster_id(config, &image)));
            all.extend(durable_topics(&restricted, &image));
        }
        Err(error) => all.push(Finding {
            condition: "metadata",
            required: "readable".to_owned(),
            current: format!("not checked: {error}"),
            severity: Severity::Warning,
            passed: false,
            fix: "run this command as the broker's user, to compare the configuration with the stored metadata",
        }),
    }
    all
}

fn flushes(config: &Config, volatile: Option<VolatileDir>) -> Finding {
    let Some(volatile) = volatile else { return passed("flushes", "kept") };

    match volatile.admit(config) {
        Err(error) => refused("flushes", "kept", volatile.cause, &error),
        Ok(()) => Finding {
            current: volatile.cause,
            severity: Severity::Warning,
            passed: false,
            fix: "a power failure loses acknowledged records; use a disk that keeps flushes",
            ..passed("flushes", "kept")
        },
    }
}

fn cluster_id(config: &Config, image: &Image) -> Finding {
    let required = "that of the data";
    match server::check_cluster_id(config, image) {
        Ok(()) => passed("cluster.id", required),
        Err(error) => refused("cluster.id", required, "different".to_owned(), &error),
    }
}

/// Reports the topics whose producers a broker with a relaxed default would reject.
fn durable_topics(config: &Config, image: &Image) -> Option<Finding> {
    let broker = &config.broker;
    if !broker.topic_defaults().is_relaxed() {
        return None;
    }

    let refused =
        image.topics().filter(|it| !broker.can_honor_durability(&topic::stored(&it.configs, broker).0));
    let names: Vec<&str> = refused.map(|it| it.name.as_str()).collect();
    let current = match names[..] {
        [] => return None,
        [only] => only.to_owned(),
        [first, ..] => format!("{first}, and {} more", names.len() - 1),
    };
    Some(Finding {
        condition: "durable topics",
        required: "none".to_owned(),
        current,
        severity: Severity::Warning,
        passed: false,
        fix: "the broker rejects their producers; make them relaxed, or set disk.allow_volatile=true",
    })
}

fn passed(condition: &'static str, required: &str) -> Finding {
    Finding {
        condition,
        required: required.to_owned(),
        current: required.to_owned(),
        severity: Severity::Fatal,
        passed: true,
        fix: "",
    }
}

/// The broker's own message is the fix. It is needed until the command exits.
fn refused(condition: &'static str, required: &str, current: String, error: &dyn ToString) -> Finding {
    Finding { current, passed: false, fix: error.to_string().leak(), ..passed(condition, required) }
}
