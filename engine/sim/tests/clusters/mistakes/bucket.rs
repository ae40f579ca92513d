//! Mistakes that concern the bucket: a wrong URL, lost objects, a restored backup, and a copy of the cluster.
//!
//! A node must serve all records, or fail the fetch and name the cause. Every record must be back once the mistake is
//! undone.

use std::time::Duration;

use sim::bucket::SimBucket;
use tiering::names;

use super::deployment::{AFFECTED, Backup, Deployment, Layout, Stop};
use super::history::History;
use super::ledger::{Ledger, TOPICS};
use super::{TIERED_CLUSTER, TIERED_STANDALONE, warnings};
use crate::metadata_faults::image;

/// Enough time to upload the closed segments, apply local retention and write a claim.
const UPLOADED_WITHIN: Duration = Duration::from_secs(3);

/// Several times `tiering.delete_delay_ms`.
const DELETED_WITHIN: Duration = Duration::from_secs(16);

impl Deployment {
    /// Gives a tiered deployment time to move its closed segments to the bucket.
    pub(super) fn await_tiering(&self) {
        if self.layout.is_tiered {
            self.cluster.universe.pass(UPLOADED_WITHIN);
        }
    }

    fn running(layout: Layout, seed: u64, backup: &Backup) -> Deployment {
        let mut deployment = Deployment::restored(layout, seed, backup);
        deployment.restart();
        deployment
    }

    /// Restarts the affected node, and starts the others if they are down.
    fn restart(&mut self) {
        self.stop(AFFECTED, Stop::Clean);
        self.start();
        self.settle(Deployment::is_healthy);
        assert_eq!(self.refusal, None);
    }

    /// Writes records, and closes their segments so that they are due for upload.
    fn write_segments(&self, ledger: &mut Ledger) {
        base::decide(Some(Box::new(|site| site == base::Site::SegmentFull)));
        let written: Vec<_> = (0..4).map(|_| ledger.write(self)).collect();
        base::decide(None);
        assert!(written.iter().all(|outcome| *outcome == Ok(true)), "{written:?}");
        self.await_tiering();
    }

    /// The claims in the bucket that the metadata does not know.
    fn foreign_claims(&self) -> Vec<String> {
        let image = image(&self.cluster, AFFECTED);
        let store = image.remote().store().expect("the cluster has uploaded");
        let mut claims = self.cluster.bucket().names_below(&names::claims(store.id));
        claims.retain(|name| names::parse_claim(name).is_some_and(|claim| !store.claims.contains(&claim)));
        claims
    }
}

#[test]
fn a_broker_with_a_wrong_bucket_url_neither_uploads_nor_drops_records() {
    for layout in [TIERED_STANDALONE, TIERED_CLUSTER] {
        let history = History::record(layout, Stop::Clean);
        let (mut deployment, mut ledger) =
            (Deployment::restored(layout, 1, &history.current), history.ledger);
        let (right, wrong) = (deployment.cluster.bucket(), SimBucket::new(1, &deployment.disk(0)));
        deployment.cluster.buckets[AFFECTED] = Some(wrong.clone());
        warnings::take();
        deployment.restart();
        let local_start = |deployment: &Deployment| {
            deployment.cluster.ends_on(AFFECTED, "durable").expect("a replica").log_start
        };
        let before = local_start(&deployment);
        deployment.write_segments(&mut ledger);
        deployment.cluster.universe.pass(DELETED_WITHIN);

        assert_eq!(ledger.check(&deployment), Ok(TOPICS.to_vec()), "reads of uploaded records must fail");
        assert_eq!((wrong.names(), local_start(&deployment)), (Vec::new(), before));
        let messages = warnings::take();
        assert!(messages.contains("tiering.url"), "no message names the setting\n{messages}");

        deployment.cluster.buckets[AFFECTED] = Some(right);
        deployment.restart();
        deployment.await_tiering();
        assert_eq!(ledger.check(&deployment), Ok(Vec::new()));
        assert!(local_start(&deployment) > before, "tiering did not resume");
    }
}

