//! Passes status queries from the admin threads to core 0, which has the metadata and the inter-broker connections.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{OnceLock, mpsc};
use std::time::Duration;

use base::NodeId;
use bytes::Bytes;
use engine::node::limits::STATUS_TIMEOUT;
use futures_channel::mpsc::{UnboundedSender, unbounded};
use futures_util::StreamExt;

use super::cluster::{ClusterStatus, TopicView};
use super::report::StatusQuery;
use crate::runtime::Core;

/// How long an admin thread waits for core 0, which may first connect to a broker and then wait for its report.
const CORE_TIMEOUT: Duration = STATUS_TIMEOUT.saturating_add(Duration::from_secs(2));

/// An encoded query, and the channel for the metadata and the encoded reports.
type Request = (Bytes, mpsc::Sender<(ClusterStatus, Vec<(NodeId, Bytes)>)>);

/// The channel for status queries to core 0. Its queue stays short, because each admin thread waits for a response
/// before it sends another query.
#[derive(Default, Debug)]
pub(crate) struct StatusService(OnceLock<UnboundedSender<Request>>);

impl StatusService {
    /// Queries the cluster, blocking the thread. Returns `None` if core 0 does not respond.
    pub(crate) fn query(&self, query: &StatusQuery) -> Option<ClusterStatus> {
        let (respond, response) = mpsc::channel();
        self.0.get()?.unbounded_send((serde_json::to_vec(query).ok()?.into(), respond)).ok()?;
        let (mut status, reports) = response.recv_timeout(CORE_TIMEOUT).ok()?;
        let decode = |(node, report): (NodeId, Bytes)| Some((node, serde_json::from_slice(&report).ok()?));
        status.reports = reports.into_iter().filter_map(decode).collect();
        Some(status)
    }

    /// Opens the channel, and returns the task that serves it on core 0.
    pub(crate) fn serve(&self, core: Rc<Core>) -> impl Future<Output = ()> + use<> {
        let (sender, requests) = unbounded();
        let _ = self.0.set(sender);
        requests.for_each_concurrent(None, move |(query, respond): Request| {
            let core = core.clone();
            async move {
                let reports = core.status.collect(&query).await;
                // Ignore a send error, because the admin thread may have timed out.
                let _ = respond.send((metadata_view(&core), reports));
            }
        })
    }
}

fn metadata_view(core: &Core) -> ClusterStatus {
    let catalog = core.catalog();
    let (controller, voters) = core.metadata.quorum_members().unwrap_or_default();
    let topics = catalog.topics().map(|entry| TopicView {
        topic: entry.topic.clone(),
        min_isr: entry.settings.min_insync_replicas.into(),
        is_internal: entry.internal,
        is_relaxed: entry.settings.is_relaxed(),
        is_tiered: catalog.image().remote().generation(entry.topic.id).is_some(),
    });
    ClusterStatus {
        cluster_id: core.cluster_name(),
        image: catalog.image().clone(),
        own: core.node.id,
        controller,
        voters,
        topics: topics.collect(),
        reports: BTreeMap::new(),
    }
}
