apiVersion: v2
name: ringlog
description: A cluster of Ringlog, the Kafka-compatible broker
version: 0.4.0
appVersion: "0.4.0"
# Node IDs come from the pod-index label.
kubeVersion: ">=1.28.0-0"