#[test]
fn a_removed_or_shortened_object_is_named_and_can_be_put_back() {
    let history = History::record(TIERED_STANDALONE, Stop::Clean);
    let mut failed_reads = 0;
    for (seed, (name, bytes)) in (1..).zip(&history.current.objects) {
        for replacement in [None, Some(bytes.slice(..bytes.len() / 2))] {
            let mut deployment = Deployment::restored(history.layout, seed, &history.current);
            let (bucket, mut ledger) = (deployment.cluster.bucket(), history.ledger.clone());
            bucket.remove(name);
            if let Some(shortened) = replacement {
                bucket.insert(name, shortened);
            }
            warnings::take();
            deployment.restart();
            deployment.write_segments(&mut ledger);
            let degraded = ledger.check(&deployment).unwrap_or_else(|error| panic!("{name}: {error}"));
            let messages = warnings::take();
            assert!(degraded.is_empty() || messages.contains(name), "no message names {name}\n{messages}");
            failed_reads += degraded.len();

            bucket.insert(name, bytes.clone());
            deployment.await_tiering();
            assert_eq!(ledger.check(&deployment), Ok(Vec::new()), "after putting back {name}");
        }
    }
    assert!(failed_reads > 0, "no record was only in the bucket");
}

#[test]
fn a_restored_backup_deletes_no_objects_of_the_later_state() {
    for layout in [TIERED_STANDALONE, TIERED_CLUSTER] {
        let history = History::record(layout, Stop::Clean);
        let mut restored = Deployment::restored(layout, 1, &history.older);
        restored.cluster.bucket().restore(history.current.objects.clone());
        warnings::take();
        restored.restart();
        // The restored cluster assigns offsets again, and uploads other records under them.
        restored.write_segments(&mut Ledger::default());
        restored.cluster.delete(AFFECTED, "durable");
        restored.cluster.universe.pass(DELETED_WITHIN);
        let (messages, claims) = (warnings::take(), restored.foreign_claims());
        assert!(
            claims.iter().any(|claim| messages.contains(claim)),
            "no message names {claims:?}\n{messages}"
        );

        let mut current = Deployment::restored(layout, 2, &history.current);
        current.cluster.bucket().restore(restored.cluster.bucket().snapshot());
        current.restart();
        let mut ledger = history.ledger.clone();
        current.write_segments(&mut ledger);
        assert_eq!(ledger.check(&current), Ok(Vec::new()));
    }
}

/// Runs a broker next to a copy of itself that uses the same bucket and deletes a topic. Returns the original and its
/// records.
fn run_next_to_a_copy() -> (Deployment, Ledger) {
    const TURNS: u32 = 64;
    let history = History::record(TIERED_STANDALONE, Stop::Clean);
    let [original, copy] = [1, 2].map(|seed| Deployment::running(history.layout, seed, &history.current));
    // Each simulation has its own clock, so they take turns and hand the objects over.
    let mut objects = original.cluster.bucket().snapshot();
    objects.extend(copy.cluster.bucket().snapshot());
    copy.cluster.bucket().restore(objects);
    copy.cluster.delete(AFFECTED, "durable");
    objects = copy.cluster.bucket().snapshot();
    for deployment in (0..TURNS).flat_map(|_| [&copy, &original]) {
        deployment.cluster.bucket().restore(objects);
        deployment.cluster.universe.pass(DELETED_WITHIN / TURNS);
        objects = deployment.cluster.bucket().snapshot();
    }
    (original, history.ledger)
}

pub(crate) fn survives_a_copy_that_deletes_a_topic() -> bool {
    let (original, ledger) = run_next_to_a_copy();
    ledger.check(&original) == Ok(Vec::new())
}

#[test]
fn deletion_resumes_once_the_claim_of_a_stopped_copy_is_removed() {
    let (original, _) = run_next_to_a_copy();
    let bucket = original.cluster.bucket();
    TOPICS.into_iter().for_each(|topic| original.cluster.delete(AFFECTED, topic));
    original.cluster.universe.pass(DELETED_WITHIN);
    assert_eq!(bucket.counters().segments_deleted, 0);

    original.foreign_claims().iter().for_each(|claim| drop(bucket.remove(claim)));
    original.cluster.universe.pass(DELETED_WITHIN);
    assert_eq!(bucket.segments(), Vec::<String>::new());
}
