import static org.apache.kafka.clients.admin.AlterConfigOp.OpType.APPEND;
import static org.apache.kafka.clients.admin.AlterConfigOp.OpType.DELETE;
import static org.apache.kafka.clients.admin.AlterConfigOp.OpType.SET;
import static org.apache.kafka.clients.admin.AlterConfigOp.OpType.SUBTRACT;

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Callable;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ConfigEntry.ConfigSource;
import org.apache.kafka.clients.admin.CreateTopicsOptions;
import org.apache.kafka.clients.admin.DescribeConfigsOptions;
import org.apache.kafka.clients.admin.FeatureUpdate;
import org.apache.kafka.clients.admin.ListGroupsOptions;
import org.apache.kafka.clients.admin.ListTopicsOptions;
import org.apache.kafka.clients.admin.MemberToRemove;
import org.apache.kafka.clients.admin.NewPartitionReassignment;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.RemoveMembersFromConsumerGroupOptions;
import org.apache.kafka.clients.admin.ScramCredentialInfo;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.clients.admin.UpdateFeaturesOptions;
import org.apache.kafka.clients.admin.UserScramCredentialUpsertion;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.ElectionType;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.TopicCollection;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.TopicPartitionReplica;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.quota.ClientQuotaAlteration;
import org.apache.kafka.common.quota.ClientQuotaEntity;
import org.apache.kafka.common.quota.ClientQuotaFilter;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;

/** Every method of Java's Admin that brokers without accounts can answer, also where the answer is a refusal. */
final class Administration {
    private final Client4 client;
    private final Admin admin;

    Administration(Client4 client) {
        this.client = client;
        this.admin = client.admin;
    }

    void run() throws Exception {
        Checks.check("admin-topics-by-id", this::topicsById);
        Checks.check("admin-configs-by-step", this::configsByStep);
        Checks.check("admin-configs-of-a-broker", this::brokerConfigs);
        Checks.check("admin-configs-of-loggers", this::loggerConfigs);
        Checks.check("admin-configs-of-a-group", this::groupConfigs);
        Checks.check("admin-configs-of-client-metrics", this::clientMetrics);
        Checks.check("admin-groups-of-both-protocols", this::groups);
        Checks.check("admin-group-offsets", this::groupOffsets);
        Checks.check("admin-group-members-removed", this::removedMembers);
        Checks.check("admin-offsets", this::offsets);
        Checks.check("admin-replicas-on-disk", this::replicaLogDirs);
        Checks.check("admin-features", this::features);
        Checks.check("admin-quorum", this::quorum);
        Checks.check("admin-elections", this::elections);
        Checks.check("admin-reassignments", this::reassignments);
        Checks.check("admin-producers", this::producers);
        Checks.check("admin-acls", this::acls);
        Checks.check("admin-quotas", this::quotas);
        Checks.check("admin-users", this::users);
        Checks.check("admin-tokens", Checks.unlessUnsupported(this::tokens));
        Checks.check("admin-unregister-a-broker", this::unregister);
    }

    private void topicsById() throws Exception {
        var name = Checks.unique("ids");
        var asked = List.of(new NewTopic(name, 3, (short) 1).configs(Map.of("cleanup.policy", "compact")));
        admin.createTopics(asked, new CreateTopicsOptions().validateOnly(true)).all().get();
        Checks.isTrue(!admin.listTopics().names().get().contains(name), "made though only validated");
        var created = admin.createTopics(asked);
        Checks.equal(created.numPartitions(name).get(), 3);
        Checks.equal(created.replicationFactor(name).get(), 1);
        Checks.equal(created.config(name).get().get("cleanup.policy").value(), "compact");
        var id = created.topicId(name).get();
        var byId = TopicCollection.ofTopicIds(List.of(id));
        Checks.equal(admin.describeTopics(byId).allTopicIds().get().get(id).name(), name);
        var listed = admin.listTopics(new ListTopicsOptions().listInternal(true)).namesToListings().get();
        Checks.equal(listed.get(name).topicId(), id);
        admin.deleteTopics(byId).all().get();
        Checks.equal(Checks.refusal(() -> admin.describeTopics(byId).allTopicIds().get()), "UnknownTopicIdException");
    }

    private ConfigEntry entry(ConfigResource resource, String name) throws Exception {
        var options = new DescribeConfigsOptions().includeSynonyms(true).includeDocumentation(true);
        return admin.describeConfigs(List.of(resource), options).all().get().get(resource).get(name);
    }

