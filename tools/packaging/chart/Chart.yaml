apiVersion: v2
name: corelog
description: A log broker that speaks Kafka's protocol
version: 0.1.6
appVersion: 0.1.6
kubeVersion: ">=1.28.0-0"
