//! Handles the producer and consumer properties in `--command-config` and `-X`. They take effect only with
//! `--apply-properties`, because the file is usually shared with other clients. Messages to the user name each
//! property, but never show its value.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, ensure};
use client::security::{displayed_name, secrets};
use load::plan::{Acks, IDEMPOTENT_DEPTH_MAX};
use report::run::data::Origin;

use super::BenchArgs;
use super::load_options::{GroupProtocolArg, LoadOptions};
use super::properties::{self, Client};
use super::resolve::resolve_load;

/// Adds the properties to `workload` if they are to be applied. Returns notes for the user.
pub(crate) fn merge(args: &BenchArgs, workload: &mut LoadOptions) -> anyhow::Result<Vec<String>> {
    let given = match args.security.other_properties() {
        // The file may have been set by an environment variable. A run with a local broker does not need it, so
        // ignore errors.
        Err(_) if args.brokers.is_empty() && !args.apply_properties => Vec::new(),
        given => given?,
    };
    if args.apply_properties {
        ensure!(
            args.security.is_given(),
            "--apply-properties requires --command-config FILE or -X NAME=VALUE"
        );
        let mut options = translate(&given)?;
        drop_conflicts(&mut options, &args.load_options, workload);
        workload.properties = Some(Box::new(options));
    }
    Ok(notes(&given, args, workload))
}

/// Returns whether `-X NAME=VALUE` sets a producer or consumer property, rather than a connection property.
pub(crate) fn is_load_property(assignment: &str) -> bool {
    assignment.split_once('=').is_some_and(|(name, _)| properties::find(name.trim()).is_some())
}

fn translate(given: &[(String, String)]) -> anyhow::Result<LoadOptions> {
    let mut resolved = Vec::new();
    for (name, value) in given.iter().filter(|(name, _)| properties::find(name).is_some()) {
        resolved.push((name.clone(), secrets::resolve(value).with_context(|| name.clone())?));
    }
    let mut options = LoadOptions::default();
    for client in [Client::Producer, Client::Consumer] {
        properties::apply(&mut options, client, &resolved)?;
    }
    Ok(options)
}

/// Drops client properties that conflict with a flag or workload option, such as `enable.idempotence=true` with
/// `--acks 1`.
fn drop_conflicts(options: &mut LoadOptions, flags: &LoadOptions, workload: &LoadOptions) {
    let prevents_idempotence = |options: &LoadOptions| {
        (
            options.acks.is_some_and(|acks| acks.0 != Acks::All),
            options.depth.is_some_and(|depth| depth > IDEMPOTENT_DEPTH_MAX),
        )
    };
    if prevents_idempotence(flags) != (false, false) {
        options.idempotence.take_if(|enabled| *enabled);
    }
    if flags.idempotence == Some(true) || flags.transactional.is_some() {
        let (acks, depth) = prevents_idempotence(options);
        options.acks.take_if(|_| acks);
        options.depth.take_if(|_| depth);
        options.idempotence.take_if(|enabled| !*enabled);
    }
    if workload.group_protocol == Some(GroupProtocolArg::Share) {
        options.group_protocol = None;
    }
}

fn notes(given: &[(String, String)], args: &BenchArgs, workload: &LoadOptions) -> Vec<String> {
    let settings = resolve_load(&args.load_options, workload, String::new()).settings;
    let mut names: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (name, _) in given {
        let Some(property) = properties::find(name) else {
            let outcome = "unused client properties (the load generator has no equivalent)";
            names.entry(outcome).or_default().insert(displayed_name(name));
            continue;
        };
        let setting = settings.iter().find(|setting| setting.name == format!("load.{}", property.option));
        let outcome = match setting.map(|setting| setting.origin) {
            Some(Origin::File) => "applied client properties",
            Some(Origin::Flag) => "unused client properties (overridden by flags)",
            _ if args.apply_properties => "unused client properties (not applicable to this load)",
            _ => "unused client properties (add --apply-properties to use them)",
        };
        names.entry(outcome).or_default().insert(name);
    }

    let applied = workload.properties.as_deref().filter(|_| args.load_options.depth.is_none());
    names
        .into_iter()
        .map(|(outcome, names)| format!("{outcome}: {}", Vec::from_iter(names).join(", ")))
        .chain(applied.and_then(properties::depth_note))
        .collect()
}

#[cfg(test)]
mod tests {
    use load::plan::Plan;

    use super::*;
    use crate::bench::{Bench, workload};

