//! Keys and certificates, read again when their files change: certificates last for days in many houses, and no broker is restarted
//! for them. Connections that are there keep what they have.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use auth::rustls::{ClientConfig, ServerConfig};
use engine::config::TlsSettings;

use super::files::{self, Unusable};

/// How often the files are looked at.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// What new connections are encrypted with.
#[derive(Debug)]
pub struct Live {
    settings: TlsSettings,
    current: Mutex<files::Configs>,
}

impl Live {
    /// Reads the files.
    ///
    /// # Errors
    /// One of them is of no use.
    pub fn load(settings: &TlsSettings) -> Result<Live, Unusable> {
        Ok(Live { settings: settings.clone(), current: Mutex::new(files::configs(settings)?) })
    }

    /// What the next connection gets.
    ///
    /// # Panics
    /// Never: no holder of the lock panics.
    #[must_use]
    pub fn current(&self) -> Arc<ServerConfig> {
        self.current.lock().expect("no holder panics").server.clone()
    }

    /// What others of the same authority are dialled with; `None` unless certificates are required.
    pub(crate) fn dialling(&self) -> Option<Arc<ClientConfig>> {
        self.current.lock().expect("no holder panics").client.clone()
    }

    /// The files that it comes from.
    #[must_use]
    pub fn sources(&self) -> Vec<String> {
        files::sources(&self.settings)
    }

    /// Reads them again. What cannot be used changes nothing.
    ///
    /// # Errors
    /// One of them is of no use.
    ///
    /// # Panics
    /// Never: no holder of the lock panics.
    pub fn renew(&self) -> Result<(), Unusable> {
        let renewed = files::configs(&self.settings)?;
        *self.current.lock().expect("no holder panics") = renewed;
        Ok(())
    }
}

/// Looks whether something has to be read again, and does so.
pub type Look = Box<dyn FnMut() + Send>;

/// Calls `renew` when one of these files has changed.
pub fn on_change(sources: Vec<String>, renew: impl Fn() -> Result<(), Unusable> + Send + 'static) -> Look {
    let mut seen = stamps(&sources);
    Box::new(move || {
        if std::mem::replace(&mut seen, stamps(&sources)) == seen {
            return;
        }
        match renew() {
            Ok(()) => tracing::info!(files = sources.join(", "), "read again: new connections use it"),
            Err(error) => tracing::error!(%error, "not read again: what was there before holds"),
        }
    })
}

/// Watches files until it is dropped.
#[derive(Debug)]
pub struct Watch {
    ends: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.ends.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            let _ = thread.join();
        }
    }
}

type Stamp = Option<(u64, i64, i64, u64)>;

fn stamps(sources: &[String]) -> Vec<Stamp> {
    // The file itself, behind whatever links: container platforms exchange a link to a folder.
    let stamp =
        |path: &String| fs::metadata(path).ok().map(|m| (m.ino(), m.mtime(), m.mtime_nsec(), m.len()));
    sources.iter().map(stamp).collect()
}

/// Takes these looks once a second; `None` where there are none.
///
/// # Errors
/// There can be no thread.
pub fn watch(mut all: Vec<Look>) -> io::Result<Option<Watch>> {
    if all.is_empty() {
        return Ok(None);
    }
    let ends = Arc::new(AtomicBool::new(false));
    let told = ends.clone();
    let look = move || {
        while !told.load(Ordering::Relaxed) {
            all.iter_mut().for_each(|look| look());
            std::thread::park_timeout(LOOK_EVERY);
        }
    };
    let thread = std::thread::Builder::new().name("keys".to_owned()).spawn(look)?;
    Ok(Some(Watch { ends, thread: Some(thread) }))
}
