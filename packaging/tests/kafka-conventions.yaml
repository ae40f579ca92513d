# One cluster whose nodes follow the conventions of different Kafka images. It lacks the inter-broker secret on purpose.
services:
  controller:
    image: ringlog
    environment:
      CLUSTER_ID: cmluZ2xvZy1jb21wb3NlIQ
      KAFKA_NODE_ID: 100
      KAFKA_PROCESS_ROLES: controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 100@controller:7000
      KAFKA_CONTROLLER_LISTENER_NAMES: QUORUM
      KAFKA_LISTENERS: QUORUM://controller:7000
      KAFKA_LOG_DIRS: /tmp/metadata

  confluent:
    image: ringlog
    ports: ["7102:7102"]
    volumes: ["confluent:/var/lib/kafka/data"]
    environment:
      CLUSTER_ID: cmluZ2xvZy1jb21wb3NlIQ
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker
      KAFKA_CONTROLLER_QUORUM_VOTERS: 100@controller:7000
      KAFKA_CONTROLLER_LISTENER_NAMES: QUORUM
      KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
      KAFKA_ADVERTISED_LISTENERS: OUTSIDE://localhost:7102,INSIDE://confluent:7101
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: QUORUM:PLAINTEXT,INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT
      KAFKA_HEAP_OPTS: -Xmx1g

  bitnami:
    image: ringlog
    ports: ["7202:7202"]
    volumes: ["bitnami:/bitnami"]
    environment:
      KAFKA_KRAFT_CLUSTER_ID: cmluZ2xvZy1jb21wb3NlIQ
      KAFKA_CFG_NODE_ID: 2
      KAFKA_CFG_PROCESS_ROLES: broker
      KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 100@controller:7000
      KAFKA_CFG_CONTROLLER_LISTENER_NAMES: QUORUM
      KAFKA_CFG_INTER_BROKER_LISTENER_NAME: INSIDE
      KAFKA_CFG_LISTENERS: INSIDE://:7201,OUTSIDE://:7202
      KAFKA_CFG_ADVERTISED_LISTENERS: INSIDE://:7201,OUTSIDE://localhost:7202
      KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: QUORUM:PLAINTEXT,INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT

volumes:
  confluent:
  bitnami:
