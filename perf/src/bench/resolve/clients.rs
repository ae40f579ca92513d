//! Resolves the size and time limits of producers and consumers, whose defaults depend on each other.

use std::time::Duration;

use load::plan::{Acks, FetchLimits, IDEMPOTENT_DEPTH_MAX, Mode, Plan, ProducerLimits};
use report::run::data::Origin;
use text::quantity::{Bytes, DurationArg};

use super::OptionResolver;

/// Resolves the batch size. Client properties may lower it, unless a flag sets it.
pub(super) fn batch_bytes(p: &mut OptionResolver<'_>) -> usize {
    let wanted = p.given(|k| &k.batch_size).unwrap_or((Bytes(16 << 10), Origin::Default));
    let limit = p.given(|k| &k.batch_size_max).filter(|_| p.flags.batch_size.is_none());
    let (size, origin) = match limit {
        Some((max, origin)) if max < wanted.0.0 => (Bytes(max), origin),
        _ => wanted,
    };

    p.note("batch-size", &size, origin);
    size.0 as usize
}

/// Resolves the producer's buffer size and timeouts. Each default timeout is adjusted to fit the other, so that
/// either can be given alone.
pub(super) fn producer_limits(p: &mut OptionResolver<'_>, plan: &Plan) -> ProducerLimits {
    let defaults = ProducerLimits::for_producers(plan.producers, plan.batch_bytes);
    let buffer = p.pick("buffer-memory", |k| &k.buffer_memory, || Bytes(defaults.buffer_bytes as u64));
    let given = p.given(|k| &k.delivery_timeout).map(|(timeout, _)| timeout);
    let request_max = given.map_or(Duration::MAX, |delivery| delivery.0.saturating_sub(plan.linger));
    let request = DurationArg(defaults.request_timeout.min(request_max));
    let request_timeout = p.pick("request-timeout", |k| &k.request_timeout, || request).0;
    let delivery = DurationArg(defaults.delivery_timeout.max(request_timeout.saturating_add(plan.linger)));
    let delivery_timeout = p.pick("delivery-timeout", |k| &k.delivery_timeout, || delivery).0;
    ProducerLimits { buffer_bytes: buffer.0 as usize, request_timeout, delivery_timeout }
}

/// Resolves the fetch limits. The option `fetch-max-bytes` alone limits both the response and each partition. With a
/// partition limit or the property `fetch.max.bytes`, the other limit has Java's default.
pub(super) fn fetch_limits(p: &mut OptionResolver<'_>, plan: &Plan) -> FetchLimits {
    let java = FetchLimits::JAVA;
    let are_separate = p.given(|k| &k.max_partition_fetch_bytes).is_some()
        || p.given(|k| &k.fetch_max_bytes).is_some_and(|(_, origin)| origin == Origin::File);

    let default = Bytes(if are_separate { java.max_bytes } else { java.partition_max_bytes } as u64);
    let max_bytes = p.pick("fetch-max-bytes", |k| &k.fetch_max_bytes, || default).0 as usize;
    let mut limits = FetchLimits { max_bytes, ..java };

    // A ShareFetch request has no limit per partition.
    if plan.queue.is_none() {
        let default = Bytes(if are_separate { java.partition_max_bytes } else { max_bytes } as u64);
        limits.partition_max_bytes =
            p.pick("max-partition-fetch-bytes", |k| &k.max_partition_fetch_bytes, || default).0 as usize;
    }

    if plan.mode != Mode::Produce {
        limits.min_bytes = p.pick("fetch-min-bytes", |k| &k.fetch_min_bytes, || Bytes(1)).0 as usize;
        limits.max_wait = p.pick("fetch-max-wait", |k| &k.fetch_max_wait, || DurationArg(java.max_wait)).0;
    }
    limits
}

/// Resolves whether producers are idempotent. As in Java's producer, a conflicting `acks` or `depth` turns default
/// idempotence off instead of causing an error.
pub(super) fn idempotence(p: &mut OptionResolver<'_>, plan: &Plan, may_fail_over: bool) -> bool {
    let preferred = p.flags.prefer_idempotence
        || p.file.prefer_idempotence
        || may_fail_over
        || plan.transaction.is_some();
    let possible = plan.acks == Acks::All && plan.depth <= IDEMPOTENT_DEPTH_MAX;
    p.pick("idempotence", |k| &k.idempotence, || preferred && possible)
}
