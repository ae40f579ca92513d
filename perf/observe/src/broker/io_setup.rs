//! Reads a broker's I/O backend, and whether its buffers are registered.

use client::admin;
use deploy::Cluster;
use report::run::data::{BrokerFacts, BufferMode};
use serde::Deserialize;

/// The backend that a `/metrics` page names.
pub(super) fn backend(page: &str) -> Option<String> {
    let (_, labels, _) = admin::samples(page).find(|(name, ..)| *name == "ringlog_io_backend_info")?;
    admin::label(labels, "backend").map(str::to_string)
}

/// Whether a `/metrics` page shows buffers that are registered with io_uring.
pub(super) fn buffers(page: &str) -> BufferMode {
    match admin::samples(page).find(|(name, ..)| *name == "ringlog_io_buffers_registered") {
        Some((.., value)) if value > 0.0 => BufferMode::Registered,
        Some(_) => BufferMode::Unregistered,
        None if backend(page).as_deref() == Some(BrokerFacts::EPOLL) => BufferMode::Unregistered,
        None => BufferMode::Unknown,
    }
}

/// Returns the explanation of the first broker that could not use io_uring.
pub fn fallback_warning(cluster: &Cluster) -> Option<String> {
    #[derive(Deserialize)]
    struct HostPage {
        io_fallback_warning: Option<String>,
    }

    cluster.brokers.iter().find_map(|broker| {
        let body = broker.admin.as_ref().ok()?.request("GET", "/host").ok()?;
        serde_json::from_str::<HostPage>(&body).ok()?.io_fallback_warning
    })
}
