//! What is damaged on one broker is put back from another, which holds the same bytes.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;

use super::state::Place;
use crate::io::Runtime;
use crate::node::cluster::word::Word;
use crate::node::core::Core;
use crate::record::BatchHeader;
use crate::replica::{Given, Lack};
use crate::shard::DamagedPart;

/// How often a core looks at what is damaged, and asks for it.
const ASKED_EVERY: Duration = Duration::from_secs(2);

/// Ranges that it asks for at a time.
const RANGES_AT_ONCE: usize = 16;

/// Bytes of one answer, beyond which no further batch comes in.
const GIVEN_BYTES: usize = 256 * 1024;

impl<R: Runtime> Core<R> {
    /// Asks other brokers for what is damaged here, one after the other. It ends only with its job.
    pub(in crate::node) async fn mend_damage(self: Rc<Self>) {
        for turn in 0.. {
            self.runtime.sleep(ASKED_EVERY).await;
            for part in self.shard.damages().into_iter().take(RANGES_AT_ONCE) {
                if let DamagedPart::Range(key, range) = part {
                    self.ask_for(Lack { key, first: range.first, end: range.end }, turn);
                }
            }
        }
    }

    /// One that cannot be reached is asked again in a later turn, and the next one before.
    fn ask_for(&self, lack: Lack, turn: usize) {
        let catalog = self.catalog();
        let image = catalog.image();
        let Some(state) = image.partition(lack.key) else { return };
        let may_have = |node: &&_| **node != self.node.id && image.is_live(**node);
        let others: Vec<_> = state.replicas.iter().filter(may_have).collect();
        if let Some(&&node) = others.get(turn % others.len().max(1)) {
            let place = (node, image.core_on(node, state));
            self.connect(place);
            let _ = self.peers.send_to(place, Word::Lack(lack).encode());
        }
    }

    /// Another broker lacks records: it is given the first of them, if they are sound here.
    pub(in crate::node) async fn give(self: Rc<Self>, place: Place, lack: Lack) {
        // A batch may be large, and many may be asked for at once.
        let _turn = self.large_requests.enter().await;
        let Ok(fetched) = self.shard.read_copy(lack.key, lack.first, GIVEN_BYTES).await else { return };
        let mut records = Vec::with_capacity(fetched.bytes);
        fetched.slices.iter().for_each(|slice| records.extend_from_slice(slice));
        let mut wanted = 0;
        while let Some(header) = BatchHeader::peek(&records[wanted..])
            && header.base_offset() < lack.end
            && let Some(bytes) = header.total_bytes()
        {
            wanted = records.len().min(wanted + bytes);
        }
        records.truncate(wanted);
        if wanted > 0 {
            self.connect(place);
            let given = Given { key: lack.key, records: Bytes::from(records) };
            let _ = self.peers.send_to(place, Word::Given(given).encode());
        }
    }

    /// Another broker gives what is damaged here.
    pub(in crate::node) async fn put_back(self: Rc<Self>, place: Place, given: Given) {
        let key = given.key;
        match self.shard.repair(key, &given.records).await {
            Ok(None) => {
                tracing::info!(partition = %key, broker = place.0.0, "damaged records were put back from another broker");
            }
            Ok(Some(rest)) => {
                let word = Word::Lack(Lack { key, first: rest.first, end: rest.end });
                let _ = self.peers.send_to(place, word.encode());
            }
            Err(error) => {
                if let Some(suppressed) = self.log_limiter.admit(self.monotonic()) {
                    tracing::warn!(suppressed, partition = %key, broker = place.0.0, "damaged records were not put back: {error}");
                }
            }
        }
    }
}
