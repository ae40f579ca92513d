//! Writes a coordinator's queued records and markers in rounds.
//!
//! Writes accumulate while the previous round is being committed. Plain records are combined into one batch.
//! Transactional records and markers need a batch each, but the batches of a round can share one flush and one round
//! trip to the followers.

use std::rc::Rc;

use base::io::Runtime;
use base::record::{BatchBuilder, Codec};
use base::{AppendId, Now, Verification};
use coordinator::group::TxnContext;
use storage::shard::{Appended, Marker};

use super::host::CoordinatorHost;
use super::machine::{CoordinatorMachine, CoordinatorRecord, CoordinatorWrite, CoordinatorWriteError};
use super::state::CoordinatorRuntime;

/// The size up to which queued writes are combined into one batch, and after which a round takes no more batches.
const BATCH_BYTES: usize = 256 << 10;

/// The writes of one batch, and whether the log has accepted it.
struct PendingBatch {
    ids: Vec<AppendId>,
    appended: Result<Appended, CoordinatorWriteError>,
}

impl<R: Runtime, M: CoordinatorMachine> CoordinatorRuntime<R, M> {
    /// Appends queued writes, and reports their outcomes in order. Stops the coordinator if an outcome is unknown.
    pub(super) async fn write_round(
        self: &Rc<Self>,
        host: &Rc<CoordinatorHost<M>>,
        builder: &mut BatchBuilder,
    ) {
        let round = self.append_queued(host, builder).await;

        for batch in &round {
            let result = match &batch.appended {
                Ok(appended) => {
                    if self.shard.until_durable(appended.ticket).await.is_err() {
                        return self.reload_when_certain(host, &round).await;
                    }
                    self.until_committed(host.key, appended).await
                }
                Err(error) => Err(*error),
            };

            host.step(|coordinator, out| {
                for id in &batch.ids {
                    coordinator.appended(self.context.now(), *id, result, out);
                }
            });
            self.reschedule_timer(host);
        }
    }

    async fn append_queued(
        &self,
        host: &CoordinatorHost<M>,
        builder: &mut BatchBuilder,
    ) -> Vec<PendingBatch> {
        let target = (host.key, host.epoch);
        let mut round = Vec::new();
        let mut round_bytes = 0;

        while round_bytes < BATCH_BYTES
            && !host.is_stopped()
            && let Some(CombinedWrite { ids, payload }) = combine_writes(host, builder, self.context.now())
        {
            let appended = match payload {
                WritePayload::Batch(batch, verification) => {
                    round_bytes += batch.len();
                    self.append(target, &batch, verification).await
                }
                WritePayload::Marker(marker) => {
                    round_bytes += base::record::HEADER_BYTES;
                    self.end_transaction(target, marker).await
                }
            };
            round.push(PendingBatch { ids, appended });
        }
        round
    }

    /// The shard went offline after it accepted the round. It keeps retrying the write, so the log may still change.
    async fn reload_when_certain(self: &Rc<Self>, host: &Rc<CoordinatorHost<M>>, round: &[PendingBatch]) {
        host.stop();
        for appended in round.iter().flat_map(|batch| &batch.appended) {
            self.shard.journal().until_eventually_durable(appended.ticket).await;
        }

        if !self.context.is_stopping() {
            self.reload_coordinator(host);
        }
    }
}

struct CombinedWrite {
    ids: Vec<AppendId>,
    payload: WritePayload,
}

enum WritePayload {
    /// A record batch. A transactional batch carries the verification that its transaction is open.
    Batch(Vec<u8>, Option<Verification>),
    Marker(Marker),
}

/// Combines queued writes into one batch. A transactional write or a marker is always appended alone.
fn combine_writes<M: CoordinatorMachine>(
    host: &CoordinatorHost<M>,
    builder: &mut BatchBuilder,
    now: Now,
) -> Option<CombinedWrite> {
    let mut appends = host.appends.borrow_mut();
    let (mut ids, mut bytes) = (Vec::new(), 0);
    while let Some((_, write)) = appends.front() {
        let size = write.bytes();
        let is_alone = !matches!(write, CoordinatorWrite::Records(_));
        if !ids.is_empty() && (is_alone || bytes + size > BATCH_BYTES) {
            break;
        }
        let (id, write) = appends.pop_front().expect("the queue is not empty");
        bytes += size;
        host.append_bytes.set(host.append_bytes.get() - size);
        ids.push(id);
        match write {
            CoordinatorWrite::Records(records) => push(builder, &records, now),
            CoordinatorWrite::InTransaction(TxnContext { producer, epoch, verification }, records) => {
                push(builder, &records, now);
                // The batch is never retried, so it needs no sequence number.
                builder.set_producer(producer, epoch, -1);
                builder.set_transactional(true);
                let batch = builder.finish();
                *builder = BatchBuilder::new(Codec::None);
                return Some(CombinedWrite { ids, payload: WritePayload::Batch(batch, Some(verification)) });
            }
            CoordinatorWrite::Marker(marker) => {
                return Some(CombinedWrite { ids, payload: WritePayload::Marker(marker) });
            }
        }
    }
    if ids.is_empty() {
        None
    } else {
        Some(CombinedWrite { ids, payload: WritePayload::Batch(builder.finish(), None) })
    }
}

fn push(builder: &mut BatchBuilder, records: &[CoordinatorRecord], now: Now) {
    for (key, value) in records {
        builder.push(now.wall.0, Some(key), value.as_deref(), &[]);
    }
}
