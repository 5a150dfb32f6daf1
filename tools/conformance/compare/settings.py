"""The settings that DescribeConfigs shows differently, by name. `differences.py` gives the reasons."""

import re


def named(names):
    """A pattern for the path of exactly these settings, which are separated by spaces."""
    return rf"Configs\[({'|'.join(map(re.escape, names.split()))})\]"


# Only Kafka has these: Java plugins, Kerberos, delegation tokens, streams groups, the share coordinator and more.
OF_MISSING_FEATURES = named("""
    alter.config.policy.class.name alter.log.dirs.replication.quota.window.num
    alter.log.dirs.replication.quota.window.size.seconds client.quota.callback.class config.providers cordoned.log.dirs
    create.topic.policy.class.name delegation.token.expiry.check.interval.ms delegation.token.expiry.time.ms
    delegation.token.max.lifetime.ms delegation.token.secret.key group.streams.assignment.interval.ms
    group.streams.assignors group.streams.heartbeat.interval.ms group.streams.initial.rebalance.delay.ms
    group.streams.max.assignment.interval.ms group.streams.max.heartbeat.interval.ms
    group.streams.max.session.timeout.ms group.streams.max.size group.streams.max.standby.replicas
    group.streams.min.assignment.interval.ms group.streams.min.heartbeat.interval.ms
    group.streams.min.session.timeout.ms group.streams.num.standby.replicas group.streams.rack.aware.assignment.tags
    group.streams.session.timeout.ms group.streams.topology.description.plugin.class kafka.metrics.polling.interval.secs
    kafka.metrics.reporters metric.reporters metrics.num.samples metrics.recording.level metrics.sample.window.ms
    num.replica.alter.log.dirs.threads principal.builder.class remote.log.metadata.custom.metadata.max.bytes
    remote.log.metadata.manager.class.name remote.log.metadata.manager.class.path
    remote.log.metadata.manager.impl.prefix remote.log.metadata.manager.listener.name
    remote.log.storage.manager.class.name remote.log.storage.manager.class.path remote.log.storage.manager.impl.prefix
    replica.selector.class sasl.client.callback.handler.class sasl.kerberos.kinit.cmd
    sasl.kerberos.principal.to.local.rules sasl.kerberos.service.name sasl.kerberos.ticket.renew.jitter
    sasl.kerberos.ticket.renew.window.factor sasl.login.callback.handler.class sasl.login.class
    sasl.oauthbearer.jwt.retriever.class sasl.oauthbearer.jwt.validator.class sasl.server.callback.handler.class
    security.providers share.coordinator.append.linger.ms share.coordinator.cached.buffer.max.bytes
    share.coordinator.load.buffer.size share.coordinator.snapshot.update.records.per.snapshot
    share.coordinator.state.topic.compression.codec share.coordinator.state.topic.min.isr
    share.coordinator.state.topic.num.partitions share.coordinator.state.topic.replication.factor
    share.coordinator.state.topic.segment.bytes share.coordinator.threads share.coordinator.write.timeout.ms
    ssl.engine.factory.class ssl.keymanager.algorithm ssl.provider ssl.secure.random.implementation
    ssl.trustmanager.algorithm telemetry.max.bytes transaction.two.phase.commit.enable
""")

# Only Kafka has these: how its nodes log in and set up TLS.
OF_LOGINS = named("""
    sasl.jaas.config sasl.login.connect.timeout.ms sasl.login.read.timeout.ms sasl.login.refresh.buffer.seconds
    sasl.login.refresh.min.period.seconds sasl.login.refresh.window.factor sasl.login.refresh.window.jitter
    sasl.login.retry.backoff.max.ms sasl.login.retry.backoff.ms sasl.mechanism.controller.protocol
    sasl.mechanism.inter.broker.protocol sasl.oauthbearer.assertion.algorithm sasl.oauthbearer.assertion.claim.aud
    sasl.oauthbearer.assertion.claim.exp.seconds sasl.oauthbearer.assertion.claim.iss
    sasl.oauthbearer.assertion.claim.jti.include sasl.oauthbearer.assertion.claim.nbf.seconds
    sasl.oauthbearer.assertion.claim.sub sasl.oauthbearer.assertion.file sasl.oauthbearer.assertion.private.key.file
    sasl.oauthbearer.assertion.private.key.passphrase sasl.oauthbearer.assertion.template.file
    sasl.oauthbearer.client.credentials.client.id sasl.oauthbearer.client.credentials.client.secret
    sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms sasl.oauthbearer.jwks.endpoint.retry.backoff.ms
    sasl.oauthbearer.scope sasl.oauthbearer.scope.claim.name sasl.oauthbearer.token.endpoint.url ssl.allow.dn.changes
    ssl.protocol
""")