    private void configsByStep() throws Exception {
        var topic = new ConfigResource(ConfigResource.Type.TOPIC, client.newTopic("steps", 1));
        client.alterConfig(topic, APPEND, "cleanup.policy", "compact");
        Checks.equal(client.config(topic, "cleanup.policy"), "delete,compact");
        client.alterConfig(topic, SUBTRACT, "cleanup.policy", "delete");
        Checks.equal(client.config(topic, "cleanup.policy"), "compact");
        client.alterConfig(topic, SET, "retention.ms", "7200000");
        var entry = entry(topic, "retention.ms");
        Checks.equal(entry.source(), ConfigSource.DYNAMIC_TOPIC_CONFIG);
        Checks.equal(entry.type(), ConfigEntry.ConfigType.LONG);
        Checks.equal(entry.synonyms().get(0).value(), "7200000");
        Checks.isTrue(!entry.documentation().isEmpty(), "no documentation");
        client.alterConfig(topic, DELETE, "retention.ms", null);
        Checks.isTrue(entry(topic, "retention.ms").isDefault(), "no default after its deletion");
        Checks.equal(Checks.refusal(() -> client.config(new ConfigResource(ConfigResource.Type.TOPIC, "none"), "x")),
                "UnknownTopicOrPartitionException");
    }

    private ConfigResource broker() throws Exception {
        var node = admin.describeCluster().nodes().get().iterator().next();
        return new ConfigResource(ConfigResource.Type.BROKER, node.idString());
    }

    private void brokerConfigs() throws Exception {
        var broker = broker();
        var all = new ConfigResource(ConfigResource.Type.BROKER, "");
        Checks.isTrue(client.config(broker, "log.retention.ms") != null || entry(broker, "log.retention.ms") != null,
                "the broker has no log.retention.ms");
        client.alterConfig(all, SET, "log.retention.ms", "604800001");
        Checks.eventually("the default of all brokers holds",
                () -> entry(broker, "log.retention.ms").source() == ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG);
        client.alterConfig(broker, SET, "log.retention.ms", "604800002");
        Checks.eventually("the broker's own holds", () -> "604800002".equals(client.config(broker, "log.retention.ms")));
        client.alterConfig(broker, DELETE, "log.retention.ms", null);
        client.alterConfig(all, DELETE, "log.retention.ms", null);
        Checks.eventually("both are gone", () -> entry(broker, "log.retention.ms").synonyms().stream()
                .noneMatch(it -> List.of("604800001", "604800002").contains(String.valueOf(it.value()))));
        Checks.equal(client.refusedConfig(broker, "log.dirs", "/elsewhere"), "InvalidRequestException");
        Checks.equal(client.refusedConfig(broker, "log.retention.ms", "long"), "InvalidRequestException");
    }

    private void loggerConfigs() throws Exception {
        var loggers = new ConfigResource(ConfigResource.Type.BROKER_LOGGER, broker().name());
        var levels = admin.describeConfigs(List.of(loggers)).all().get().get(loggers).entries();
        Checks.isTrue(!levels.isEmpty(), "no loggers");
        var one = levels.iterator().next();
        client.alterConfig(loggers, SET, one.name(), "WARN");
        Checks.equal(client.config(loggers, one.name()), "WARN");
        client.alterConfig(loggers, SET, one.name(), one.value());
        Checks.equal(client.refusedConfig(loggers, one.name(), "LOUD"), "InvalidConfigurationException");
    }

    private void groupConfigs() throws Exception {
        var group = new ConfigResource(ConfigResource.Type.GROUP, Checks.unique("configs"));
        client.alterConfig(group, SET, "consumer.session.timeout.ms", "50000");
        Checks.equal(client.config(group, "consumer.session.timeout.ms"), "50000");
        Checks.equal(entry(group, "consumer.session.timeout.ms").source(), ConfigSource.DYNAMIC_GROUP_CONFIG);
        Checks.isTrue(admin.listConfigResources(Set.of(ConfigResource.Type.GROUP), new org.apache.kafka.clients.admin
                .ListConfigResourcesOptions()).all().get().contains(group), "the group is not listed");
        client.alterConfig(group, DELETE, "consumer.session.timeout.ms", null);
        Checks.equal(client.config(group, "consumer.session.timeout.ms"), "45000");
        Checks.equal(client.refusedConfig(group, "consumer.session.timeout.ms", "1"), "InvalidConfigurationException");
    }

