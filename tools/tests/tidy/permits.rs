//! No handler of a request looks a topic up beside the door of permissions.

use crate::source::Source;

const REQUESTS: &str = "engine/src/node/requests/";

/// What reads a request, or finds a topic.
const LOOKS: [&str; 6] = [
    "call.decode(",
    "Request::decode(",
    "catalog.topic",
    "catalog().topic",
    "image().topic",
    "partition_lookup::find",
];

/// What asks the door.
const ASKS: [&str; 4] = ["permit()", "permit.", "Permit::of(", "reader.may_read("];

/// Files that ask nothing, and why.
const FREE: [(&str, &str); 8] = [
    ("api_versions.rs", "it comes before a login"),
    ("sasl_handshake.rs", "it is the login"),
    ("sasl_authenticate.rs", "it is the login"),
    ("renew_delegation_token.rs", "the token names who may"),
    ("expire_delegation_token.rs", "the token names who may"),
    ("telemetry.rs", "Kafka defines no ACL for client telemetry"),
    ("internal_topics.rs", "no client names these"),
    ("partition_lookup.rs", "who calls it is held to the rule"),
];

pub(crate) fn check(source: &Source) -> Option<String> {
    let name = source.path.strip_prefix(REQUESTS)?;
    let has = |words: &[&str]| words.iter().any(|word| source.code.contains(word));
    (has(&LOOKS) && !has(&ASKS) && FREE.iter().all(|(free, _)| *free != name))
        .then(|| format!("{}: it reads a request or finds a topic, and asks no permit", source.path))
}
