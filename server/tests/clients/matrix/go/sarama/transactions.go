package main

import (
	"errors"
	"fmt"
	"slices"

	"github.com/IBM/sarama"

	"ringlog.test/matrix/cell"
)

func transactional(id string) (sarama.SyncProducer, error) {
	c := config()
	c.Producer.Transaction.ID = id
	return sarama.NewSyncProducer(brokers, c)
}

func begin(writer sarama.SyncProducer, topic string, start int) error {
	var records []*sarama.ProducerMessage
	for i := start; i < start+10; i++ {
		records = append(records, number(topic, int32(i%2), i))
	}
	return errors.Join(writer.BeginTxn(), writer.SendMessages(records))
}

func visible(name, topic string, level sarama.IsolationLevel, wanted []int) error {
	c := config()
	c.Consumer.IsolationLevel = level
	var got []int
	for partition := range int32(2) {
		messages, err := readingWith(c, topic, partition, 0, len(wanted)/2)
		if err != nil {
			return err
		}
		got = append(got, numbers(messages)...)
	}
	slices.Sort(got)
	return cell.Same(name, got, wanted)
}

func transactions() error {
	topic, err := create("transactions", 2, nil)
	if err != nil {
		return err
	}
	first, err := transactional(topic)
	if err != nil {
		return err
	}
	defer first.Close()
	reach := func(offset int64) error {
		return first.AddOffsetsToTxn(map[string][]*sarama.PartitionOffsetMetadata{topic: {{Offset: offset}}}, topic)
	}
	if err := errors.Join(
		begin(first, topic, 0), reach(1), first.CommitTxn(),
		begin(first, topic, 10), reach(2), first.AbortTxn(),
		begin(first, topic, 20),
	); err != nil {
		return err
	}
	second, err := transactional(topic)
	if err != nil {
		return fmt.Errorf("the second producer: %w", err)
	}
	defer second.Close()
	if err := begin(second, topic, 30); err != nil {
		return err
	}
	if err := first.CommitTxn(); !errors.Is(err, sarama.ErrProducerFenced) {
		return fmt.Errorf("the fenced commit: %v", err)
	}
	if err := second.CommitTxn(); err != nil {
		return err
	}
	adm := admin()
	defer adm.Close()
	offsets, err := adm.ListConsumerGroupOffsets(topic, map[string][]int32{topic: {0}})
	if err != nil {
		return err
	}
	return errors.Join(
		cell.Same("the group's offset", offsets.GetBlock(topic, 0).Offset, int64(1)),
		visible("read_committed", topic, sarama.ReadCommitted, cell.Committed()),
		visible("read_uncommitted", topic, sarama.ReadUncommitted, cell.Numbers(40)),
	)
}
