//! Kafka broker settings that have no effect in Ringlog. They are stored and reported, so that existing configuration
//! files and tools keep working. Their types, defaults and dynamic update modes match Kafka's.

use super::def::{Def, Kind, Support};

const ABORTED_IN_TIME: Support = Support::NoEffect("a transaction is aborted as soon as it times out");
const ADDED_AT_ONCE: Support =
    Support::NoEffect("a partition is added to a transaction as soon as the previous transaction completes");
const ASSIGNED_AT_ONCE: Support = Support::NoEffect("group assignments are recomputed immediately");
const CHECKPOINTS: Support = Support::NoEffect("the journals record which data has been flushed");
const GROUPS: Support = Support::NoEffect("coordinators run on the broker's shards and have no such options");
const METRICS: Support = Support::NoEffect("metrics are served over HTTP at admin.listen");
const FAILED_DIRECTORY: Support = Support::NoEffect("a broker keeps running when a log directory fails");
const ONE_NODE: Support =
    Support::NoEffect("Ringlog has its own metadata quorum and log, to which KRaft's tuning does not apply");
const PEERS: Support = Support::NoEffect(
    "brokers always connect through interbroker.listen, but refuse to start if that port lacks the \
     requested encryption or authentication",
);
const PURGATORY: Support = Support::NoEffect("delayed requests are removed as soon as they complete");
const QUEUES: Support = Support::NoEffect("queued requests are limited by net.receive_bytes");
const QUOTAS: Support = Support::NoEffect("quotas are enforced continuously, with a fixed window");
const REPLICATION: Support = Support::NoEffect("this aspect of replication is not configurable");
const SECURITY: Support =
    Support::NoEffect("specific to Java, Kerberos or a security feature that Ringlog does not have");
const SHARE_ASSIGNOR: Support = Support::NoEffect("share groups always use the simple assignor");
const SHARE_COORDINATOR: Support =
    Support::NoEffect("the group coordinator stores share group state in __consumer_offsets");
const TASKS_ASSIGNED_AT_ONCE: Support = Support::NoEffect("task assignments are recomputed immediately");
const TIERING: Support = Support::NoEffect(
    "tiered storage is built in, and is configured with tiering.url and memory.tiering_bytes",
);
const TWO_PHASES: Support =
    Support::NoEffect("two-phase commit with an external transaction coordinator is not supported");

const fn kept(name: &'static str, kind: Kind, default: Option<&'static str>, why: Support) -> Def {
    Def::new(name, kind, default, "").support(why).fixed()
}

const fn short(least: i16) -> Kind {
    Kind::Short(least, i16::MAX)
}

const fn int(least: i32) -> Kind {
    Kind::Int(least, i32::MAX)
}

const fn long(least: i64) -> Kind {
    Kind::Long(least, i64::MAX)
}

