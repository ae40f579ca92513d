//! Collects the warnings and errors that the nodes of the current thread log.

use std::cell::RefCell;
use std::io;
use std::sync::Once;

use tracing_subscriber::filter::LevelFilter;

thread_local! {
    static LOGGED: RefCell<Option<String>> = const { RefCell::new(None) };
}

struct Collector;

impl io::Write for Collector {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        LOGGED.with_borrow_mut(|text| {
            text.iter_mut().for_each(|text| text.push_str(&String::from_utf8_lossy(line)))
        });
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the lines that were logged since this thread's previous call.
pub(super) fn take() -> String {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        let format = tracing_subscriber::fmt().without_time().with_ansi(false).with_target(false);
        format.with_max_level(LevelFilter::WARN).with_writer(|| Collector).init();
    });
    LOGGED.replace(Some(String::new())).unwrap_or_default()
}
