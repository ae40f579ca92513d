//! The workload before the mistake. It leaves every kind of file behind, and older versions of them.

use std::collections::BTreeMap;
use std::time::Duration;

use engine::base::{Site, decide};

use super::deployment::{AFFECTED, Backup, Deployment, Layout, Stop};
use super::ledger::{Ledger, TOPICS};

pub(super) struct History {
    pub(super) layout: Layout,
    pub(super) stop: Stop,
    /// Taken while the affected node was stopped, before its last run.
    pub(super) older: Backup,
    pub(super) current: Backup,
    pub(super) ledger: Ledger,
    /// Topic names by directory name.
    pub(super) topics: BTreeMap<String, &'static str>,
}

fn force(sites: &'static [Site]) {
    decide(Some(Box::new(|site| sites.contains(&site))));
}

impl History {
    pub(super) fn record(layout: Layout, stop: Stop) -> History {
        let (mut deployment, mut ledger) = (Deployment::new(layout, 0), Ledger::default());
        let mut write = |deployment: &Deployment, rounds| {
            (0..rounds).for_each(|_| assert_eq!(ledger.write(deployment), Ok(true)));
            deployment.cluster.universe.pass(Duration::from_millis(200));
        };
        deployment.start();
        deployment.settle(|_| true);
        deployment.create_topics();
        deployment.settle(Deployment::is_healthy);
        write(&deployment, 1);
        deployment.abort_transaction("durable", 1);
        write(&deployment, 5);
        deployment.abort_transaction("durable", 2);
        deployment.stop(AFFECTED, Stop::Clean);
        let older = deployment.back_up();

        deployment.start();
        deployment.settle(Deployment::is_healthy);
        let broker = layout.machines_with("broker")[0];
        assert_eq!(deployment.cluster.create(broker, "unused", 1), wire::ErrorCode::None);
        deployment.abort_transaction("durable", 3);
        // A backlog in retained journal files, and then records that no checkpoint covers.
        force(&[
            Site::DeferCopy,
            Site::WriteAtOnce,
            Site::HoldBackfill,
            Site::JournalFull,
            Site::CheckpointAtOnce,
        ]);
        write(&deployment, 3);
        deployment.abort_transaction("durable", 4);
        force(&[Site::HoldBackfill]);
        write(&deployment, 2);
        decide(None);

        let catalog = deployment.cluster.nodes[broker].as_ref().expect("it runs").cores[0].catalog();
        let topics =
            TOPICS.map(|name| (catalog.image().topic(name).expect("it exists").id.to_string(), name)).into();
        drop(catalog);
        // The other nodes crash, so that the affected one returns as a member of every ISR.
        deployment.stop(AFFECTED, stop);
        History { layout, stop, older, current: deployment.back_up(), ledger, topics }
    }
}
