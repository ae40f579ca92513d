//! Checks that the cost of every request grows no faster than the request plus the broker's state.
//!
//! The test enlarges each string and array of each API in turn. It sends the request to a large broker, and a request
//! of 1/16 of the size to a broker with 1/16 of the state. A linear cost differs by a factor of 16 between the two. A
//! cost that is quadratic, or the product of the request and the state, differs by 256.
//!
//! Work is judged by the instructions that callgrind counts, so the test requires valgrind. Callgrind is too slow for
//! every request, so CPU time selects the requests to count. CPU time itself never fails the test.
//!
//! This binary contains a single test, because it counts every allocation in the process. To check only some APIs, set
//! `REQUEST_COSTS_APIS=Fetch,ListGroups`. With `--nocapture`, the test prints the response to each ordinary request. If
//! that is an error for a new API, add the missing field values to `values.rs`.

mod apis;
mod broker;
mod cost;
mod instructions;
mod request;
mod values;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use wire::codec::Shape;
use wire::{ApiKey, Reader, RequestHeader};

use crate::apis::{APIS, Api, FieldKind};
use crate::broker::{Broker, ClientAccess};
use crate::cost::{RequestCost, measure, send_ordinary_request};
use crate::request::{Enlargement, Filling, encode};

/// The number of topics, groups and transactions each on the large broker.
const OBJECTS: usize = 2000;

/// The ratio between the two brokers' states, and between their requests.
const SCALE: usize = 16;

/// The highest accepted ratio of costs. The margin covers sorting, CPU caches and vectors that double.
const GROWTH_MAX: usize = 3 * SCALE;

/// Allowances for background work, such as a checkpoint, that coincides with a request.
const CPU_ALLOWANCE: Duration = Duration::from_millis(10);
const INSTRUCTION_ALLOWANCE: usize = 10_000_000;
const ALLOCATION_ALLOWANCE: usize = 8 << 20;
const RETENTION_ALLOWANCE: usize = 256 << 10;

/// The most bytes allocated for one long string or one refused request. Parsing a pattern has a linear cost, but that
/// can be kilobytes per byte.
const ALLOCATED_MAX: usize = 32 << 20;

/// Lengths just below the limits that handlers apply: 1,000 created topics, 10,000 partitions in a share session,
/// 4 KiB for a pattern and 32 KiB for any string.
const ARRAY_LENGTHS: [usize; 2] = [960, 9600];
const STRING_LENGTHS: [usize; 2] = [4000, 32_000];

const ARRAY_FILLINGS: [Filling; 3] = [Filling::Repeated, Filling::Unknown, Filling::Distinct];
const STRING_FILLINGS: [Filling; 2] = [Filling::Text("x"), Filling::Text(r"\w")];

/// A length that the broker must refuse in any string or array.
const OVERLONG: usize = 250_000;

/// The APIs after which the brokers are replaced, because later APIs would find a very different state.
const DISRUPTIVE_APIS: [ApiKey; 8] = [
    ApiKey::SyncGroup,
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
    if let Ok(case) = std::env::var(instructions::CASE_VARIABLE) {
        return instructions::run_case(&case);
    }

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

    if is_selected(ApiKey::ListGroups) {
        violations.extend(check_group_filter().err());
    }

    assert!(violations.is_empty(), "{} violations:\n{}", violations.len(), violations.join("\n"));
}

/// Counts one request regardless of its CPU time, so that every run also tests the counting.
fn check_group_filter() -> Result<(), String> {
    let api = APIS.iter().find(|api| api.key == ApiKey::ListGroups).expect("every API is listed");
    let shape = api.key.shape(api.key.served().max).expect("a served version");
    let filter = Enlargement { path: ".states_filter", filling: Filling::Repeated, length: ARRAY_LENGTHS[1] };
    check_instructions(api, shape, ClientAccess::Allowed, filter)
        .map_err(|reason| format!("ListGroups, {}: {reason}", filter.path))
}

fn start_broker(divisor: usize, access: ClientAccess) -> Broker {
    Broker::start(OBJECTS / divisor, ARRAY_LENGTHS[0] / divisor, access)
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
            FieldKind::Array if is_allowed => (&ARRAY_LENGTHS, &ARRAY_FILLINGS),
            FieldKind::Array => (&ARRAY_LENGTHS[1..], &[Filling::Distinct]),
            _ if is_allowed => (&STRING_LENGTHS, &STRING_FILLINGS),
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
        let check = |[small, large]: &mut [Broker; 2]| -> Result<bool, String> {
            let small =
                measure(small, api, shape, Enlargement { length: enlargement.length / SCALE, ..enlargement });
            let large = measure(large, api, shape, enlargement);
            check_allocations(&small, &large)?;
            check_memory(&large, enlargement.filling, access)?;
            Ok(large.cpu > small.cpu * GROWTH_MAX as u32 + CPU_ALLOWANCE)
        };
        let reason = match self.on_brokers(|brokers| Ok(check(brokers)))? {
            Ok(false) => return Ok(()),
            Ok(true) => "high CPU time".to_owned(),
            Err(reason) => reason,
        };

        // The cause may be a busy machine, or background work that an earlier request left.
        println!("{:?} {}: repeating on new brokers: {reason}", api.key, enlargement.path);
        self.brokers = None;
        self.on_brokers(|brokers| warm_up(brokers, api, shape))?;
        let is_slow = self.on_brokers(check)?;
        if is_slow { check_instructions(api, shape, access, enlargement) } else { Ok(()) }
    }

    /// Runs `check`, and turns a panic into a violation, so that it does not hide the violations of later APIs.
    fn on_brokers<T>(
        &mut self,
        check: impl FnOnce(&mut [Broker; 2]) -> Result<T, String>,
    ) -> Result<T, String> {
        let access = self.access;
        let start = |divisor| start_broker(divisor, access);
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
    let [small, large] = brokers.each_mut().map(|broker| send_ordinary_request(broker, api, shape));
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

fn check_allocations(small: &RequestCost, large: &RequestCost) -> Result<(), String> {
    if large.allocated > small.allocated * GROWTH_MAX + ALLOCATION_ALLOWANCE {
        return Err(format!("allocations grew from {} to {} bytes", small.allocated, large.allocated));
    }
    Ok(())
}

fn check_instructions(
    api: &Api,
    shape: Shape,
    access: ClientAccess,
    enlargement: Enlargement<'_>,
) -> Result<(), String> {
    let small = instructions::count(api, shape, access, enlargement, SCALE)?;
    let large = instructions::count(api, shape, access, enlargement, 1)?;
    println!("{:?} {}: {small} and {large} instructions", api.key, enlargement.path);

    if large > small * GROWTH_MAX + INSTRUCTION_ALLOWANCE {
        return Err(format!("instructions grew from {small} to {large}"));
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
