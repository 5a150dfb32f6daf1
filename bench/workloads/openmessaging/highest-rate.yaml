# A producerRate of 0 searches for the highest rate that producers and consumers hold.
name: Highest rate of small events

topics: 1
partitionsPerTopic: 24
keyDistributor: NO_KEY

messageSize: 250
useRandomizedPayloads: true
randomBytesRatio: 0.6
randomizedPayloadPoolSize: 10000

producersPerTopic: 4
producerRate: 0
subscriptionsPerTopic: 1
consumerPerSubscription: 4

warmupDurationMinutes: 1
testDurationMinutes: 3
