//! Light clients whose requests must complete while the cluster is overloaded.

use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::record::{BatchBuilder, Codec};
use base::{ProducerEpoch, ProducerId};
use sim_machine::{Random, SimRuntime};
use wire::find_coordinator::{KEY_GROUP, KEY_TRANSACTION};
use wire::{
    ApiKey, ErrorCode, List, Message, Reader, Records, consumer_group_heartbeat, create_topics, end_txn,
    init_producer_id, offset_commit, produce,
};

use super::limit::REPLICAS;
use super::monitor::{Monitor, PROGRESS_WITHIN};
use crate::run::cluster::brokers::Brokers;
use crate::run::cluster::transactor::coordinator;
use crate::run::topic::CheckResult;

/// The name of the probes' topic, consumer group and transactional ID.
pub(super) const PROBE: &str = "probe";

pub(super) const SESSION_MS: u64 = 3_000;
pub(super) const HEARTBEAT_MS: u64 = 500;

const PAUSE: Duration = Duration::from_millis(HEARTBEAT_MS);
const CREATION_PAUSE: Duration = Duration::from_secs(3);
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

#[derive(Clone, Copy)]
enum Destination {
    AnyBroker,
    Leader,
    Coordinator(i8, &'static str),
}

struct Probe {
    brokers: Rc<Brokers>,
    monitor: Rc<Monitor>,
    random: Random,
}

/// Starts the probes on the clients' machine, and returns their tasks.
pub(super) fn start(brokers: &Rc<Brokers>, monitor: &Rc<Monitor>, random: &mut Random) -> [u64; 4] {
    let mut probe = || Probe { brokers: brokers.clone(), monitor: monitor.clone(), random: random.split() };
    [
        probe().spawn("commits", Probe::commit_offsets),
        probe().spawn("transactions", Probe::commit_transactions),
        probe().spawn("administration", Probe::create_topics),
        probe().spawn("group", Probe::stay_in_group),
    ]
}

impl Probe {
    fn spawn(
        mut self,
        invariant: &'static str,
        client: impl AsyncFnOnce(&mut Probe) -> CheckResult + 'static,
    ) -> u64 {
        self.brokers.world.clone().spawn(async move {
            if let Err(error) = client(&mut self).await {
                self.monitor.report(&self.brokers, invariant, error);
            }
        })
    }

    async fn commit_offsets(&mut self) -> CheckResult {
        const GROUP: &str = "probe-offsets";
        let partitions = vec![offset_commit::Partition::default()];
        let request = offset_commit::Request {
            group_id: GROUP,
            generation_id_or_member_epoch: -1,
            topics: vec![offset_commit::Topic { name: PROBE, partitions, ..Default::default() }],
            ..Default::default()
        };

        loop {
            self.call(Destination::Coordinator(KEY_GROUP, GROUP), (8, &request), |version, body| {
                let response = offset_commit::Response::decode(version, body).ok()?;
                Some((response.topics.first()?.partitions.first()?.error_code, ()))
            })
            .await?;
            self.brokers.world.sleep(PAUSE).await;
        }
    }

