//! Measures what one request costs a broker.

use std::alloc::System;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use sim::node::Connection;
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};
use wire::ApiKey;
use wire::codec::Shape;

use crate::apis::{APIS, Api};
use crate::broker::{Broker, NUMBERS_PER_REQUEST, run};
use crate::request::{Enlargement, encode};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// The virtual time after a response that still counts, so that the cost includes work deferred to the next tick.
const DEFERRED_WORK_TIME: Duration = Duration::from_millis(60);

/// The virtual time in which the cores release a closed connection's state.
const CLOSE_TIME: Duration = Duration::from_millis(5);

/// The cost of one request on a new connection. Memory is in bytes.
pub(crate) struct RequestCost {
    /// Whether the broker closed the connection instead of responding.
    pub(crate) is_refused: bool,
    pub(crate) cpu: Duration,
    /// The sum of all allocations, which is an upper bound of their peak.
    pub(crate) allocated: usize,
    /// The heap's growth while the connection is still open. It includes writes to the simulated disk.
    pub(crate) retained: usize,
    /// The memory that closing the connection freed.
    pub(crate) connection_memory: usize,
    /// The part of the memory budget that closing the connection returned.
    pub(crate) connection_charge: usize,
}

pub(crate) fn measure(
    broker: &mut Broker,
    api: &Api,
    shape: Shape,
    enlargement: Enlargement<'_>,
) -> RequestCost {
    let connection = connect(broker, api);
    let heap_before = heap_bytes();
    let frame = encode(broker, api, shape, enlargement);

    let (cpu_before, allocated_before) = (cpu_time(), ALLOCATOR.stats().bytes_allocated);
    let is_refused = serve_request(broker, &connection, api, shape, frame).is_none();
    let (cpu, allocated) = (cpu_time() - cpu_before, ALLOCATOR.stats().bytes_allocated - allocated_before);

    // Close a clone, so that the client's receive buffer is not freed together with the broker's memory.
    let (heap_open, lent_open) = (heap_bytes(), broker.memory.lent());
    connection.clone().close();
    run(&broker.world, broker.world.sleep(CLOSE_TIME));
    let connection_memory = heap_open.saturating_sub(heap_bytes());
    let connection_charge = lent_open.saturating_sub(broker.memory.lent());

    drop(connection);
    let retained = (heap_bytes() + connection_memory).saturating_sub(heap_before);
    RequestCost { is_refused, cpu, allocated, retained, connection_memory, connection_charge }
}

/// Like [`call`], but includes deferred work. Callgrind finds this function by its name.
#[inline(never)]
pub(crate) fn serve_request(
    broker: &Broker,
    connection: &Connection,
    api: &Api,
    shape: Shape,
    frame: Vec<u8>,
) -> Option<Vec<u8>> {
    let response = call(broker, connection, api, shape, frame);
    run(&broker.world, broker.world.sleep(DEFERRED_WORK_TIME));
    response
}

pub(crate) fn send_ordinary_request(broker: &mut Broker, api: &Api, shape: Shape) -> Option<Vec<u8>> {
    let connection = connect(broker, api);
    let response =
        serve_request(broker, &connection, api, shape, encode(broker, api, shape, Enlargement::NONE));
    connection.close();
    response
}

/// Opens a connection for one request, and reserves new names for that request.
pub(crate) fn connect(broker: &mut Broker, api: &Api) -> Connection {
    broker.first_unused_number += NUMBERS_PER_REQUEST;
    let connection = broker.node.connect(0);

    if matches!(api.key, ApiKey::Heartbeat | ApiKey::LeaveGroup | ApiKey::SyncGroup) {
        broker.form_group();
    }

    // Acknowledgements need a share session.
    if api.key == ApiKey::ShareAcknowledge {
        let fetch = APIS.iter().find(|api| api.key == ApiKey::ShareFetch).expect("every API is listed");
        let shape = fetch.key.shape(fetch.key.served().max).expect("a served version");
        call(broker, &connection, fetch, shape, encode(broker, fetch, shape, Enlargement::NONE));
    }
    connection
}

/// Returns the response's body, or `None` if the broker closed the connection.
fn call(
    broker: &Broker,
    connection: &Connection,
    api: &Api,
    shape: Shape,
    frame: Vec<u8>,
) -> Option<Vec<u8>> {
    let (key, mut connection) = (api.key, connection.clone());
    connection.send_encoded(frame);
    run(&broker.world, async move { connection.receive(key, shape.version, 0).await.ok() })
}

fn heap_bytes() -> usize {
    let stats = ALLOCATOR.stats();
    stats.bytes_allocated - stats.bytes_deallocated
}

/// Returns the CPU time of this thread, which runs all simulated cores.
fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