    private void clientMetrics() throws Exception {
        var metrics = new ConfigResource(ConfigResource.Type.CLIENT_METRICS, Checks.unique("metrics"));
        client.alterConfig(metrics, SET, "interval.ms", "60000");
        client.alterConfig(metrics, SET, "metrics", "org.apache.kafka.producer.");
        Checks.equal(client.config(metrics, "interval.ms"), "60000");
        Checks.equal(entry(metrics, "interval.ms").source(), ConfigSource.DYNAMIC_CLIENT_METRICS_CONFIG);
        Checks.isTrue(admin.listConfigResources().all().get().contains(metrics), "the metrics are not listed");
        client.alterConfig(metrics, DELETE, "interval.ms", null);
        client.alterConfig(metrics, DELETE, "metrics", null);
        Checks.isTrue(!admin.listConfigResources().all().get().contains(metrics), "listed though nothing is set");
        Checks.equal(client.refusedConfig(metrics, "interval.ms", "1"), "InvalidRequestException");
    }

    private void groups() throws Exception {
        var topic = client.newTopic("both", 2);
        for (var type : List.of(GroupType.CLASSIC, GroupType.CONSUMER)) {
            var group = Checks.unique("both");
            try (var consumer = Records.consumer("group.id", group, "group.protocol", type.toString().toLowerCase())) {
                consumer.subscribe(List.of(topic));
                Checks.eventually("the member has partitions", () -> {
                    consumer.poll(Duration.ofMillis(100));
                    return consumer.assignment().size() == 2;
                });
                Checks.eventually("the group is stable", () -> {
                    consumer.poll(Duration.ofMillis(100));
                    return client.groupState(group).equals("Stable");
                });
                var listed = admin.listGroups().all().get().stream()
                        .filter(it -> it.groupId().equals(group)).findFirst().orElseThrow();
                Checks.equal(listed.type(), Optional.of(type));
                Checks.equal(listed.protocol(), "consumer");
                Checks.isTrue(isListed(group, new ListGroupsOptions().withTypes(Set.of(type))), "not with its type");
                Checks.isTrue(isListed(group, new ListGroupsOptions().inGroupStates(Set.of(GroupState.STABLE))),
                        "not with its state");
                Checks.isTrue(!isListed(group, new ListGroupsOptions().inGroupStates(Set.of(GroupState.EMPTY))),
                        "with another state");
                var described = admin.describeConsumerGroups(List.of(group)).all().get().get(group);
                Checks.equal(described.type(), type);
                Checks.equal(described.members().iterator().next().assignment().topicPartitions().size(), 2);
                if (type == GroupType.CLASSIC) {
                    var classic = admin.describeClassicGroups(List.of(group)).all().get().get(group);
                    Checks.equal(classic.protocolData(), "range");
                }
            }
        }
        var none = Checks.unique("none");
        Checks.equal(Checks.refusal(() -> admin.describeConsumerGroups(List.of(none)).all().get()),
                "GroupIdNotFoundException");
    }

    private boolean isListed(String group, ListGroupsOptions options) throws Exception {
        return admin.listGroups(options).all().get().stream().anyMatch(it -> it.groupId().equals(group));
    }

    private void groupOffsets() throws Exception {
        var topic = client.newTopic("moved", 2);
        var group = Checks.unique("moved");
        var first = new TopicPartition(topic, 0);
        var second = new TopicPartition(topic, 1);
        // There is no such group: it is made, with offsets and without members.
        admin.alterConsumerGroupOffsets(group,
                Map.of(first, new OffsetAndMetadata(7, Optional.of(0), "note"), second, new OffsetAndMetadata(8)))
                .all().get();
        var found = admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get();
        Checks.equal(found.get(first), new OffsetAndMetadata(7, Optional.of(0), "note"));
        Checks.equal(found.get(second).offset(), 8L);
        admin.deleteConsumerGroupOffsets(group, Set.of(first)).all().get();
        Checks.equal(admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get().keySet(), Set.of(second));
        Checks.equal(client.groupState(group), "Empty");
        admin.deleteConsumerGroups(List.of(group)).all().get();
        Checks.equal(Checks.refusal(() -> admin.deleteConsumerGroups(List.of(group)).all().get()),
                "GroupIdNotFoundException");
    }

