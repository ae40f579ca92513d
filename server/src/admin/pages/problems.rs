//! Lists the cluster's problems, most severe first.

use base::NodeId;
use cluster::controller::is_in_maintenance;
use maud::{Markup, html};
use metadata::Broker;

use super::html::{Tone, badge, grouped};
use crate::admin::status::cluster::{ClusterStatus, PartitionHealth};

type Problem = (Tone, String);

/// The list of problems. Pages other than the overview collapse it to a link, and show nothing for a healthy cluster.
pub(super) fn banner(cluster: &ClusterStatus, is_overview: bool) -> Markup {
    let problems = find(cluster);
    let Some((tone, worst)) = problems.first() else {
        return html! {
            @if is_overview {
                p.banner.good {
                    strong { "The cluster is healthy." }
                    " All brokers are online and all replicas are in sync."
                }
            }
        };
    };

    let count = problems.len();
    let heading = format!("{count} problem{} in the cluster", if count == 1 { "" } else { "s" });
    html! {
        @if is_overview {
            div.banner.(tone.class()) {
                strong { (heading) }
                ul { @for (_, problem) in &problems { li { (problem) } } }
            }
        } @else {
            p.banner.(tone.class()) { a href="./" { (heading) } ". " (worst) }
        }
    }
}

fn find(cluster: &ClusterStatus) -> Vec<Problem> {
    let mut problems = Vec::new();
    if cluster.controller.is_none() {
        let message = "No active controller is reachable. Leader elections are blocked, and this page may be out of date.";
        problems.push((Tone::Bad, message.to_owned()));
    }
    problems
        .extend(cluster.image.brokers().flat_map(|(node, broker)| broker_problems(cluster, node, broker)));
    for (health, tone, effect) in [
        (PartitionHealth::Offline, Tone::Bad, "offline and cannot be read or written"),
        (PartitionHealth::UnderMinIsr, Tone::Bad, "below min.insync.replicas, so writes with acks=all fail"),
        (PartitionHealth::UnderReplicated, Tone::Warn, "under-replicated but still writable"),
    ] {
        match cluster.count_partitions(health) {
            0 => {}
            1 => problems.push((tone, format!("1 partition is {effect}."))),
            count => problems.push((tone, format!("{} partitions are {effect}.", grouped(count)))),
        }
    }
    problems.sort_by_key(|(tone, _)| *tone);
    problems
}

fn broker_problems(cluster: &ClusterStatus, node: NodeId, broker: &Broker) -> Vec<Problem> {
    let name = node_name(node, broker);
    let (report, mut problems) = (cluster.reports.get(&node), Vec::new());
    match (cluster.image.is_live(node), report) {
        (false, None) => problems.push((Tone::Bad, format!("{name} is offline."))),
        (false, Some(_)) => problems.push((Tone::Bad, format!("{name} is running but fenced."))),
        (true, None) => problems.push((
            Tone::Warn,
            format!("{name} sent no report, so its traffic, logs and groups are missing here. It is unreachable or overloaded."),
        )),
        (true, Some(_)) => {}
    }
    if is_in_maintenance(&cluster.image, node) {
        problems.push((Tone::Warn, format!("{name} is in maintenance mode.")));
    }
    if let Some(report) = report {
        problems.extend(report.faults.iter().map(|fault| (Tone::Bad, format!("{name}: {fault}"))));
        problems.extend(report.warnings.iter().map(|warning| (Tone::Warn, format!("{name}: {warning}"))));
    }
    problems
}

pub(super) fn node_name(node: NodeId, broker: &Broker) -> String {
    format!("{} {}", if broker.is_dedicated_controller() { "Controller" } else { "Broker" }, node.0)
}

pub(super) fn health_badge(health: PartitionHealth) -> Markup {
    match health {
        PartitionHealth::Offline => badge(Tone::Bad, "Offline"),
        PartitionHealth::UnderMinIsr => badge(Tone::Bad, "Below min ISR"),
        PartitionHealth::UnderReplicated => badge(Tone::Warn, "Under-replicated"),
        PartitionHealth::Healthy => badge(Tone::Good, "Healthy"),
    }
}
