"""The scenarios with kafka-python."""

import logging
from contextlib import closing

import kafka
from kafka.admin import ConfigResource, NewPartitions, NewTopic
from scenarios import TIMEOUT_SECONDS, Scenarios, wait_for

LOGIN = {
    "security_protocol": "SASL_PLAINTEXT",
    "sasl_mechanism": "SCRAM-SHA-256",
    "sasl_plain_username": "alice",
    "sasl_plain_password": "alice-secret",
}
HAS_TRANSACTIONS = "transactional_id" in kafka.KafkaProducer.DEFAULT_CONFIG


class KafkaPython(Scenarios):
    def connection_settings(self, brokers, login):
        # The default of two seconds is too short on a busy host.
        settings = {"bootstrap_servers": brokers, "api_version_auto_timeout_ms": TIMEOUT_SECONDS * 1000}
        return settings | (LOGIN if login else {})

    def producer(self, transactional=False):
        settings = {"acks": "all", "retries": 1000, "max_in_flight_requests_per_connection": 1}
        if HAS_TRANSACTIONS:
            settings |= {"enable_idempotence": True, "transactional_id": self.name if transactional else None}
        return closing(kafka.KafkaProducer(**self.connection, **settings))

    def consumer(self):
        settings = {"group_id": self.name, "auto_offset_reset": "earliest", "enable_auto_commit": False}
        if HAS_TRANSACTIONS:
            settings["isolation_level"] = "read_committed"
        return kafka.KafkaConsumer(self.name, **self.connection, **settings)

    def write(self, producer, numbers):
        for sent in [producer.send(self.name, str(number).encode()) for number in numbers]:
            sent.get(TIMEOUT_SECONDS)

    def poll(self, consumer):
        return [record.value for records in consumer.poll(5000).values() for record in records]

    def commit(self, consumer):
        consumer.commit()

    def send_offset(self, producer, _consumer, offset):
        producer.send_offsets_to_transaction({kafka.TopicPartition(self.name, 0): kafka.OffsetAndMetadata(offset, "", -1)}, self.name)

    def topics(self):
        with closing(kafka.KafkaAdminClient(**self.connection)) as admin:
            admin.create_topics([NewTopic(self.name, 1, 3, topic_configs={"retention.ms": "3600000"})])
            admin.create_partitions({self.name: NewPartitions(2)})
            wait_for("two partitions", lambda: len(admin.describe_topics([self.name])[0]["partitions"]) == 2)
            (response,) = admin.describe_configs([ConfigResource("topic", self.name)])
            *_, entries = response.resources[0]
            assert ("retention.ms", "3600000") in [entry[:2] for entry in entries], response
            admin.delete_topics([self.name])
            wait_for("the deletion", lambda: self.name not in admin.list_topics())


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    KafkaPython.main("kafka-python", kafka.__version__)