# Only Kafka has these: its threads, queues, timers and fetching followers, and other units of a setting.
OF_KAFKAS_INTERNALS = named("""
    add.partitions.to.txn.retry.backoff.max.ms add.partitions.to.txn.retry.backoff.ms controlled.shutdown.enable
    controller.quorum.append.linger.ms controller.quorum.auto.join.enable controller.quorum.election.backoff.max.ms
    controller.quorum.election.timeout.ms controller.quorum.fetch.max.bytes controller.quorum.fetch.snapshot.max.bytes
    controller.quorum.fetch.timeout.ms controller.quorum.request.timeout.ms controller.quorum.retry.backoff.ms
    controller.quota.window.num controller.quota.window.size.seconds controller.socket.timeout.ms
    delete.records.purgatory.purge.interval.requests early.start.listeners fetch.purgatory.purge.interval.requests
    group.consumer.assignment.interval.ms group.consumer.max.assignment.interval.ms
    group.consumer.min.assignment.interval.ms group.coordinator.append.linger.ms group.coordinator.background.threads
    group.coordinator.cached.buffer.max.bytes group.coordinator.threads group.share.assignment.interval.ms
    group.share.assignors group.share.max.assignment.interval.ms group.share.min.assignment.interval.ms
    initial.broker.registration.timeout.ms log.dir.failure.timeout.ms log.flush.offset.checkpoint.interval.ms
    log.flush.scheduler.interval.ms log.flush.start.offset.checkpoint.interval.ms log.retention.minutes
    log.roll.jitter.hours max.incremental.fetch.session.cache.slots max.request.partition.size.limit metadata.log.dir
    metadata.log.max.snapshot.interval.ms metadata.log.segment.bytes metadata.log.segment.ms
    metadata.max.idle.interval.ms metadata.max.retention.bytes metadata.max.retention.ms offsets.commit.timeout.ms
    offsets.load.buffer.size offsets.topic.compression.codec producer.purgatory.purge.interval.requests
    queued.max.request.bytes queued.max.requests quota.window.num quota.window.size.seconds remote.fetch.max.wait.ms
    remote.list.offsets.request.timeout.ms remote.log.index.file.cache.total.size.bytes
    remote.log.manager.copier.thread.pool.size remote.log.manager.copy.quota.window.num
    remote.log.manager.copy.quota.window.size.seconds remote.log.manager.expiration.thread.pool.size
    remote.log.manager.fetch.quota.window.num remote.log.manager.fetch.quota.window.size.seconds
    remote.log.manager.follower.thread.pool.size remote.log.manager.task.interval.ms remote.log.manager.thread.pool.size
    remote.log.reader.max.pending.tasks remote.log.reader.threads replica.fetch.backoff.ms replica.fetch.max.bytes
    replica.fetch.min.bytes replica.fetch.response.max.bytes replica.fetch.wait.max.ms
    replica.high.watermark.checkpoint.interval.ms replica.socket.timeout.ms replication.quota.window.num
    replication.quota.window.size.seconds request.timeout.ms share.fetch.purgatory.purge.interval.requests
    socket.connection.setup.timeout.max.ms socket.connection.setup.timeout.ms socket.listen.backlog.size
    transaction.abort.timed.out.transaction.cleanup.interval.ms transaction.partition.verification.enable
    transaction.remove.expired.transaction.cleanup.interval.ms transaction.state.log.load.buffer.size
""")

# Only Corelog has these.
CORELOGS_OWN = named("""
    advertised.host advertised.port allow.everyone.if.no.acl.found audit.file auto.balance.enable
    automation.paused.until.ms balance.backoff.ms balance.copies.max balance.copy.timeout.ms balance.dead.after.ms
    balance.dead.racks.enable balance.disk.high.percent balance.disk.low.percent balance.interval.ms
    balance.stable.after.ms broker.outlier.detection.enable broker.outlier.latency.min.ms cluster.id cluster.nodes
    cluster.secret cluster.secret.previous connection.hello.timeout.ms connection.keepalive.ms connection.memory.bytes
    connection.requests.max connection.stall.timeout.ms connection.subscriptions.max controlled.shutdown.timeout.ms
    controller.quorum.restart.timeout.ms cores data.dir disk.bytes.per.second disk.iops frame.metadata.max.bytes
    group.coordinator.groups.max group.coordinator.pending.offsets.max http.listen import.security io.engine
    journal.bypass.bytes journal.bytes journal.checkpoint.bytes journal.file.bytes journal.files journal.flush.ms
    journal.recovery.ms kafka.advertised.host kafka.advertised.port kafka.listen kafka.security.protocols
    kafka.shard.listeners kafka.shard.nodes.max kafka.validate.compressed.batches listen log.durability
    log.flush.interval.bytes log.scrub.interval.ms log.segment.delete.step.bytes memory.limit.bytes metrics.series.max
    native.advertised.listeners native.listeners partition.mailbox.commands partitions.max peer.advertised peer.listen
    peer.security.protocols remote.backup.topics remote.backup.users.enable remote.copy.max.lag.ms
    remote.log.delete.delay.ms remote.log.lease.takeover remote.log.memory.bytes remote.log.storage.options
    remote.log.storage.url sasl.jaas.file sasl.oauthbearer.allowed.urls security.protocols shard.io.memory.bytes
    shard.memory.bytes shard.mesh.messages shard.producers.max shard.read.ahead.max.bytes.per.second shard.ring.entries
    shard.spin.us shutdown.drain.ms ssl.key.location super.users topic.partitions.max transaction.coordinator.ids.max
    users.initial.file
""")

