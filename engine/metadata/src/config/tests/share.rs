//! Share group settings.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::config::{
    AlterOp, BrokerSettings, ConfigError, ShareGroupConfig, ShareOffsetReset, group_overrides,
};

fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn set(stored: &[(&str, &str)], name: &str, value: &str) -> Result<ShareGroupConfig, ConfigError> {
    let broker = BrokerSettings::default();
    let altered =
        group_overrides::alter(&map(stored), &[(name.to_owned(), AlterOp::Set(value.to_owned()))], &broker)?;
    Ok(broker.groups.share.resolve(Some(&altered)))
}

#[test]
fn overrides_must_be_within_the_broker_bounds() {
    for (name, min, max) in [
        ("share.session.timeout.ms", 45_000, 60_000),
        ("share.heartbeat.interval.ms", 5_000, 15_000),
        ("share.record.lock.duration.ms", 15_000, 60_000),
        ("share.delivery.count.limit", 2, 10),
        ("share.partition.max.record.locks", 100, 4_000),
    ] {
        let accepted =
            [min - 1, min, max, max + 1].map(|value: i32| set(&[], name, &value.to_string()).is_ok());
        assert_eq!(accepted, [false, true, true, false], "{name}");
    }
    set(&[], "errors.deadletterqueue.topic.name", "__consumer_offsets").unwrap_err();
}

#[test]
fn by_duration_offset_reset_accepts_iso_8601_durations() {
    let reset = |text: &str| set(&[], "share.auto.offset.reset", &format!("by_duration:{text}"));
    for (text, ms) in [("PT0S", 0), ("pt1h", 3_600_000), ("P2D", 172_800_000), ("P1DT1H1M1.5S", 90_061_500)] {
        assert_eq!(
            reset(text).unwrap().offset_reset,
            ShareOffsetReset::ByDuration(Duration::from_millis(ms))
        );
    }
    for text in ["", "P", "PT", "1H", "P1M", "PT1", "PT-1S", "PT1S1M", "PT1.5H", "PT1E3S", "P999999999999D"] {
        reset(text).expect_err(text);
    }
}

#[test]
fn invalid_share_settings_stored_by_older_releases_are_ignored_or_clamped() {
    let stored = [("share.auto.offset.reset", "none"), ("share.delivery.count.limit", "100000")];
    let config = set(&stored, "share.isolation.level", "read_committed").unwrap();
    assert_eq!(
        config,
        ShareGroupConfig { delivery_limit: 10, read_committed: true, ..ShareGroupConfig::default() }
    );

    let contradictory =
        map(&[("group.share.session.timeout.ms", "2000"), ("group.share.max.session.timeout.ms", "1")]);
    let broker = BrokerSettings::default().with_dynamic(&contradictory, &map(&[])).unwrap();
    assert_eq!(broker.groups.share.resolve(None).heartbeat, Duration::from_secs(1));
}
