# Keyed records at a fixed rate, which two services read.
name: Keyed orders

topics: 1
partitionsPerTopic: 48
keyDistributor: RANDOM_NANO

messageSize: 600
useRandomizedPayloads: true
randomBytesRatio: 0.6
randomizedPayloadPoolSize: 10000

producersPerTopic: 4
producerRate: 40000
subscriptionsPerTopic: 2
consumerPerSubscription: 3

warmupDurationMinutes: 1
testDurationMinutes: 4
