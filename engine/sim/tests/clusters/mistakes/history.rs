//! The workload that runs before the operator's mistake. It creates every kind of file, and keeps a backup with older
//! versions of the files.

use std::collections::BTreeMap;
use std::time::Duration;

use base::{Site, decide};
use sim_machine::universe::current_step;

use super::deployment::{AFFECTED, Backup, Deployment, Layout, Stop};
use super::ledger::{Ledger, TOPICS};

pub(super) struct History {
    pub(super) layout: Layout,
    pub(super) stop: Stop,
    /// An earlier backup of all disks, from which a mistake can restore outdated files. The workload continued after
    /// this backup was taken.
    pub(super) older: Backup,
    pub(super) current: Backup,
    pub(super) ledger: Ledger,
    /// Topic names by directory name.
    pub(super) topics: BTreeMap<String, &'static str>,
}

pub(super) const RECORDS_PER_SEGMENT: usize = 4;

const DEFER: &[Site] = &[Site::DeferCopy, Site::WriteAtOnce, Site::HoldBackfill, Site::JournalAhead];
const RETAIN: &[Site] = &[Site::JournalFull, Site::CheckpointAtOnce, Site::HoldBackfill];

fn force(sites: &'static [Site], rolls_segments: bool) {
    let mut is_journal_full = false;
    decide(Some(Box::new(move |site| match site {
        Site::SegmentFull => rolls_segments,
        _ if current_step().0 != AFFECTED || !sites.contains(&site) => false,
        // Report the journal file as full only every second time, because otherwise no frame could ever be written.
        Site::JournalFull => {
            is_journal_full = !is_journal_full;
            is_journal_full
        }
        _ => true,
    })));
}

impl History {
    pub(super) fn record(layout: Layout, stop: Stop) -> History {
        let (mut deployment, mut ledger) = (Deployment::new(layout, 0), Ledger::default());
        let mut rolls = (0..RECORDS_PER_SEGMENT).cycle().map(|record| record == 0);
        let mut write = |deployment: &Deployment, rounds, sites| {
            for rolls_segments in rolls.by_ref().take(rounds) {
                force(sites, rolls_segments);
                assert_eq!(ledger.write(deployment), Ok(true));
            }
            force(sites, false);
            deployment.cluster.universe.pass(Duration::from_millis(200));
        };
        deployment.start();
        deployment.settle(|_| true);
        deployment.create_topics();
        deployment.settle(Deployment::is_healthy);
        write(&deployment, 1, &[][..]);
        deployment.abort_transaction("durable", 1);
        write(&deployment, 5, &[]);
        deployment.abort_transaction("durable", 2);
        deployment.await_tiering();
        deployment.stop(AFFECTED, Stop::Clean);
        let older = deployment.back_up();

        deployment.start();
        deployment.settle(Deployment::is_healthy);
        let broker = layout.machines_with("broker")[0];
        assert_eq!(deployment.cluster.create(broker, "unused", 1), wire::ErrorCode::None);
        deployment.abort_transaction("durable", 3);
        deployment.await_tiering();
        // Write records whose segment writes are deferred, so that journal files are retained. Then write records
        // that no checkpoint covers.
        write(&deployment, 3, DEFER);
        write(&deployment, 1, RETAIN);
        force(&[Site::HoldBackfill], false);
        deployment.abort_transaction("durable", 4);
        write(&deployment, 1, &[Site::HoldBackfill]);
        decide(None);

        let catalog = deployment.cluster.nodes[broker].as_ref().expect("it runs").cores[0].catalog();
        let topics =
            TOPICS.map(|name| (catalog.image().topic(name).expect("it exists").id.to_string(), name)).into();
        drop(catalog);
        // Stop only the affected node. The others are backed up while running, as if they had crashed, so the
        // affected node is still in every ISR when it restarts.
        deployment.stop(AFFECTED, stop);
        History { layout, stop, older, current: deployment.back_up(), ledger, topics }
    }
}