/// The definitions of the ignored settings, sorted by name.
#[rustfmt::skip]
pub(super) const DEFS: &[Def] = &[
    kept("add.partitions.to.txn.retry.backoff.max.ms", int(0), Some("100"), ADDED_AT_ONCE),
    kept("add.partitions.to.txn.retry.backoff.ms", int(1), Some("20"), ADDED_AT_ONCE),
    kept("alter.log.dirs.replication.quota.window.num", int(1), Some("11"), QUOTAS),
    kept("alter.log.dirs.replication.quota.window.size.seconds", int(1), Some("1"), QUOTAS),
    kept("broker.heartbeat.interval.ms", int(i32::MIN), Some("2000"), ONE_NODE),
    kept("controlled.shutdown.enable", Kind::Bool, Some("true"), REPLICATION),
    kept("controller.quorum.append.linger.ms", int(0), Some("25"), ONE_NODE),
    kept("controller.quorum.election.backoff.max.ms", int(0), Some("1000"), ONE_NODE),
    kept("controller.quorum.election.timeout.ms", int(0), Some("1000"), ONE_NODE),
    kept("controller.quorum.fetch.max.bytes", int(1), Some("1048576"), ONE_NODE),
    kept("controller.quorum.fetch.snapshot.max.bytes", int(1), Some("1048576"), ONE_NODE),
    kept("controller.quorum.fetch.timeout.ms", int(0), Some("2000"), ONE_NODE),
    kept("controller.quorum.request.timeout.ms", int(0), Some("2000"), ONE_NODE),
    kept("controller.quorum.retry.backoff.ms", int(0), Some("20"), ONE_NODE),
    kept("controller.quota.window.num", int(1), Some("11"), QUOTAS),
    kept("controller.quota.window.size.seconds", int(1), Some("1"), QUOTAS),
    kept("controller.socket.timeout.ms", int(i32::MIN), Some("30000"), ONE_NODE),
    kept("delegation.token.expiry.check.interval.ms", long(1), Some("3600000"), SECURITY),
    kept("delete.records.purgatory.purge.interval.requests", int(i32::MIN), Some("1"), PURGATORY),
    kept("early.start.listeners", Kind::List(&[]), None, ONE_NODE),
    kept("fetch.purgatory.purge.interval.requests", int(i32::MIN), Some("1000"), PURGATORY),
    kept("follower.fetch.last.tiered.offset.enable", Kind::Bool, Some("false"), TIERING).dynamic(),
    kept("group.consumer.assignment.interval.ms", int(0), Some("1000"), ASSIGNED_AT_ONCE).dynamic(),
    kept("group.consumer.max.assignment.interval.ms", int(0), Some("15000"), ASSIGNED_AT_ONCE),
    kept("group.consumer.min.assignment.interval.ms", int(0), Some("0"), ASSIGNED_AT_ONCE),
    kept("group.coordinator.append.linger.ms", int(-1), Some("-1"), GROUPS),
    kept("group.coordinator.background.threads", int(1), Some("2"), GROUPS),
    kept("group.coordinator.cached.buffer.max.bytes", int(524_288), Some("1048588"), GROUPS).dynamic(),
    kept("group.coordinator.rebalance.protocols", Kind::List(&[]), Some("classic,consumer,streams"), GROUPS),
    kept("group.coordinator.threads", int(1), Some("4"), GROUPS),
    kept("group.share.assignment.interval.ms", int(0), Some("1000"), ASSIGNED_AT_ONCE).dynamic(),
    kept("group.share.assignors", Kind::List(&[]), Some("simple"), SHARE_ASSIGNOR),
    kept("group.share.max.assignment.interval.ms", int(0), Some("15000"), ASSIGNED_AT_ONCE),
    kept("group.share.min.assignment.interval.ms", int(0), Some("0"), ASSIGNED_AT_ONCE),
    kept("group.streams.assignment.interval.ms", int(0), Some("1000"), TASKS_ASSIGNED_AT_ONCE).dynamic(),
    kept("group.streams.assignors", Kind::List(&[]), Some("sticky"), Support::NoEffect("streams groups always use the sticky assignor")),
    kept("group.streams.max.assignment.interval.ms", int(0), Some("15000"), TASKS_ASSIGNED_AT_ONCE),
    kept("group.streams.min.assignment.interval.ms", int(0), Some("0"), TASKS_ASSIGNED_AT_ONCE),
    kept("group.streams.topology.description.plugin.class", Kind::Class, None, Support::NoEffect("topology descriptions are not stored")),
    kept("initial.broker.registration.timeout.ms", int(i32::MIN), Some("60000"), ONE_NODE),
    kept("inter.broker.listener.name", Kind::Text, None, PEERS),
    kept("kafka.metrics.polling.interval.secs", int(1), Some("10"), METRICS),
    kept("kafka.metrics.reporters", Kind::List(&[]), Some(""), METRICS),
    kept("log.dir.failure.timeout.ms", long(1), Some("30000"), FAILED_DIRECTORY),
    kept("log.flush.offset.checkpoint.interval.ms", int(0), Some("60000"), CHECKPOINTS),
    kept("log.flush.scheduler.interval.ms", long(i64::MIN), Some("9223372036854775807"), CHECKPOINTS),
    kept("log.flush.start.offset.checkpoint.interval.ms", int(0), Some("60000"), CHECKPOINTS),
    kept("log.remote.copy.lag.bytes", long(-1), Some("-1"), TIERING).dynamic(),
    kept("log.remote.copy.lag.ms", long(-1), Some("0"), TIERING).dynamic(),
    kept("max.request.partition.size.limit", int(1), Some("2000"), ONE_NODE),
    kept("metadata.log.max.record.bytes.between.snapshots", long(1), Some("20971520"), ONE_NODE),
    kept("metadata.log.max.snapshot.interval.ms", long(0), Some("3600000"), ONE_NODE),
    kept("metadata.log.segment.bytes", int(8_388_608), Some("1073741824"), ONE_NODE),
    kept("metadata.log.segment.ms", long(i64::MIN), Some("604800000"), ONE_NODE),
    kept("metadata.max.idle.interval.ms", int(0), Some("500"), ONE_NODE),
    kept("metadata.max.retention.bytes", long(i64::MIN), Some("104857600"), ONE_NODE),
    kept("metadata.max.retention.ms", long(i64::MIN), Some("604800000"), ONE_NODE),
    kept("metric.reporters", Kind::List(&[]), Some("org.apache.kafka.common.metrics.JmxReporter"), METRICS).dynamic(),
    kept("metrics.num.samples", int(1), Some("2"), METRICS),
    kept("metrics.recording.level", Kind::Text, Some("INFO"), METRICS),
    kept("metrics.sample.window.ms", long(1), Some("30000"), METRICS),
    kept("num.replica.alter.log.dirs.threads", int(i32::MIN), None, REPLICATION),
    kept("offsets.commit.timeout.ms", int(1), Some("5000"), GROUPS),
    kept("offsets.load.buffer.size", int(1), Some("5242880"), GROUPS),
    kept("offsets.topic.compression.codec", int(i32::MIN), Some("0"), GROUPS),
    kept("producer.purgatory.purge.interval.requests", int(i32::MIN), Some("1000"), PURGATORY),
    kept("queued.max.request.bytes", long(i64::MIN), Some("-1"), QUEUES),
    kept("queued.max.requests", int(1), Some("500"), QUEUES),
    kept("quota.window.num", int(1), Some("11"), QUOTAS),
    kept("quota.window.size.seconds", int(1), Some("1"), QUOTAS),
    kept("remote.fetch.max.wait.ms", int(1), Some("500"), TIERING).dynamic(),
    kept("remote.log.index.file.cache.total.size.bytes", long(1), Some("1073741824"), TIERING).dynamic(),
    kept("remote.log.manager.copier.thread.pool.size", int(1), Some("10"), TIERING).dynamic(),
    kept("remote.log.manager.copy.max.bytes.per.second", long(1), Some("9223372036854775807"), TIERING).dynamic(),
    kept("remote.log.manager.copy.quota.window.num", int(1), Some("11"), TIERING),
    kept("remote.log.manager.copy.quota.window.size.seconds", int(1), Some("1"), TIERING),
    kept("remote.log.manager.expiration.thread.pool.size", int(1), Some("10"), TIERING).dynamic(),
    kept("remote.log.manager.fetch.max.bytes.per.second", long(1), Some("9223372036854775807"), TIERING).dynamic(),
    kept("remote.log.manager.fetch.quota.window.num", int(1), Some("11"), TIERING),
    kept("remote.log.manager.fetch.quota.window.size.seconds", int(1), Some("1"), TIERING),
    kept("remote.log.manager.follower.thread.pool.size", int(1), Some("2"), TIERING).dynamic(),
    kept("remote.log.manager.thread.pool.size", int(1), Some("2"), TIERING),
    kept("remote.log.metadata.custom.metadata.max.bytes", int(0), Some("128"), TIERING),
    kept("remote.log.metadata.manager.class.name", Kind::Text, Some("org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager"), TIERING),
    kept("remote.log.metadata.manager.class.path", Kind::Text, None, TIERING),
    kept("remote.log.metadata.manager.impl.prefix", Kind::Text, Some("rlmm.config."), TIERING),
    kept("remote.log.metadata.manager.listener.name", Kind::Text, None, TIERING),
    kept("remote.log.reader.max.pending.tasks", int(1), Some("100"), TIERING),
    kept("remote.log.reader.threads", int(1), Some("10"), TIERING).dynamic(),
    kept("remote.log.storage.manager.class.name", Kind::Text, None, TIERING),
    kept("remote.log.storage.manager.class.path", Kind::Text, None, TIERING),
    kept("remote.log.storage.manager.impl.prefix", Kind::Text, Some("rsm.config."), TIERING),
    kept("replica.fetch.backoff.ms", int(0), Some("1000"), REPLICATION),
    kept("replica.fetch.min.bytes", int(i32::MIN), Some("1"), REPLICATION),
    kept("replica.fetch.response.max.bytes", int(0), Some("10485760"), REPLICATION),
    kept("replica.fetch.wait.max.ms", int(i32::MIN), Some("500"), REPLICATION),
    kept("replica.high.watermark.checkpoint.interval.ms", long(i64::MIN), Some("5000"), REPLICATION),
    kept("replica.socket.receive.buffer.bytes", int(i32::MIN), Some("65536"), REPLICATION),
    kept("replica.socket.timeout.ms", int(i32::MIN), Some("30000"), REPLICATION),
    kept("replication.quota.window.num", int(1), Some("11"), QUOTAS),
    kept("replication.quota.window.size.seconds", int(1), Some("1"), QUOTAS),
    kept("request.timeout.ms", int(i32::MIN), Some("30000"), REPLICATION),
    kept("sasl.client.callback.handler.class", Kind::Class, None, SECURITY),
    kept("sasl.kerberos.kinit.cmd", Kind::Text, Some("/usr/bin/kinit"), SECURITY).dynamic(),
    kept("sasl.kerberos.min.time.before.relogin", long(i64::MIN), Some("60000"), SECURITY).dynamic(),
    kept("sasl.kerberos.principal.to.local.rules", Kind::List(&[]), Some("DEFAULT"), SECURITY).dynamic(),
    kept("sasl.kerberos.service.name", Kind::Text, None, SECURITY).dynamic(),
    kept("sasl.kerberos.ticket.renew.jitter", Kind::Double(0.0, f64::MAX), Some("0.05"), SECURITY).dynamic(),
    kept("sasl.kerberos.ticket.renew.window.factor", Kind::Double(0.0, f64::MAX), Some("0.8"), SECURITY).dynamic(),
    kept("sasl.login.callback.handler.class", Kind::Class, None, SECURITY),
    kept("sasl.login.class", Kind::Class, None, SECURITY),
    kept("sasl.login.connect.timeout.ms", int(i32::MIN), None, SECURITY),
    kept("sasl.login.read.timeout.ms", int(i32::MIN), None, SECURITY),
    kept("sasl.login.refresh.buffer.seconds", short(i16::MIN), Some("300"), SECURITY).dynamic(),
    kept("sasl.login.refresh.min.period.seconds", short(i16::MIN), Some("60"), SECURITY).dynamic(),
    kept("sasl.login.refresh.window.factor", Kind::Double(0.0, f64::MAX), Some("0.8"), SECURITY).dynamic(),
    kept("sasl.login.refresh.window.jitter", Kind::Double(0.0, f64::MAX), Some("0.05"), SECURITY).dynamic(),
    kept("sasl.login.retry.backoff.max.ms", long(i64::MIN), Some("10000"), SECURITY),
    kept("sasl.login.retry.backoff.ms", long(i64::MIN), Some("100"), SECURITY),
    kept("sasl.mechanism.controller.protocol", Kind::Text, Some("GSSAPI"), SECURITY),
    kept("sasl.mechanism.inter.broker.protocol", Kind::Text, Some("GSSAPI"), SECURITY).dynamic(),
    kept("sasl.oauthbearer.assertion.algorithm", Kind::Text, Some("RS256"), SECURITY),
    kept("sasl.oauthbearer.assertion.claim.aud", Kind::Text, None, SECURITY),
    kept("sasl.oauthbearer.assertion.claim.exp.seconds", Kind::Int(0, 86_400), Some("300"), SECURITY),
    kept("sasl.oauthbearer.assertion.claim.iss", Kind::Text, None, SECURITY),
    kept("sasl.oauthbearer.assertion.claim.jti.include", Kind::Bool, Some("false"), SECURITY),
    kept("sasl.oauthbearer.assertion.claim.nbf.seconds", Kind::Int(0, 3_600), Some("60"), SECURITY),
    kept("sasl.oauthbearer.assertion.claim.sub", Kind::Text, None, SECURITY),
    kept("sasl.oauthbearer.assertion.file", Kind::Text, None, SECURITY),
    kept("sasl.oauthbearer.assertion.private.key.file", Kind::Text, None, SECURITY),
    kept("sasl.oauthbearer.assertion.private.key.passphrase", Kind::Password, None, SECURITY),
    kept("sasl.oauthbearer.assertion.template.file", Kind::Text, None, SECURITY),
    kept("sasl.oauthbearer.client.credentials.client.id", Kind::Text, None, SECURITY),
    kept("sasl.oauthbearer.client.credentials.client.secret", Kind::Password, None, SECURITY),
    kept("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", long(i64::MIN), Some("10000"), SECURITY),
    kept("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", long(i64::MIN), Some("100"), SECURITY),
    kept("sasl.oauthbearer.jwt.retriever.class", Kind::Class, Some("org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever"), SECURITY),
    kept("sasl.oauthbearer.scope", Kind::Text, None, SECURITY),
    kept("sasl.oauthbearer.scope.claim.name", Kind::Text, Some("scope"), SECURITY),
    kept("sasl.oauthbearer.token.endpoint.url", Kind::Text, None, SECURITY),
    kept("security.inter.broker.protocol", Kind::Choice(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]), Some("PLAINTEXT"), PEERS),
    kept("share.coordinator.append.linger.ms", int(-1), Some("-1"), SHARE_COORDINATOR),
    kept("share.coordinator.cached.buffer.max.bytes", int(524_288), Some("1048588"), SHARE_COORDINATOR).dynamic(),
    kept("share.coordinator.load.buffer.size", int(1), Some("5242880"), SHARE_COORDINATOR),
    kept("share.coordinator.snapshot.update.records.per.snapshot", Kind::Int(0, 500), Some("500"), SHARE_COORDINATOR),
    kept("share.coordinator.state.topic.compression.codec", int(i32::MIN), Some("0"), SHARE_COORDINATOR),
    kept("share.coordinator.state.topic.min.isr", short(1), Some("2"), SHARE_COORDINATOR),
    kept("share.coordinator.state.topic.num.partitions", int(1), Some("50"), SHARE_COORDINATOR),
    kept("share.coordinator.state.topic.replication.factor", short(1), Some("3"), SHARE_COORDINATOR),
    kept("share.coordinator.state.topic.segment.bytes", int(1), Some("104857600"), SHARE_COORDINATOR),
    kept("share.coordinator.threads", int(1), Some("1"), SHARE_COORDINATOR),
    kept("share.coordinator.write.timeout.ms", int(1), Some("5000"), SHARE_COORDINATOR),
    kept("share.fetch.purgatory.purge.interval.requests", int(i32::MIN), Some("1000"), PURGATORY),
    kept("socket.connection.setup.timeout.max.ms", long(i64::MIN), Some("30000"), REPLICATION),
    kept("socket.connection.setup.timeout.ms", long(i64::MIN), Some("10000"), REPLICATION),
    kept("socket.listen.backlog.size", int(1), Some("50"), QUEUES),
    kept("ssl.allow.dn.changes", Kind::Bool, Some("false"), SECURITY),
    kept("ssl.allow.san.changes", Kind::Bool, Some("false"), SECURITY),
    kept("ssl.endpoint.identification.algorithm", Kind::Text, Some("https"), SECURITY).dynamic(),
    kept("ssl.keymanager.algorithm", Kind::Text, Some("SunX509"), SECURITY).dynamic(),
    kept("ssl.keystore.type", Kind::Text, Some("JKS"), SECURITY).dynamic(),
    kept("ssl.protocol", Kind::Text, Some("TLSv1.3"), SECURITY).dynamic(),
    kept("ssl.provider", Kind::Text, None, SECURITY).dynamic(),
    kept("ssl.secure.random.implementation", Kind::Text, None, SECURITY).dynamic(),
    kept("ssl.truststore.type", Kind::Text, Some("JKS"), SECURITY).dynamic(),
    kept("transaction.abort.timed.out.transaction.cleanup.interval.ms", int(1), Some("10000"), ABORTED_IN_TIME),
    kept("transaction.state.log.load.buffer.size", int(1), Some("5242880"), GROUPS),
    kept("transaction.two.phase.commit.enable", Kind::Bool, Some("false"), TWO_PHASES),
];