    fn resolve(flags: &str, properties: &str, workload: &str) -> anyhow::Result<(Plan, String)> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, properties).unwrap();
        let mut args = Bench::parse(format!("bench {flags}").split_whitespace()).unwrap().args;
        args.security.command_config = Some(file.path().to_owned());
        let mut workload = workload::parse(workload).unwrap();
        let notes = merge(&args, &mut workload)?.join("\n");
        let plan = resolve_load(&args.load_options, &workload, String::new()).plan;
        assert_eq!(plan.check(), Ok(()));
        Ok((plan, notes))
    }

    #[test]
    fn client_properties_are_listed_but_not_applied_by_default() {
        let (plan, notes) = resolve("-X linger.ms=5", "acks=1\nclient.id=a\nretries=3", "").unwrap();
        assert_eq!((plan.acks, plan.linger.as_millis()), (Acks::All, 0));
        assert!(
            notes.contains("use them): acks, linger.ms\n") && notes.ends_with("equivalent): retries"),
            "{notes}"
        );
    }

    #[test]
    fn flags_override_properties_which_override_the_workload() {
        let (plan, notes) = resolve(
            "--apply-properties --acks 1 -X queue.buffering.max.ms=2.5 -X fetch.max.bytes=9000",
            "acks=all\nenable.idempotence=true\nlinger.ms=50\nbatch.size=700\nfetch.max.bytes=5000\nmax.in.flight=2",
            "batch-size = 100\nfetch-max-bytes = 4000",
        )
        .unwrap();
        assert_eq!((plan.acks, plan.idempotence, plan.linger.as_micros()), (Acks::Leader, false, 2_500));
        assert_eq!((plan.batch_bytes, plan.fetch.max_bytes, plan.depth), (700, 9_000, 2));
        assert!(plan.pace.is_open(), "unlike --depth, a property does not select a closed loop");
        assert!(
            notes.contains("by flags): acks") && notes.contains("this load): enable.idempotence"),
            "{notes}"
        );
        assert!(resolve("--apply-properties --transactional", "acks=1", "").unwrap().0.idempotence);
    }

    #[test]
    fn consumer_properties_apply_only_to_the_matching_group_type() {
        let properties = "group.protocol=consumer\nauto.commit.interval.ms=70\nmax.poll.records=9";
        let (plan, notes) = resolve("--apply-properties", properties, "").unwrap();
        assert_eq!(plan.membership.unwrap().commit_interval.as_millis(), 70);
        assert!(notes.ends_with("this load): max.poll.records"), "{notes}");
        let (plan, _) = resolve("--apply-properties", properties, "group-protocol = 'share'").unwrap();
        assert!(plan.membership.is_none() && plan.queue.unwrap().max_poll_records == 9);
    }

    #[test]
    fn notes_and_errors_never_show_property_values() {
        let (_, notes) = resolve("", "basic.auth.user.info=me:s3cret\nMIIs3cret+Q==", "").unwrap();
        assert!(notes.ends_with(": [hidden], basic.auth.user.info"), "{notes}");
        let error = resolve("--apply-properties", "acks=1\\\nsasl.password=s3cret", "").unwrap_err();
        assert_eq!(format!("{error:#}"), "invalid value of acks: expected all, 1 or 0");
    }

    #[test]
    fn buffer_size_is_applied_and_either_timeout_can_be_set_alone() {
        for (properties, expected) in [
            ("buffer.memory=65536\ndelivery.timeout.ms=5000", (65_536, 5, 5)),
            ("queue.buffering.max.kbytes=64\nrequest.timeout.ms=1200000", (65_536, 1_200, 1_200)),
        ] {
            let limits = resolve("--apply-properties", properties, "").unwrap().0.limits;
            assert_eq!(
                (limits.buffer_bytes, limits.request_timeout.as_secs(), limits.delivery_timeout.as_secs()),
                expected
            );
        }
    }

    #[test]
    fn the_two_fetch_limits_are_independent() {
        for (properties, workload, expected) in [
            ("", "", (1 << 20, 1 << 20, 1, 500)),
            ("", "fetch-max-bytes = '8MiB'", (8 << 20, 8 << 20, 1, 500)),
            ("max.partition.fetch.bytes=700", "", (50 << 20, 700, 1, 500)),
            (
                "fetch.max.bytes=9000000\nfetch.min.bytes=80\nfetch.wait.max.ms=7",
                "",
                (9_000_000, 1 << 20, 80, 7),
            ),
        ] {
            let fetch = resolve("--apply-properties", properties, workload).unwrap().0.fetch;
            let found =
                (fetch.max_bytes, fetch.partition_max_bytes, fetch.min_bytes, fetch.max_wait.as_millis());
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn librdkafka_properties_keep_their_meanings() {
        let applied = |properties: &str| resolve("--apply-properties", properties, "").unwrap();

        let (plan, notes) = applied("max.in.flight=1000000\nmessage.timeout.ms=0");
        assert_eq!((plan.depth, plan.limits.delivery_timeout.as_secs()), (4_096, 2_147_483));
        assert!(notes.contains("capped at 4096"), "{notes}");

        let (plan, _) = applied("message.timeout.ms=5000\nrequest.timeout.ms=30000\nlinger.ms=5");
        assert_eq!(plan.limits.request_timeout.as_millis(), 4_995);

        for (properties, batch_bytes) in [
            ("batch.size=4000000\nmessage.max.bytes=1000000", 1_000_000),
            ("batch.size=4000000\nqueue.buffering.max.kbytes=64", 65_536),
            ("message.max.bytes=1000000", 16_384),
            ("message.max.bytes=2000", 2_000),
        ] {
            assert_eq!(applied(properties).0.batch_bytes, batch_bytes, "{properties}");
        }
    }
}