# One of the compared brokers was started with these, or derives them from what it was started with.
SET_AT_THE_START = named("""
    advertised.listeners broker.id controller.listener.names controller.quorum.voters group.initial.rebalance.delay.ms
    log.dir node.id offsets.topic.replication.factor process.roles transaction.state.log.min.isr
    transaction.state.log.replication.factor
""")

# Kafka can change these while it runs.
STATIC_HERE = named("""
    errors.deadletterqueue.auto.create.topics.enable errors.deadletterqueue.topic.name.prefix
    listener.security.protocol.map listeners log.cleaner.dedupe.buffer.size log.cleaner.io.buffer.load.factor
    log.cleaner.io.buffer.size log.cleaner.io.max.bytes.per.second producer.id.expiration.ms sasl.enabled.mechanisms
    ssl.cipher.suites ssl.client.auth ssl.enabled.protocols ssl.endpoint.identification.algorithm ssl.key.password
    ssl.keystore.certificate.chain ssl.keystore.key ssl.keystore.location ssl.keystore.password ssl.keystore.type
    ssl.truststore.certificates ssl.truststore.location ssl.truststore.password ssl.truststore.type
""")

# Corelog can change these while it runs.
DYNAMIC_HERE = named("""
    auto.leader.rebalance.enable leader.imbalance.check.interval.seconds
""")

# Lists in Kafka.
LISTS_AS_TEXT = named("""
    advertised.listeners controller.listener.names controller.quorum.bootstrap.servers controller.quorum.voters
    group.coordinator.rebalance.protocols listeners log.dir log.dirs match metrics sasl.oauthbearer.expected.audience
    ssl.cipher.suites ssl.enabled.protocols
""")

# Numbers of another type in Kafka.
OTHER_NUMBER_TYPE = named("""
    broker.heartbeat.interval.ms broker.session.timeout.ms connection.failed.authentication.delay.ms
    consumer.assignment.interval.ms consumer.heartbeat.interval.ms consumer.session.timeout.ms
    group.consumer.heartbeat.interval.ms group.consumer.max.heartbeat.interval.ms group.consumer.max.session.timeout.ms
    group.consumer.min.heartbeat.interval.ms group.consumer.min.session.timeout.ms group.consumer.session.timeout.ms
    group.initial.rebalance.delay.ms group.max.session.timeout.ms group.min.session.timeout.ms
    group.share.heartbeat.interval.ms group.share.max.heartbeat.interval.ms group.share.max.record.lock.duration.ms
    group.share.max.session.timeout.ms group.share.min.heartbeat.interval.ms group.share.min.record.lock.duration.ms
    group.share.min.session.timeout.ms group.share.record.lock.duration.ms group.share.session.timeout.ms interval.ms
    leader.imbalance.check.interval.seconds log.cleaner.io.max.bytes.per.second
    metadata.log.max.record.bytes.between.snapshots offsets.topic.replication.factor producer.id.expiration.ms
    share.assignment.interval.ms share.heartbeat.interval.ms share.record.lock.duration.ms share.session.timeout.ms
    transaction.max.timeout.ms transaction.state.log.replication.factor transactional.id.expiration.ms
""")

# A group's settings that only Kafka has.
OF_STREAMS_GROUPS = named("""
    streams.assignment.interval.ms streams.assignor.name streams.heartbeat.interval.ms
    streams.initial.rebalance.delay.ms streams.num.standby.replicas streams.rack.aware.assignment.tags
    streams.session.timeout.ms
""")

# A topic's settings for which Kafka lists no default among the synonyms.
WITHOUT_SYNONYMS = named("""
    errors.deadletterqueue.group.enable flush.ms follower.replication.throttled.replicas
    leader.replication.throttled.replicas remote.log.copy.disable remote.log.delete.on.disable remote.storage.enable
    retention.ms segment.jitter.ms segment.ms
""")

# Each broker's own loggers.
LOGGERS = named("""
    corelog_broker corelog_broker.broker corelog_broker.controller corelog_broker.group corelog_broker.listener
    corelog_broker.log corelog_broker.partition corelog_broker.runtime corelog_broker.shard corelog_broker::broker
    corelog_broker::controller corelog_broker::group corelog_broker::listener corelog_broker::log
    corelog_broker::partition corelog_broker::runtime corelog_broker::shard
    org.apache.kafka.server.logger.LoggingController
""")
