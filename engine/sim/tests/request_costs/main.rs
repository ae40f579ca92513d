//! Checks that the cost of every request grows no faster than the request plus the broker's state.
//!
//! The test enlarges each string and array of each API in turn. It sends the request to a large broker, and a request
//! of 1/16 of the size to a broker with 1/16 of the state. A linear cost differs by a factor of 16 between the two. A
//! cost that is quadratic, or the product of the request and the state, differs by 256.
//!
//! Work is measured as the thread's CPU time, because no counter sees a loop that neither allocates nor yields. Only
//! the ratio of two such times is judged, and a violation counts only if it recurs on new brokers.
//!
//! This binary contains a single test, because it counts every allocation in the process. To check only some APIs, set
//! `REQUEST_COSTS_APIS=Fetch,ListGroups`. With `--nocapture`, the test prints the response to each ordinary request. If
//! that is an error for a new API, add the missing field values to `values.rs`.

mod apis;
mod broker;
mod cost;
mod request;
mod values;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use wire::codec::Shape;
use wire::{ApiKey, Reader, RequestHeader};

use crate::apis::{APIS, Api, FieldKind};
use crate::broker::{Broker, ClientAccess};
use crate::cost::{RequestCost, call, connect, measure};
use crate::request::{Enlargement, Filling, encode};

/// The number of topics, groups and transactions each on the large broker.
const OBJECTS: usize = 2000;

/// The ratio between the two brokers' states, and between their requests.
const SCALE: usize = 16;

/// The highest accepted ratio of costs. The margin covers sorting, CPU caches and vectors that double.
const GROWTH_MAX: usize = 3 * SCALE;

/// Allowances for background work, such as a checkpoint, that coincides with a request.
const CPU_ALLOWANCE: Duration = Duration::from_millis(15);
const ALLOCATION_ALLOWANCE: usize = 8 << 20;
const RETENTION_ALLOWANCE: usize = 256 << 10;

/// The most bytes allocated for one long string or one refused request. Parsing a pattern has a linear cost, but that
/// can be kilobytes per byte.
const ALLOCATED_MAX: usize = 32 << 20;

/// Lengths just below the limits that handlers apply: 1,000 created topics, 10,000 partitions in a share session,
/// 4 KiB for a pattern and 32 KiB for any string.
const ARRAY_LENGTHS: [usize; 2] = [960, 9600];
const STRING_LENGTHS: [usize; 2] = [4000, 32_000];

/// A length that the broker must refuse in any string or array.
const OVERLONG: usize = 250_000;

/// The APIs after which the brokers are replaced, because later APIs would find a very different state.
const DISRUPTIVE_APIS: [ApiKey; 7] = [
    ApiKey::CreateTopics,
    ApiKey::DeleteTopics,
    ApiKey::WriteTxnMarkers,
    ApiKey::CreateAcls,
    ApiKey::DeleteGroups,
    ApiKey::AlterUserScramCredentials,
    ApiKey::StreamsGroupHeartbeat,
];

#[test]
fn every_request_has_a_bounded_cost() {
    let missing = ApiKey::ALL.iter().filter(|key| APIS.iter().all(|api| api.key != **key));
    let mut violations: Vec<_> = missing.map(|key| format!("{key:?} is missing from apis.rs")).collect();

    for access in [ClientAccess::Allowed, ClientAccess::Denied] {
        let mut checker = CostChecker { access, brokers: None };
        for api in APIS.iter().filter(|api| is_selected(api.key)) {
            let started = Instant::now();
            checker.check_api(api, &mut violations);
            println!("{:?}, {access:?}: checked in {:.1?}", api.key, started.elapsed());
        }
    }

    assert!(violations.is_empty(), "{} violations:\n{}", violations.len(), violations.join("\n"));
}

fn is_selected(key: ApiKey) -> bool {
    let Ok(names) = std::env::var("REQUEST_COSTS_APIS") else { return true };
    names.split(',').any(|name| name == format!("{key:?}"))
}

struct CostChecker {
    access: ClientAccess,
    /// The small and the large broker, which start when they are needed.
    brokers: Option<[Broker; 2]>,
}

impl CostChecker {
    fn check_api(&mut self, api: &Api, violations: &mut Vec<String>) {
        for (shape, fields) in api.versions() {
            let request = format!("{:?} v{}, {:?}", api.key, shape.version, self.access);
            match self.on_brokers(|brokers| warm_up(brokers, api, shape)) {
                Ok(response) => println!("{request}: {response:.400}"),
                Err(reason) => violations.push(format!("{request}: {reason}")),
            }

            for (path, kind) in fields {
                if let Err(reason) = self.check_field(api, shape, &path, kind) {
                    println!("VIOLATION {request}, {path}: {reason}");
                    violations.push(format!("{request}, {path}: {reason}"));
                }
            }
        }

        if self.access == ClientAccess::Allowed && DISRUPTIVE_APIS.contains(&api.key) {
            self.brokers = None;
        }
    }

