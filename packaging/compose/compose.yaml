# Three brokers with Prometheus and Grafana, for one machine; see docs/containers.md.
# Clients are not authenticated, so all ports are published on loopback only.
name: ringlog

x-broker: &broker
  image: ${RINGLOG_IMAGE:-ringlog}
  # Without a CPU limit, all brokers would pin their threads to the same CPUs.
  cpus: ${BROKER_CPUS:-2}
  security_opt:
    - seccomp=../seccomp.json
    - no-new-privileges:true
  # io_uring counts its rings and registered buffers as locked memory.
  ulimits:
    memlock: -1
  cap_drop: [ALL]
  stop_grace_period: 2m
  restart: unless-stopped

x-settings: &settings
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@broker1:9192,2@broker2:9192,3@broker3:9192
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENERS: INTERNAL://:9092,HOST://:9094,CONTROLLER://:9192
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  # For Prometheus and the published admin ports.
  RINGLOG_ADMIN_LISTEN: 0.0.0.0:9644
  RINGLOG_INTERBROKER_SECRET: ${INTERBROKER_SECRET:-for-local-development-only}

services:
  broker1:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://broker1:9092,HOST://127.0.0.1:9092
    ports: ["127.0.0.1:9092:9094", "127.0.0.1:9644:9644"]
    volumes: ["broker1:/var/lib/ringlog"]

  broker2:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://broker2:9092,HOST://127.0.0.1:9093
    ports: ["127.0.0.1:9093:9094", "127.0.0.1:9645:9644"]
    volumes: ["broker2:/var/lib/ringlog"]

  broker3:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://broker3:9092,HOST://127.0.0.1:9094
    ports: ["127.0.0.1:9094:9094", "127.0.0.1:9646:9644"]
    volumes: ["broker3:/var/lib/ringlog"]

  prometheus:
    image: docker.io/prom/prometheus:v3.5.0
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus]
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../monitoring/alerts.yml:/etc/prometheus/alerts.yml:ro
      - prometheus:/prometheus
    restart: unless-stopped

  grafana:
    image: docker.io/grafana/grafana:12.1.0
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/ringlog.json
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./grafana-datasource.yml:/etc/grafana/provisioning/datasources/ringlog.yml:ro
      - ./grafana-dashboards.yml:/etc/grafana/provisioning/dashboards/ringlog.yml:ro
      - ../monitoring/grafana.json:/etc/grafana/dashboards/ringlog.json:ro
    restart: unless-stopped

volumes:
  broker1:
  broker2:
  broker3:
  prometheus:
