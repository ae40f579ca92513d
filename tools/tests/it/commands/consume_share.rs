//! `ringlog consume --share`.

use crate::commands::World;

fn consume<'a>(group: &'a str, options: &[&'a str]) -> Vec<&'a str> {
    [&["consume", "jobs", "--share", "-g", group, "-f", "%v:%D "], options].concat()
}

#[test]
fn printed_records_are_accepted_released_or_rejected() {
    let mut world = World::start();
    world.through("jobs", &[], b"a\nb\nc\nd\ne\n");
    assert_eq!(world.ok(&consume("workers", &["-n", "2"])), "a:1 b:1 ");
    assert_eq!(world.ok(&consume("workers", &["-n", "1", "--reject"])), "c:1 ");
    assert_eq!(world.ok(&consume("workers", &["-n", "1", "--release"])), "d:1 ");
    world.restart();
    assert_eq!(world.ok(&consume("workers", &["-e"])), "d:2 e:1 ");
    assert_eq!(world.ok(&consume("workers", &["-e"])), "");
}

#[test]
fn records_that_cannot_be_written_are_not_accepted() {
    let world = World::start();
    world.through("jobs", &[], b"a\n");
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    let failed = world.command(&consume("workers", &["-e"])).stdout(full).output().unwrap();
    assert!(!failed.status.success());
    assert_eq!(world.ok(&consume("workers", &["-e"])), "a:2 ");
}

#[test]
fn a_new_group_starts_at_the_offset_option_unless_it_has_a_reset_policy() {
    let world = World::start();
    world.through("jobs", &[], b"a\nb\n");
    assert_eq!(world.ok(&consume("last", &["-e", "-o", "-1"])), "b:1 ");
    world.ok(&["config", "set", "group/late", "share.auto.offset.reset=latest"]);
    assert_eq!(world.ok(&consume("late", &["-e"])), "");
    world.refused(&["consume", "jobs", "--share"], 2, "--group");
    world.refused(&["consume", "jobs", "-e", "--release"], 2, "--share");
    world.refused(&consume("last", &["--isolation-level", "committed"]), 2, "share.isolation.level");
}

#[test]
fn joining_a_group_with_members_does_not_skip_existing_records() {
    let world = World::start();
    world.through("jobs", &[], b"a\nb\n");
    world.through("other", &[], b"c\n");
    world.ok(&["topic", "create", "empty", "-p", "1"]);
    let _members = ["workers", "late"].map(|group| {
        let member = world.spawn(&["consume", "other", "--share", "-g", group]);
        world.await_group(group, "Stable", 1);
        member
    });

    world.refused(&consume("workers", &["-e"]), 1, "share.auto.offset.reset=earliest");
    world.ok(&["consume", "other,empty", "--share", "-g", "workers", "-e"]);
    assert_eq!(world.ok(&consume("late", &["-e", "-o", "end"])), "");

    world.ok(&["config", "set", "group/workers", "share.auto.offset.reset=earliest"]);
    assert_eq!(world.ok(&consume("workers", &["-e"])), "a:1 b:1 ");
}
