//! Sets up thousands of producers and connections without waiting for each round trip in turn.

use std::io;
use std::ops::Range;
use std::sync::mpsc::{Receiver, sync_channel};

use client::connection_config::ConnectionConfig;
use client::login::SaslSession;
use client::setup::producer_identity;
use client::stream::{Stream, is_hang_up};
use client::{Client, ClientError};

use super::LoadError;
use super::coordinator;
use super::plan::Plan;
use super::producer::Producer;
use super::run::RunContext;
use super::transaction::Transactor;

/// Concurrent connection attempts. Kafka's listen backlog is 50, and overflowing it costs a second per connection.
const CONCURRENCY: usize = 16;

/// How long connecting may take before the broker counts as unresponsive. `HANDSHAKE_NS` is added for each
/// consecutive handshake. The limit must be short enough that the final read-back tries other leaders before the run
/// stops waiting for progress.
const OVERDUE_NS: u64 = 4_000_000_000;
const HANDSHAKE_NS: u64 = 200_000_000;

/// Creates the producers with these global indexes. They have their producer IDs, but no connections to leaders.
pub(super) fn producers(run: &RunContext, indexes: &[usize]) -> Result<Vec<Producer>, LoadError> {
    let plan = &run.plan;
    if plan.transaction.is_some() {
        let ids: Vec<String> = indexes.iter().map(|index| run.transactional_id(*index)).collect();
        let registered = in_parallel(ids.len(), |share| {
            ids[share].iter().map(|id| coordinator::register(id, plan)).collect()
        })?;
        let producer = |(&index, (client, identity))| {
            Ok(Producer::new(index, run, None, Transactor::new(index, run, client, identity)?))
        };
        return indexes.iter().zip(registered).map(producer).collect();
    }
    let needed = if plan.idempotence { indexes.len() } else { 0 };
    let mut ids = in_parallel(needed, |share| producer_ids(plan, share.len()))?.into_iter();
    Ok(indexes.iter().map(|index| Producer::new(*index, run, ids.next(), None)).collect())
}

fn producer_ids(plan: &Plan, count: usize) -> Result<Vec<(i64, i16)>, ClientError> {
    let mut client = Client::connect_any(&plan.brokers, &plan.access)?;
    let ids: Result<_, _> = (0..count).map(|_| producer_identity(&mut client)).collect();
    ids.map_err(|error| {
        let code = match error {
            ClientError::Refused { code, .. } => code,
            ClientError::NoCommonVersion { .. } => wire::ErrorCode::UnsupportedVersion,
            _ => return error,
        };
        client::refused(
            "cannot get a producer id",
            code,
            Some("pass --idempotence false to run without one".to_owned()),
        )
    })
}

/// An established, authenticated connection.
pub(super) type Connection = (Stream, Option<SaslSession>);

/// Opens `count` connections to one broker (blocking).
pub(super) fn open(
    address: &str,
    access: &ConnectionConfig,
    count: usize,
) -> Result<Vec<Connection>, ClientError> {
    // Waiting for the ApiVersions response shows that the broker is alive, and keeps its listen backlog from overflowing.
    let open = |_| Client::connect(address, access).map(Client::into_parts);
    if count <= CONCURRENCY {
        return (0..count).map(open).collect();
    }
    in_parallel(count, |share| share.map(open).collect()).map_err(|error| explain_limit(error, count))
}

/// Connections to one broker that another thread is opening.
#[derive(Debug)]
pub(super) struct PendingConnections {
    result: Receiver<Result<Vec<Connection>, ClientError>>,
    overdue_ns: u64,
}

impl PendingConnections {
    pub(super) fn start(
        run: &RunContext,
        node: usize,
        count: usize,
        now_ns: u64,
    ) -> io::Result<PendingConnections> {
        let (sender, result) = sync_channel(1);
        let (address, access) = (run.leaders.address(node).to_owned(), run.plan.access.clone());
        std::thread::Builder::new().name("connect".to_string()).spawn(move || {
            // Ignore a send error, which only means that the run has ended.
            let _ = sender.send(open(&address, &access, count));
        })?;
        let in_sequence = count.min(CONCURRENCY).max(count / CONCURRENCY) as u64;
        Ok(PendingConnections { result, overdue_ns: now_ns + OVERDUE_NS + in_sequence * HANDSHAKE_NS })
    }

    pub(super) fn take_result(&self) -> Option<Result<Vec<Connection>, ClientError>> {
        self.result.try_recv().ok()
    }

    /// Returns whether the connection attempt is overdue, so that the caller should check for other leaders. Returns
    /// true again every [`OVERDUE_NS`] for as long as the attempt lasts.
    pub(super) fn take_overdue(&mut self, now_ns: u64) -> bool {
        let is_overdue = now_ns >= self.overdue_ns;
        if is_overdue {
            self.overdue_ns = now_ns + OVERDUE_NS;
        }
        is_overdue
    }
}

/// Adds advice about connection limits to an error from opening `count` connections. The bootstrap connection worked,
/// so a limit is a more likely cause than wrong settings.
fn explain_limit(error: ClientError, count: usize) -> ClientError {
    let (ClientError::Connect { address, source } | ClientError::Io { address, source, .. }) = &error else {
        return error;
    };
    let reason = if is_hang_up(source) {
        format!(
            "the broker closed one of {count} new connections; check its max.connections, max.connections.per.ip and open-file limit"
        )
    } else if source.kind() == io::ErrorKind::AddrNotAvailable {
        format!(
            "too few local ports for {count} connections; widen net.ipv4.ip_local_port_range or use more --hosts"
        )
    } else {
        return error;
    };
    ClientError::Connect { address: address.clone(), source: io::Error::new(source.kind(), reason) }
}

/// Splits `0..count` among threads and concatenates their results in order.
fn in_parallel<T: Send>(
    count: usize,
    work: impl Fn(Range<usize>) -> Result<Vec<T>, ClientError> + Sync,
) -> Result<Vec<T>, ClientError> {
    let threads = count.div_ceil(CONCURRENCY).min(CONCURRENCY);
    let work = &work;
    std::thread::scope(|scope| {
        let spawn = |n| scope.spawn(move || work(n * count / threads..(n + 1) * count / threads));
        let handles: Vec<_> = (0..threads).map(spawn).collect();
        let mut results = Vec::with_capacity(count);
        for handle in handles {
            results.extend(handle.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
        }
        Ok(results)
    })
}
