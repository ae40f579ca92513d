//! Tests what retention logs about the records that it deletes.

use std::cell::RefCell;
use std::io::{self, Write};

use base::Offset;
use metadata::config::TopicSettings;
use sim_machine::script::key;

use super::fixture::{open, topic, with_backlog};

thread_local! {
    static LOGGED: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Keeps each thread's log lines apart, because other tests run concurrently.
struct ThreadLog;

impl Write for ThreadLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOGGED.with_borrow_mut(|logged| logged.push_str(&String::from_utf8_lossy(bytes)));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn retention_logs_one_line_per_topic_and_reason() {
    // The subscriber is global, because a thread without one can disable a log statement for all threads.
    tracing_subscriber::fmt()
        .with_env_filter("storage::shard::maintenance::retention=info")
        .with_ansi(false)
        .with_writer(|| ThreadLog)
        .init();

    with_backlog(0, 1).run(async |w| {
        let shard = open(&w).await;
        // The size limit lies between 14 and 15 batches, so it deletes only the first segment.
        let passes = [
            (
                None,
                Some(131_000),
                r#"first_offset=0 last_offset=7 reason="retention.bytes" retention_bytes=131000"#,
            ),
            (Some(1), None, r#"reason="retention.ms" retention_ms=1"#),
        ];

        for (retention_ms, retention_bytes, expected) in passes {
            for index in 0..2 {
                shard.update(key(index), TopicSettings { retention_ms, retention_bytes, ..topic() });
            }
            shard.retention().apply_retention(w.now()).await;
            assert!((0..2).all(|index| shard.bounds(key(index)).expect("hosted").log_start > Offset::ZERO));

            let logged = LOGGED.take();
            assert_eq!(logged.lines().count(), 1, "{logged}");
            assert!(logged.contains("topic=test") && logged.contains(expected), "{logged}");
        }
    });
}