    private void removedMembers() throws Exception {
        var topic = client.newTopic("removed", 1);
        var group = Checks.unique("removed");
        var consumer = Records.consumer("group.id", group, "group.instance.id", "one");
        consumer.subscribe(List.of(topic));
        Checks.eventually("the member has partitions", () -> {
            consumer.poll(Duration.ofMillis(100));
            return !consumer.assignment().isEmpty();
        });
        // A static member stays in its group when it closes.
        consumer.close();
        Checks.equal(admin.describeConsumerGroups(List.of(group)).all().get().get(group).members().size(), 1);
        var one = new RemoveMembersFromConsumerGroupOptions(List.of(new MemberToRemove("one")));
        admin.removeMembersFromConsumerGroup(group, one).all().get();
        Checks.equal(admin.describeConsumerGroups(List.of(group)).all().get().get(group).members().size(), 0);
    }

    private void offsets() throws Exception {
        var topic = client.newTopic("offsets", 1);
        var sent = Records.samples(topic, 0, 100);
        Records.send(sent);
        var here = new TopicPartition(topic, 0);
        var expected = new HashMap<>(Map.of(OffsetSpec.earliest(), 0L, OffsetSpec.latest(), 100L,
                OffsetSpec.maxTimestamp(), 99L, OffsetSpec.earliestLocal(), 0L, OffsetSpec.latestTiered(), -1L,
                OffsetSpec.forTimestamp(sent.get(50).timestamp()), 50L));
        for (var one : expected.entrySet()) {
            Checks.equal(admin.listOffsets(Map.of(here, one.getKey())).all().get().get(here).offset(), one.getValue());
        }
    }

    private void replicaLogDirs() throws Exception {
        var topic = client.newTopic("replica", 1);
        var leader = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions().get(0).leader();
        var replica = new TopicPartitionReplica(topic, 0, leader.id());
        var found = admin.describeReplicaLogDirs(List.of(replica)).all().get().get(replica);
        Checks.equal(found.getCurrentReplicaOffsetLag(), 0L);
        var folders = admin.describeLogDirs(List.of(leader.id())).allDescriptions().get().get(leader.id());
        var folder = folders.get(found.getCurrentReplicaLogDir());
        Checks.isTrue(folder.totalBytes().orElse(0) > folder.usableBytes().orElse(0), "no size of the disk: " + folder);
        // It is there already, which is well; another folder is none of the broker's.
        admin.alterReplicaLogDirs(Map.of(replica, found.getCurrentReplicaLogDir())).all().get();
        Checks.equal(Checks.refusal(() -> admin.alterReplicaLogDirs(Map.of(replica, "/elsewhere")).all().get()),
                "LogDirNotFoundException");
    }

    private void features() throws Exception {
        var features = admin.describeFeatures().featureMetadata().get();
        for (var name : List.of("metadata.version", "group.version")) {
            var supported = features.supportedFeatures().get(name);
            var finalized = features.finalizedFeatures().get(name);
            Checks.isTrue(supported != null && finalized != null, "no " + name + " in " + features);
            Checks.isTrue(finalized.maxVersionLevel() <= supported.maxVersion(), "more than there is: " + features);
            var same = new FeatureUpdate(finalized.maxVersionLevel(), FeatureUpdate.UpgradeType.UPGRADE);
            admin.updateFeatures(Map.of(name, same), new UpdateFeaturesOptions().validateOnly(true)).all().get();
        }
        var unknown = new FeatureUpdate((short) 1, FeatureUpdate.UpgradeType.UPGRADE);
        Checks.equal(Checks.refusal(() -> admin.updateFeatures(Map.of("no.such", unknown), new UpdateFeaturesOptions())
                .all().get()), "InvalidUpdateVersionException");
    }

    private void quorum() throws Exception {
        var quorum = admin.describeMetadataQuorum().quorumInfo().get();
        // A new cluster has three voters if it has as many brokers, and else one.
        Checks.equal(quorum.voters().size(), Checks.BROKERS < 3 ? 1 : 3);
        Checks.equal(quorum.voters().size() + quorum.observers().size(), Checks.BROKERS);
        Checks.equal(quorum.voters().stream().filter(it -> it.replicaId() == quorum.leaderId()).count(), 1L);
        Checks.isTrue(quorum.highWatermark() > 0, quorum);
    }

