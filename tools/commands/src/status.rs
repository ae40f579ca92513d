//! Reports a cluster's status: its brokers, its active controller, and every offline or under-replicated partition.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Write;

use client::ClientError;
use client::metadata::{BrokerInfo, NamedPartition, PartitionInfo, TopicInfo};
use serde_json::{Value, json};
use text::color::{VerdictStyle, paint};

use super::cluster::Cluster;
use super::output::print_json;
use super::quorum::{DedicatedController, Quorum};
use super::reassign::{OngoingReassignment, moves_if_available};
use super::replica_lag::ReplicaLags;
use super::table::{counted, folded, painted_table, table_within};

/// The maximum number of partitions in text output. JSON output lists all of them.
const ROWS_MAX: usize = 20;

/// A snapshot of a cluster's status.
pub(super) struct ClusterStatus {
    id: Option<String>,
    /// The controller ID from the Metadata response, or -1 if there is none.
    controller: i32,
    members: BTreeMap<i32, BrokerInfo>,
    /// The unreachable brokers, with their last known addresses.
    out_of_reach: BTreeMap<i32, Option<BrokerInfo>>,
    quorum: Option<Quorum>,
    controllers: BTreeMap<i32, DedicatedController>,
    topics: Vec<TopicInfo>,
    /// The reassignments in progress. Replicas that are still being added do not count as missing.
    moves: HashMap<NamedPartition, OngoingReassignment>,
    lags: ReplicaLags,
    /// The number of partitions led by each core, for the brokers that report it.
    leads_by_core: BTreeMap<i32, Vec<i32>>,
}

/// An offline or under-replicated partition, with its topic.
type PartitionRef<'a> = (&'a TopicInfo, &'a PartitionInfo);

impl ClusterStatus {
    /// Queries the brokers for the cluster's status.
    pub(super) fn learn(cluster: &mut Cluster) -> Result<ClusterStatus, ClientError> {
        // Describe the quorum before fetching the topics, because this request makes the broker's metadata catch up
        // with the active controller.
        let quorum = cluster.quorum()?;
        let topics = cluster.topics(None)?;
        let mut out_of_reach = cluster.out_of_reach(&topics)?;
        let (id, controller, mut members) = (cluster.id.clone(), cluster.controller, cluster.members.clone());
        let silent = quorum.iter().flat_map(|quorum| &quorum.silent);
        out_of_reach.extend(silent.map(|node| (*node, members.remove(node))));
        let moves = moves_if_available(cluster);
        let (lags, leads_by_core) = (ReplicaLags::default(), cluster.leads_by_core()?);
        Ok(ClusterStatus {
            id,
            controller,
            members,
            out_of_reach,
            quorum,
            controllers: cluster.dedicated_controllers()?,
            topics,
            moves,
            lags,
            leads_by_core,
        })
    }

    /// Adds the replica lags, if any partition is under-replicated.
    pub(super) fn with_lags(self, cluster: &mut Cluster) -> ClusterStatus {
        // Skip the lag queries if there is no active controller. A hung broker is then never fenced and stays listed,
        // so querying it would block.
        if self.is_headless() || self.under_replicated().is_empty() {
            return self;
        }
        ClusterStatus { lags: ReplicaLags::learn(cluster, &self.topics), ..self }
    }

