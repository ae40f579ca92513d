package main

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"ringlog.test/matrix/cell"
)

func ten(topic string, start int) (records []*kgo.Record) {
	for i := start; i < start+10; i++ {
		records = append(records, number(topic, int32(i%2), i))
	}
	return records
}

// copied is one transaction of a session, which commits the offsets of what it has polled: here one record.
func copied(session *kgo.GroupTransactSession, records []*kgo.Record, end kgo.TransactionEndTry) error {
	if _, err := taken(session.Client(), 1, 30*time.Second); err != nil {
		return err
	}
	if err := errors.Join(session.Begin(), written(session.Client(), records...)); err != nil {
		return err
	}
	committed, err := session.End(ctx, end)
	return errors.Join(err, cell.Same("committed", committed, bool(end)))
}

func visible(name, topic string, level kgo.IsolationLevel, wanted []int) error {
	reader := client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(level))
	defer reader.Close()
	records, err := taken(reader, len(wanted), 30*time.Second)
	return errors.Join(err, cell.Same(name, slices.Sorted(slices.Values(numbers(records))), wanted))
}

func transactions() error {
	topic, err := create("transactions", 2, nil)
	if err != nil {
		return err
	}
	source, err := create("transactions-source", 1, nil)
	if err != nil {
		return err
	}
	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(cell.Address), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.TransactionalID(topic), kgo.ConsumerGroup(topic), kgo.ConsumeTopics(source),
	)
	if err != nil {
		return err
	}
	defer session.Close()
	plain, first, second := producer(), session.Client(), producer(kgo.TransactionalID(topic))
	defer plain.Close()
	defer second.Close()
	if err := errors.Join(
		written(plain, number(source, 0, 0), number(source, 0, 1)),
		copied(session, ten(topic, 0), kgo.TryCommit),
		copied(session, ten(topic, 10), kgo.TryAbort),
		first.BeginTransaction(), written(first, ten(topic, 20)...),
		second.BeginTransaction(), written(second, ten(topic, 30)...),
	); err != nil {
		return err
	}
	if err := first.EndTransaction(ctx, kgo.TryCommit); !errors.Is(err, kerr.ProducerFenced) {
		return fmt.Errorf("the fenced commit: %v", err)
	}
	if err := second.EndTransaction(ctx, kgo.TryCommit); err != nil {
		return err
	}
	adm := admin()
	defer adm.Close()
	offsets, err := adm.FetchOffsets(ctx, topic)
	return errors.Join(
		err,
		cell.Same("the group's offset", offsets[source][0].At, int64(1)),
		visible("read_committed", topic, kgo.ReadCommitted(), cell.Committed()),
		visible("read_uncommitted", topic, kgo.ReadUncommitted(), cell.Numbers(40)),
	)
}
