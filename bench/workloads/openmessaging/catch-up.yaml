# Consumers pause until 10 GiB are unread, then catch up while the producers go on.
name: Catching up after an outage

topics: 1
partitionsPerTopic: 12
keyDistributor: NO_KEY

messageSize: 2000
useRandomizedPayloads: true
randomBytesRatio: 0.6
randomizedPayloadPoolSize: 10000

producersPerTopic: 2
producerRate: 30000
subscriptionsPerTopic: 1
consumerPerSubscription: 2
consumerBacklogSizeGB: 10

warmupDurationMinutes: 1
testDurationMinutes: 2