    fn partitions(&self) -> impl Iterator<Item = PartitionRef<'_>> {
        self.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
    }

    fn leaderless(&self) -> Vec<PartitionRef<'_>> {
        self.partitions().filter(|(_, p)| p.leader < 0).collect()
    }

    fn under_replicated(&self) -> Vec<PartitionRef<'_>> {
        let lacks = |(t, p): &PartitionRef<'_>| {
            let adding = self.moves.get(&(t.name.clone(), p.index)).map_or(0, |moves| moves.adding.len());
            p.isr.len() < p.replicas.len().saturating_sub(adding)
        };
        self.partitions().filter(lacks).collect()
    }

    /// Returns the offline partitions, followed by the under-replicated ones.
    fn unwell(&self) -> Vec<PartitionRef<'_>> {
        let behind = self.under_replicated().into_iter().filter(|(_, p)| p.leader >= 0);
        self.leaderless().into_iter().chain(behind).collect()
    }

    /// Returns whether the cluster reports a quorum that has no active controller.
    fn is_headless(&self) -> bool {
        self.quorum.as_ref().is_some_and(|quorum| quorum.leader.is_none())
    }

    fn quorum_problems(&self) -> &[String] {
        self.quorum.as_ref().map_or(&[], |quorum| &quorum.problems)
    }

    /// Whether all replicas and voters are in sync, so that a node can be stopped.
    pub(super) fn is_well(&self) -> bool {
        !self.is_headless()
            && self.quorum_problems().is_empty()
            && self.out_of_reach.is_empty()
            && self.unwell().is_empty()
            && self.controllers.values().all(|controller| !controller.is_fenced)
    }

    /// Returns the active controller. With dedicated controllers, the Metadata response names an arbitrary broker
    /// instead.
    fn controller(&self) -> Option<i32> {
        let told = Some(self.controller).filter(|node| *node >= 0);
        match &self.quorum {
            Some(Quorum { leader: None, .. }) => None,
            Some(Quorum { leader: Some(node), .. })
                if self.members.contains_key(node) || self.controllers.contains_key(node) =>
            {
                Some(*node)
            }
            _ => told,
        }
    }

    /// Returns the number of partitions that a broker leads, and the number of replicas that it hosts.
    fn counts(&self, node: i32) -> (usize, usize) {
        let leads = self.partitions().filter(|(_, p)| p.leader == node).count();
        (leads, self.partitions().filter(|(_, p)| p.replicas.contains(&node)).count())
    }

    /// Returns the reachable brokers as JSON.
    pub(super) fn brokers_json(&self) -> Value {
        let controller = self.controller();
        let one = |(node, b): (&i32, &BrokerInfo)| {
            let (leads, replicas) = self.counts(*node);
            json!({"id": node, "host": b.host, "port": b.port, "rack": b.rack, "is_controller": Some(*node) == controller,
                "leads": leads, "leads_by_core": self.leads_by_core.get(node), "replicas": replicas})
        };
        self.members.iter().map(one).collect::<Vec<_>>().into()
    }

    fn controllers_json(&self) -> Value {
        let one = |(node, DedicatedController { info, is_fenced }): (&i32, &DedicatedController)| json!({"id": node, "host": info.host, "port": info.port, "rack": info.rack, "is_fenced": is_fenced});
        self.controllers.iter().map(one).collect()
    }

    /// The table of dedicated controllers, which is empty if there are none.
    fn controllers_table(&self, width: Option<usize>) -> String {
        let row = |(node, controller): (&i32, &DedicatedController)| {
            let role = if controller.is_fenced {
                paint(VerdictStyle::Bad, "unreachable")
            } else {
                self.role(*node).to_owned()
            };
            vec![node.to_string(), controller.info.address(), role]
        };
        let rows: Vec<_> = self.controllers.iter().map(row).collect();
        if rows.is_empty() {
            String::new()
        } else {
            painted_table(width, &["CONTROLLER", "ADDRESS", "ROLE"], &rows)
        }
    }

    /// A node's role in the metadata quorum.
    fn role(&self, node: i32) -> &'static str {
        match &self.quorum {
            _ if Some(node) == self.controller() => "controller",
            Some(Quorum { leader: Some(_), voters, .. }) if voters.contains(&node) => "voter",
            Some(Quorum { leader: Some(_), .. }) => "observer",
            _ => "",
        }
    }

    /// Prints the whole status as one JSON object.
    pub(super) fn print_json(&self) {
        let names = |which: Vec<PartitionRef<'_>>| -> Value {
            which.iter().map(|(t, p)| format!("{}/{}", t.name, p.index)).collect::<Vec<_>>().into()
        };
        let one = |(t, p): &PartitionRef<'_>| {
            let leader = Some(p.leader).filter(|node| *node >= 0);
            let object = json!({"topic": t.name, "partition": p.index, "leader": leader, "replicas": p.replicas,
                "isr": p.isr});
            self.lags.with_json(object, &(t.name.clone(), p.index), p)
        };
        print_json([
            ("cluster_id", self.id.clone().into()),
            ("controller", self.controller().into()),
            ("brokers", self.brokers_json()),
            ("dedicated_controllers", self.controllers_json()),
            ("topics", self.topics.len().into()),
            ("partitions", self.partitions().count().into()),
            ("leaderless", names(self.leaderless())),
            ("under_replicated", names(self.under_replicated())),
            ("is_well", self.is_well().into()),
            ("out_of_reach", self.out_of_reach.keys().copied().collect::<Vec<_>>().into()),
            ("quorum_leader", self.quorum.as_ref().and_then(|quorum| quorum.leader).into()),
            ("quorum_voters", self.quorum.as_ref().map(|quorum| quorum.voters.clone()).into()),
            ("quorum_problems", self.quorum_problems().to_vec().into()),
            ("slowdowns", self.quorum.as_ref().map_or(Vec::new(), |quorum| quorum.slowdowns.clone()).into()),
            ("metadata_version", self.quorum.as_ref().and_then(|quorum| quorum.metadata_version).into()),
            ("unwell_partitions", self.unwell().iter().map(one).collect::<Vec<_>>().into()),
        ]);
    }

    /// Formats the brokers as a table of at most `room` terminal columns.
    pub(super) fn brokers(&self, room: Option<usize>) -> String {
        let there = self.members.iter().map(|(node, b)| (*node, Some(b), self.role(*node).to_owned()));
        let away = |(node, b): (&i32, _)| (*node, b, paint(VerdictStyle::Bad, "unreachable"));
        let all = there.chain(self.out_of_reach.iter().map(|(node, b)| (node, b.as_ref())).map(away));
        let mut rows: Vec<(i32, Vec<String>)> = all
            .map(|(node, broker, role)| {
                let (leads, replicas) = self.counts(node);
                let address = broker.map_or("-".to_owned(), BrokerInfo::address);
                let rack = broker.and_then(|b| b.rack.clone()).unwrap_or_else(|| "-".to_owned());
                (node, vec![node.to_string(), address, rack, leads.to_string(), replicas.to_string(), role])
            })
            .collect();
        rows.sort_by_key(|(node, _)| *node);
        let rows: Vec<_> = rows.into_iter().map(|(_, cells)| cells).collect();
        painted_table(room, &["BROKER", "ADDRESS", "RACK", "LEADERS", "REPLICAS", "ROLE"], &rows)
    }

    /// Formats the whole status as text of at most `room` terminal columns.
    pub(super) fn text(&self, room: Option<usize>) -> String {
        let mut out = format!("cluster {}\n{}", self.id.as_deref().unwrap_or("-"), self.brokers(room));
        out.push_str(&self.controllers_table(room));
        let mut say = |line: String| {
            let _ = writeln!(out, "{}", folded(&line, room));
        };
        for (node, cores) in self.leads_by_core.iter().filter(|(_, cores)| cores.len() > 1) {
            say(format!("leaders per core on broker {node}: {}", list(cores).replace(',', " + ")));
        }
        match &self.quorum {
            Some(Quorum { leader: Some(leader), voters, metadata_version, problems, slowdowns, .. }) => {
                say(format!("metadata: active controller {leader}, voters {}", list(voters)));
                if let Some(level) = metadata_version {
                    say(format!("metadata version: {level}"));
                }
                for problem in problems {
                    say(format!("{}: {problem}", paint(VerdictStyle::Doubtful, "unhealthy")));
                }
                for slowdown in slowdowns {
                    say(format!("{}: {slowdown}", paint(VerdictStyle::Doubtful, "slow")));
                }
            }
            Some(_) => {
                let headless = paint(VerdictStyle::Bad, "no active controller is reachable");
                say(format!("metadata: {headless}; this status may be stale"));
                say("ask another broker, and check that a majority of the voters is running".to_owned());
            }
            None => {
                say("metadata: voters not checked; that needs DescribeQuorum and Describe on the cluster"
                    .to_owned())
            }
        }
        say(format!(
            "{}, {}",
            counted(self.topics.len(), "topic"),
            counted(self.partitions().count(), "partition")
        ));
        let (leaderless, behind, unwell) =
            (self.leaderless().len(), self.under_replicated().len(), self.unwell());
        if unwell.is_empty() {
            if self.is_well() {
                let well = paint(VerdictStyle::Good, "healthy");
                say(format!("{well}: every partition has a leader and a full ISR"));
            }
            return out;
        }
        if leaderless > 0 {
            say(format!("{} without a leader", paint(VerdictStyle::Bad, leaderless)));
        }
        if behind > 0 {
            say(format!("{} under-replicated", paint(VerdictStyle::Doubtful, behind)));
        }
        let row = |(t, p): &PartitionRef<'_>| {
            let leader = if p.leader < 0 { "none".to_owned() } else { p.leader.to_string() };
            let behind = self.lags.text(&(t.name.clone(), p.index), p);
            vec![t.name.clone(), p.index.to_string(), leader, list(&p.replicas), list(&p.isr), behind]
        };
        let rows: Vec<_> = unwell.iter().take(ROWS_MAX).map(row).collect();
        out.push_str(&table_within(room, &["TOPIC", "PARTITION", "LEADER", "REPLICAS", "ISR", "LAG"], &rows));
        if unwell.len() > ROWS_MAX {
            let _ = writeln!(out, "and {} more (--format json lists all)", unwell.len() - ROWS_MAX);
        }
        out
    }
}

