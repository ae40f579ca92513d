//! A topic is deleted while the disk of one of its replicas cannot remove files.

use base::io::DiskOp;

use crate::cluster::{Cluster, SETTLED};
use crate::txn_client::create;

const FAILING: usize = 2;

fn restart(cluster: &mut Cluster) {
    let node = cluster.nodes[FAILING].take().expect("it runs");
    cluster.universe.run_until(FAILING, async move { node.stop().await.expect("a clean shutdown") });
    cluster.universe.kill(FAILING);

    cluster.start_all();
    cluster.universe.pass(SETTLED);
}

#[test]
fn files_of_a_deleted_topic_are_removed_after_the_disk_errors_end() {
    for restarts in [false, true] {
        let mut cluster = Cluster::start(1);
        let [deleted, kept] = ["deleted", "kept"].map(|topic| {
            create(&cluster, topic, &[0, 1, FAILING], &[]);
            assert_eq!(cluster.produce(topic, "first"), Some(0));
            let catalog = cluster.nodes[0].as_ref().expect("it runs").cores[0].catalog();
            format!("topics/{}/", catalog.image().topic(topic).expect("it exists").id)
        });

        // A clean shutdown writes the records to segment files.
        restart(&mut cluster);
        let disk = cluster.universe.machine(FAILING).clone();
        let files = |dir: &str| disk.file_names(|name| name.starts_with(dir));

        disk.faults(|faults| (faults.eio_ppm, faults.eio_ops) = (1_000_000, vec![DiskOp::Remove]));
        cluster.delete(0, "deleted");
        cluster.universe.pass(SETTLED);
        if restarts {
            restart(&mut cluster);
        }
        let (kept_files, left) =
            (files(&kept), || disk.file_names(|name| name.starts_with(&deleted) || name.contains("/dead-")));
        assert!(!left().is_empty() && !kept_files.is_empty(), "restarts: {restarts}");

        disk.faults(|faults| faults.eio_ppm = 0);
        cluster.universe.pass(SETTLED);
        assert_eq!(left(), Vec::<String>::new(), "restarts: {restarts}");
        assert_eq!(files(&kept), kept_files, "restarts: {restarts}");
    }
}