    private void elections() throws Exception {
        var partition = new TopicPartition(client.newTopic("elections", 1), 0);
        var none = new TopicPartition("none", 0);
        for (var type : ElectionType.values()) {
            var told = admin.electLeaders(type, Set.of(partition, none)).partitions().get();
            Checks.equal(told.get(partition).orElseThrow().getClass().getSimpleName(), "ElectionNotNeededException");
            Checks.equal(told.get(none).orElseThrow().getClass().getSimpleName(), "UnknownTopicOrPartitionException");
            // Of all partitions: those that need none are left out.
            Checks.equal(admin.electLeaders(type, null).partitions().get(), Map.of());
        }
    }

    private void reassignments() throws Exception {
        var topic = client.newTopic("reassigned", 1);
        var partition = new TopicPartition(topic, 0);
        Checks.equal(admin.listPartitionReassignments().reassignments().get(), Map.of());
        var nodes = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions().get(0).replicas();
        var same = Optional.of(new NewPartitionReassignment(nodes.stream().map(node -> node.id()).toList()));
        admin.alterPartitionReassignments(Map.of(partition, same)).all().get();
        Checks.equal(admin.listPartitionReassignments(Set.of(partition)).reassignments().get(), Map.of());
        Checks.equal(Checks.refusal(() -> admin.alterPartitionReassignments(Map.of(partition, Optional.empty()))
                .all().get()), "NoReassignmentInProgressException");
        var elsewhere = Optional.of(new NewPartitionReassignment(List.of(1234)));
        Checks.equal(Checks.refusal(() -> admin.alterPartitionReassignments(Map.of(partition, elsewhere)).all().get()),
                "InvalidReplicaAssignmentException");
    }

    private void producers() throws Exception {
        var topic = client.newTopic("producers", 1);
        Records.send(Records.samples(topic, 0, 10), "enable.idempotence", "true");
        var here = new TopicPartition(topic, 0);
        var producers = admin.describeProducers(List.of(here)).all().get().get(here).activeProducers();
        Checks.equal(producers.size(), 1);
        Checks.equal(producers.get(0).lastSequence(), 9);
    }

    /** What a broker without an authorizer says of access. */
    private void acls() throws Exception {
        var binding = new AclBinding(new ResourcePattern(ResourceType.TOPIC, "t", PatternType.LITERAL),
                new AccessControlEntry("User:somebody", "*", AclOperation.READ, AclPermissionType.ALLOW));
        disabled("SecurityDisabledException", () -> admin.describeAcls(AclBindingFilter.ANY).values().get());
        disabled("SecurityDisabledException", () -> admin.createAcls(List.of(binding)).all().get());
        disabled("SecurityDisabledException", () -> admin.deleteAcls(List.of(binding.toFilter())).all().get());
    }

    private static void disabled(String error, Callable<?> call) {
        Checks.equal(Checks.refusal(call), error);
    }

    private void quotas() throws Exception {
        var entity = new ClientQuotaEntity(Map.of(ClientQuotaEntity.CLIENT_ID, Checks.unique("quota")));
        var set = new ClientQuotaAlteration.Op("producer_byte_rate", 1_000_000_000.0);
        admin.alterClientQuotas(List.of(new ClientQuotaAlteration(entity, List.of(set)))).all().get();
        Checks.eventually("the quota is there", () -> admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get()
                .getOrDefault(entity, Map.of()).equals(Map.of("producer_byte_rate", 1_000_000_000.0)));
        var unset = new ClientQuotaAlteration.Op("producer_byte_rate", null);
        admin.alterClientQuotas(List.of(new ClientQuotaAlteration(entity, List.of(unset)))).all().get();
        Checks.eventually("the quota is gone",
                () -> !admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get().containsKey(entity));
    }

    private void users() throws Exception {
        var user = Checks.unique("user");
        var password = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096);
        admin.alterUserScramCredentials(List.of(new UserScramCredentialUpsertion(user, password, "secret"))).all().get();
        Checks.eventually("the user is there",
                () -> admin.describeUserScramCredentials().users().get().contains(user));
    }

    private void tokens() throws Exception {
        disabled("UnsupportedByAuthenticationException", () -> admin.createDelegationToken().delegationToken().get());
        disabled("UnsupportedByAuthenticationException", () -> admin.describeDelegationToken().delegationTokens().get());
    }

    private void unregister() throws Exception {
        Checks.equal(Checks.refusal(() -> admin.unregisterBroker(1234).all().get()), "BrokerIdNotRegisteredException");
    }
}