fn list(nodes: &[i32]) -> String {
    nodes.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use text::color::columns;
    use uuid::Uuid;
    use wire::ErrorCode;

    use super::*;
    use crate::replica_lag::ReplicaLag;

    fn broker(port: i32) -> BrokerInfo {
        BrokerInfo { host: "broker.example".to_owned(), port, rack: None }
    }

    /// Builds the status of three brokers and a topic with the given leaders and ISRs. Broker 3 is unreachable unless
    /// `is_whole` is set.
    fn status(is_whole: bool, partitions: &[(i32, &[i32])]) -> ClusterStatus {
        let mut members: BTreeMap<i32, BrokerInfo> =
            (1..=3).map(|node| (node, broker(9090 + node))).collect();
        let third = if is_whole { None } else { members.remove(&3) };
        let partition = |(index, (leader, isr)): (i32, &(i32, &[i32]))| PartitionInfo {
            index,
            leader: *leader,
            epoch: 0,
            replicas: vec![1, 2, 3],
            isr: isr.to_vec(),
        };
        let partitions = (0..).zip(partitions).map(partition).collect();
        let topic =
            TopicInfo { name: "orders".to_owned(), id: Uuid::nil(), error: ErrorCode::None, partitions };
        ClusterStatus {
            id: Some("its-id".to_owned()),
            controller: 1,
            members,
            out_of_reach: third.map(|broker| (3, Some(broker))).into_iter().collect(),
            quorum: Some(Quorum { leader: Some(2), voters: vec![1, 2, 3], ..Quorum::default() }),
            controllers: BTreeMap::new(),
            topics: vec![topic],
            moves: HashMap::new(),
            lags: ReplicaLags::default(),
            leads_by_core: [(1, vec![1, 0]), (2, vec![1])].into(),
        }
    }

    #[test]
    fn fully_replicated_cluster_is_healthy() {
        let status = status(true, &[(1, &[1, 2, 3]), (2, &[3, 2, 1])]);
        let text = status.text(Some(80));
        assert!(status.is_well() && text.contains("\nhealthy: every partition"), "{text}");
        assert!(text.contains("metadata: active controller 2, voters 1,2,3\n"), "{text}");
        assert!(
            text.contains("\nleaders per core on broker 1: 1 + 0\n")
                && !text.contains("per core on broker 2"),
            "{text}"
        );
        let controller = text.lines().find(|line| line.ends_with("controller"));
        assert!(controller.is_some_and(|line| line.starts_with('2')), "who leads the metadata: {text}");
    }

    #[test]
    fn dedicated_controllers_are_listed_and_a_fenced_one_makes_the_cluster_unhealthy() {
        let mut status = status(true, &[(1, &[1, 2, 3])]);
        status.quorum = Some(Quorum { leader: Some(7), voters: vec![7, 8, 9], ..Quorum::default() });
        let controller = |node| (node, DedicatedController { info: broker(9093), is_fenced: node == 9 });
        status.controllers = [7, 8, 9].map(controller).into();
        let text = status.text(None);
        let roles: Vec<_> = text
            .lines()
            .filter(|line| line.contains("broker.example"))
            .filter_map(|line| line.rsplit(' ').next())
            .collect();
        assert_eq!(roles, ["observer", "observer", "observer", "controller", "voter", "unreachable"]);
        assert!(!status.is_well());
    }

    #[test]
    fn a_quorum_problem_makes_the_cluster_unhealthy_although_all_replicas_are_in_sync() {
        let mut status = status(true, &[(1, &[1, 2, 3])]);
        status.quorum.as_mut().unwrap().problems.push("voter 3 lags".to_owned());
        assert!(!status.is_well() && status.text(None).contains("\nunhealthy: voter 3 lags\n"));
    }

    #[test]
    fn a_slowdown_is_shown_but_does_not_make_it_unsafe_to_stop_a_broker() {
        let mut status = status(true, &[(1, &[1, 2, 3])]);
        status.quorum.as_mut().unwrap().slowdowns.push("broker 3 is catching up".to_owned());
        assert!(status.is_well() && status.text(None).contains("\nslow: broker 3 is catching up\n"));
    }

    #[test]
    fn problems_are_listed_with_the_most_severe_first() {
        let mut status = status(false, &[(1, &[1, 2]), (-1, &[3]), (2, &[2, 1, 3])]);
        let lag = ReplicaLag { offsets: 9, bytes: Some(3 << 20), seconds: Some(12.4) };
        status.lags.0.insert((("orders".to_owned(), 0), 3), lag);
        let text = status.text(Some(80));
        assert!(!status.is_well() && text.lines().all(|line| columns(line) <= 80), "{text}");
        assert!(
            text.contains("\n3       broker.example:9093  -     0        3         unreachable\n"),
            "{text}"
        );
        assert!(text.contains("\n1 without a leader\n2 under-replicated\n"), "{text}");
        let rows = "orders  1          none    1,2,3     3    1: ?, 2: ?\n\
                    orders  0          1       1,2,3     1,2  3: 3 MiB 12 s\n";
        assert!(text.ends_with(rows), "{text}");
    }

    #[test]
    fn long_partition_list_is_truncated_with_a_count() {
        let text = status(false, &[(1, &[1, 2][..]); 50]).text(None);
        assert_eq!(text.matches("\norders ").count(), ROWS_MAX, "{text}");
        assert!(text.ends_with("\nand 30 more (--format json lists all)\n"), "{text}");
    }

    #[test]
    fn cluster_is_unhealthy_with_a_leaderless_quorum_but_not_if_it_reports_no_quorum() {
        let mut status = status(true, &[(1, &[1, 2, 3])]);
        status.quorum = Some(Quorum::default());
        let text = status.text(None);
        assert!(text.contains("no active controller is reachable") && !text.contains("healthy"), "{text}");
        status.quorum = None;
        assert!(status.is_well() && status.controller() == Some(1));
    }
}