    /// Stops at the field's first violation, because a larger request could then exhaust the machine's memory.
    fn check_field(&mut self, api: &Api, shape: Shape, path: &str, kind: FieldKind) -> Result<(), String> {
        let is_allowed = self.access == ClientAccess::Allowed;
        let (lengths, fillings): (&[usize], &[Filling]) = match kind {
            FieldKind::Array if is_allowed => {
                (&ARRAY_LENGTHS, &[Filling::Repeated, Filling::Unknown, Filling::Distinct])
            }
            FieldKind::Array => (&ARRAY_LENGTHS[1..], &[Filling::Distinct]),
            _ if is_allowed => (&STRING_LENGTHS, &[Filling::Text("x"), Filling::Text(r"\w")]),
            _ => (&STRING_LENGTHS[1..], &[Filling::Text(r"\w")]),
        };

        self.on_brokers(|[small, _]| {
            let short = Enlargement { path, filling: fillings[0], length: 2 };
            check_encoding(api, &encode(small, api, shape, short))
        })?;

        for &filling in fillings {
            for &length in lengths {
                self.check_enlargement(api, shape, Enlargement { path, filling, length })
                    .map_err(|reason| format!("{filling:?} with length {length}: {reason}"))?;
            }
        }

        if is_allowed && (kind == FieldKind::Array || (kind == FieldKind::String && shape.flexible)) {
            let overlong = Enlargement { path, filling: fillings[0], length: OVERLONG };
            self.on_brokers(|[small, _]| check_refusal(&measure(small, api, shape, overlong)))?;
        }
        Ok(())
    }

    fn check_enlargement(
        &mut self,
        api: &Api,
        shape: Shape,
        enlargement: Enlargement<'_>,
    ) -> Result<(), String> {
        let access = self.access;
        let check = |[small, large]: &mut [Broker; 2]| {
            let small =
                measure(small, api, shape, Enlargement { length: enlargement.length / SCALE, ..enlargement });
            let large = measure(large, api, shape, enlargement);
            check_growth(&small, &large)?;
            check_memory(&large, enlargement.filling, access)
        };
        let Err(reason) = self.on_brokers(|brokers| Ok(check(brokers)))? else { return Ok(()) };

        // The cause may be a busy machine, or background work that an earlier request left.
        println!("{:?} {}: repeating on new brokers: {reason}", api.key, enlargement.path);
        self.brokers = None;
        self.on_brokers(|brokers| warm_up(brokers, api, shape))?;
        self.on_brokers(check)
    }

    /// Runs `check`, and turns a panic into a violation, so that it does not hide the violations of later APIs.
    fn on_brokers<T>(
        &mut self,
        check: impl FnOnce(&mut [Broker; 2]) -> Result<T, String>,
    ) -> Result<T, String> {
        let access = self.access;
        let start = |divisor: usize| Broker::start(OBJECTS / divisor, ARRAY_LENGTHS[0] / divisor, access);
        let brokers = self.brokers.get_or_insert_with(|| [SCALE, 1].map(start));

        let outcome = catch_unwind(AssertUnwindSafe(|| check(brokers)));
        outcome.unwrap_or_else(|_| {
            // The destructors could panic again.
            std::mem::forget(self.brokers.take());
            Err("panicked; see the output above".to_owned())
        })
    }
}

/// Sends an ordinary request, so that one-time costs do not count. Returns the small broker's response as text.
fn warm_up(brokers: &mut [Broker; 2], api: &Api, shape: Shape) -> Result<String, String> {
    let [small, large] = brokers.each_mut().map(|broker| {
        let connection = connect(broker, api);
        let frame = encode(broker, api, shape, Enlargement::NONE);
        let response = call(broker, &connection, api, shape, frame);
        connection.close();
        response
    });

    let body = large.and(small).ok_or("an ordinary request closed the connection")?;
    Ok((api.format_response)(shape.version, &body))
}

/// A malformed request would pass every check, because refusing it costs nothing.
fn check_encoding(api: &Api, frame: &[u8]) -> Result<(), String> {
    let mut reader = Reader::new(frame);
    let header = RequestHeader::decode(&mut reader).expect("a valid header");
    if !(api.is_request)(header.api_version, &mut reader) {
        return Err("the test encoded a malformed request".to_owned());
    }
    Ok(())
}

fn check_growth(small: &RequestCost, large: &RequestCost) -> Result<(), String> {
    if large.allocated > small.allocated * GROWTH_MAX + ALLOCATION_ALLOWANCE {
        return Err(format!("allocations grew from {} to {} bytes", small.allocated, large.allocated));
    }
    if large.cpu > small.cpu * GROWTH_MAX as u32 + CPU_ALLOWANCE {
        return Err(format!("CPU time grew from {:.1?} to {:.1?}", small.cpu, large.cpu));
    }
    Ok(())
}

fn check_memory(cost: &RequestCost, filling: Filling, access: ClientAccess) -> Result<(), String> {
    let RequestCost { allocated, retained, connection_memory, connection_charge, .. } = *cost;
    if matches!(filling, Filling::Text(_)) && allocated > ALLOCATED_MAX {
        return Err(format!("one string caused {allocated} bytes of allocations"));
    }
    if access == ClientAccess::Denied && retained > RETENTION_ALLOWANCE {
        return Err(format!("the broker retained {retained} bytes for a client without access"));
    }

    // Charges are estimates, and may omit the spare capacity of vectors.
    if connection_memory > 2 * connection_charge + RETENTION_ALLOWANCE {
        return Err(format!(
            "the connection held {connection_memory} bytes, but was charged {connection_charge}"
        ));
    }
    Ok(())
}

fn check_refusal(cost: &RequestCost) -> Result<(), String> {
    if !cost.is_refused {
        return Err(format!("length {OVERLONG} was accepted, with {} bytes of allocations", cost.allocated));
    }
    if cost.allocated > ALLOCATED_MAX {
        return Err(format!(
            "length {OVERLONG} was refused only after {} bytes of allocations",
            cost.allocated
        ));
    }
    Ok(())
}
