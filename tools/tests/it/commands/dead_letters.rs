//! Dead letters that wait for their topic.

use crate::commands::World;
use crate::harness::until;

#[test]
fn group_describe_says_why_dead_letters_wait_until_their_topic_exists() {
    let world = World::with("0,1", &[]);
    world.through("jobs", &[], b"a\nb\n");
    let settings =
        ["errors.deadletterqueue.topic.name=dlq.jobs", "errors.deadletterqueue.copy.record.enable=true"];
    world.ok(&[&["config", "set", "group/workers"], &settings[..]].concat());
    world.ok(&["consume", "jobs", "--share", "-g", "workers", "-n", "2", "--reject"]);

    let describe = ["group", "describe", "workers"];
    let expected = "2 dead letters waiting in partition 0 of jobs: cannot write to dead-letter topic dlq.jobs: the \
                    topic does not exist";
    until("the reason is shown", || world.ok(&describe).contains(expected));
    assert_eq!(world.json(&describe)["groups"][0]["waiting_dead_letters"][0]["records"], 2);

    world.ok(&["topic", "create", "dlq.jobs", "-c", "errors.deadletterqueue.group.enable=true"]);
    world.until_printed(&["consume", "dlq.jobs", "-e"], "a\nb\n");
    until("no reason is shown", || !world.ok(&describe).contains("dead letter"));
}