    async fn commit_transactions(&mut self) -> CheckResult {
        let coordinator = Destination::Coordinator(KEY_TRANSACTION, PROBE);
        let request = init_producer_id::Request {
            transactional_id: Some(PROBE),
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        let initialized = self.call(coordinator, (4, &request), |version, body| {
            let response = init_producer_id::Response::decode(version, body).ok()?;
            Some((response.error_code, (response.producer_id, response.producer_epoch)))
        });
        let (mut producer_id, mut producer_epoch) = initialized.await?;

        loop {
            self.produce(ProducerId(producer_id), ProducerEpoch(producer_epoch)).await?;

            let request =
                end_txn::Request { transactional_id: PROBE, producer_id, producer_epoch, committed: true };
            let ended = self.call(coordinator, (5, &request), |version, body| {
                let response = end_txn::Response::decode(version, body).ok()?;
                Some((response.error_code, (response.producer_id, response.producer_epoch)))
            });
            (producer_id, producer_epoch) = ended.await?;
            self.brokers.world.sleep(PAUSE).await;
        }
    }

    async fn produce(&mut self, id: ProducerId, epoch: ProducerEpoch) -> CheckResult {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(id, epoch, 0);
        builder.set_transactional(true);
        builder.push(self.brokers.world.now().wall.0, None, Some(b"probe"), &[]);
        let batch = builder.finish();

        let partitions = [produce::PartitionData { index: 0, records: Records::copied(&batch) }];
        let topics =
            [produce::TopicData { name: PROBE, partition_data: List::of(&partitions), ..Default::default() }];
        let request = produce::Request {
            transactional_id: Some(PROBE),
            acks: -1,
            timeout_ms: 30_000,
            topic_data: List::of(&topics),
        };
        self.call(Destination::Leader, (12, &request), |version, body| {
            let response = produce::Response::decode(version, body).ok()?;
            let topic = response.responses.iter().next()?;
            Some((topic.partition_responses.iter().next()?.error_code, ()))
        })
        .await
    }

    async fn create_topics(&mut self) -> CheckResult {
        loop {
            self.brokers.world.sleep(CREATION_PAUSE).await;
            let name = format!("probe-{}", self.brokers.world.now().wall.0);
            let topic = create_topics::Topic {
                name: &name,
                num_partitions: 1,
                replication_factor: REPLICAS as i16,
                ..Default::default()
            };

            let request =
                create_topics::Request { topics: vec![topic], timeout_ms: 30_000, validate_only: false };
            self.call(Destination::AnyBroker, (7, &request), |version, body| {
                Some((create_topics::Response::decode(version, body).ok()?.topics.first()?.error_code, ()))
            })
            .await?;
        }
    }

    /// Fails with UNKNOWN_MEMBER_ID if the session expires, which would rebalance the group.
    async fn stay_in_group(&mut self) -> CheckResult {
        let mut request = consumer_group_heartbeat::Request {
            group_id: PROBE,
            member_id: PROBE,
            member_epoch: 0,
            rebalance_timeout_ms: i32::MAX,
            subscribed_topic_names: Some(vec![PROBE]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };

        loop {
            let epoch =
                self.call(Destination::Coordinator(KEY_GROUP, PROBE), (1, &request), |version, body| {
                    let response = consumer_group_heartbeat::Response::decode(version, body).ok()?;
                    Some((response.error_code, response.member_epoch))
                });
            request.member_epoch = epoch.await?;
            self.brokers.world.sleep(PAUSE).await;
        }
    }

    /// Sends a request, and retries it as a client would. It must succeed in time.
    async fn call<'a, M: Message<'a>, T>(
        &mut self,
        destination: Destination,
        (version, request): (i16, &M),
        decode: impl Fn(i16, &mut Reader<'_>) -> Option<(ErrorCode, T)>,
    ) -> Result<T, String> {
        let runtime = SimRuntime::new(self.brokers.world.clone(), true);
        let (api, started, mut last_error) = (format!("{:?}", M::KEY), runtime.monotonic(), None);

        // A transaction's first batch waits for four replicated writes in a row: the previous transaction's markers, its
        // completion, the new partition and the batch itself.
        let limit = if M::KEY == ApiKey::Produce { 2 * PROGRESS_WITHIN } else { PROGRESS_WITHIN };

        let attempts = async {
            loop {
                let body = self.attempt(destination, version, request).await;
                match body.and_then(|body| decode(version, &mut Reader::new(&body))) {
                    Some((ErrorCode::None, result)) => return Ok(result),
                    Some((code, _)) if !code.is_retriable() && code != ErrorCode::ConcurrentTransactions => {
                        return Err(format!("{api} failed with {code:?}"));
                    }
                    response => last_error = response.map(|(code, _)| code),
                }
                runtime.sleep(RETRY_BACKOFF).await;
            }
        };
        let result = runtime.run_with_timeout(limit, attempts).await;

        let time = runtime.monotonic().since(started);
        self.monitor.request_times.borrow_mut().entry(api.clone()).or_default().push(time);
        result.ok_or_else(|| format!("{api} took more than {limit:?} (last error: {last_error:?})"))?
    }

    async fn attempt<'a, M: Message<'a>>(
        &mut self,
        destination: Destination,
        version: i16,
        request: &M,
    ) -> Option<Vec<u8>> {
        let (brokers, random) = (&*self.brokers, &mut self.random);
        let broker = match destination {
            Destination::AnyBroker => random.index(brokers.count),
            Destination::Leader => brokers.leader(PROBE, 0, random)?.0,
            Destination::Coordinator(key_type, key) => coordinator(brokers, (key_type, key), random).await?,
        };

        let mut connection = brokers.connect_with_socket(broker, random)?;
        let body = connection.call(version, request).await;
        connection.close();
        body.ok()
    }
}
