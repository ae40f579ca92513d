"""The scenarios with librdkafka, through confluent-kafka."""

from contextlib import nullcontext

from confluent_kafka import Consumer, Producer, TopicPartition, libversion
from confluent_kafka.admin import AdminClient, ConfigResource, NewPartitions, NewTopic
from scenarios import TIMEOUT_SECONDS, Scenarios, wait_for

LOGIN = {
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "SCRAM-SHA-256",
    "sasl.username": "alice",
    "sasl.password": "alice-secret",
}


class Librdkafka(Scenarios):
    def connection_settings(self, brokers, login):
        return {"bootstrap.servers": brokers} | (LOGIN if login else {})

    def producer(self, transactional=False):
        settings = {"transactional.id": self.name} if transactional else {"enable.idempotence": True}
        return nullcontext(Producer(self.connection | settings))

    def consumer(self):
        consumer = Consumer(self.connection | {"group.id": self.name, "auto.offset.reset": "earliest", "enable.auto.commit": False})
        consumer.subscribe([self.name])
        return consumer

    def write(self, producer, numbers):
        errors = []
        for number in numbers:
            producer.produce(self.name, str(number), on_delivery=lambda error, _: errors.append(error))
        producer.flush(TIMEOUT_SECONDS)
        assert errors == [None] * len(numbers), f"delivery reports: {errors}"

    def poll(self, consumer):
        for message in consumer.consume(100, 0.2):
            assert not message.error(), message.error()
            yield message.value()

    def commit(self, consumer):
        consumer.commit(asynchronous=False)

    def send_offset(self, producer, consumer, offset):
        producer.send_offsets_to_transaction([TopicPartition(self.name, 0, offset)], consumer.consumer_group_metadata())

    def topics(self):
        admin, name = AdminClient(self.connection), self.name

        def partition_count():
            topic = admin.list_topics(timeout=TIMEOUT_SECONDS).topics.get(name)
            return len(topic.partitions) if topic else 0

        admin.create_topics([NewTopic(name, 1, 3, config={"retention.ms": "3600000"})])[name].result()
        wait_for("the topic", partition_count)
        admin.create_partitions([NewPartitions(name, 2)])[name].result()
        wait_for("two partitions", lambda: partition_count() == 2)
        (described,) = admin.describe_configs([ConfigResource("topic", name)]).values()
        assert described.result()["retention.ms"].value == "3600000", described.result()
        admin.delete_topics([name])[name].result()
        wait_for("the deletion", lambda: partition_count() == 0)


if __name__ == "__main__":
    Librdkafka.main("librdkafka", libversion()[0])
