// The scenarios of README.md with sarama. catalog.py builds this file in a copy of the matrix's module.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const timeout = 60 * time.Second

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func waitFor(what string, condition func() bool) {
	for start := time.Now(); !condition(); time.Sleep(50 * time.Millisecond) {
		if time.Since(start) > timeout {
			panic("timed out waiting for " + what)
		}
	}
}

// Sarama sends the SASL requests, but leaves the computation of SCRAM messages to the application.
type scramClient struct {
	session sasl.Session
	first   []byte
	done    bool
}

func (c *scramClient) Begin(user, password, _ string) (err error) {
	c.session, c.first, err = scram.Auth{User: user, Pass: password}.AsSha256Mechanism().Authenticate(context.Background(), "")
	return err
}

func (c *scramClient) Step(challenge string) (string, error) {
	if challenge == "" {
		return string(c.first), nil
	}
	done, response, err := c.session.Challenge([]byte(challenge))
	c.done = done
	return string(response), err
}

func (c *scramClient) Done() bool { return c.done }

// A group member that commits each record before it passes the value on.
type member struct {
	sarama.ConsumerGroup
	values chan string
}

func (member) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (member) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (m member) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		session.MarkMessage(message, "")
		session.Commit()
		m.values <- string(message.Value)
	}
	return nil
}

func (m member) expect(first, end int) {
	for number := first; number < end; number++ {
		select {
		case value := <-m.values:
			if value != strconv.Itoa(number) {
				panic(fmt.Sprintf("read %s instead of %d", value, number))
			}
		case <-time.After(timeout):
			panic(fmt.Sprintf("timed out waiting for record %d", number))
		}
	}
}

type scenario struct {
	brokers []string
	name    string // of the topic, the group and the transactional ID
	config  *sarama.Config
}

func newConfig() *sarama.Config {
	config := sarama.NewConfig()
	config.Version = sarama.MaxVersion
	config.Net.MaxOpenRequests = 1
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	// The default retries end before the dead leader is fenced.
	config.Producer.Retry.Max, config.Producer.Retry.Backoff = 100, 500*time.Millisecond
	config.Metadata.Retry.Max = 100
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	if version() == "1.40.1" {
		// Otherwise this release sends OffsetCommit version 1, which Kafka 4.0 removed.
		config.Consumer.Offsets.Retention = 7 * 24 * time.Hour
	}
	return config
}

func (s scenario) join(group string) member {
	m := member{must(sarama.NewConsumerGroup(s.brokers, group, s.config)), make(chan string, 100)}
	go func() {
		for {
			err := m.Consume(context.Background(), []string{s.name}, m)
			if err == sarama.ErrClosedConsumerGroup {
				return
			}
			log.Println("the group session ended:", err)
			time.Sleep(200 * time.Millisecond)
		}
	}()
	return m
}

func (s scenario) read(group string, first, end int) {
	consumer := s.join(group)
	defer consumer.Close()
	consumer.expect(first, end)
}

func (s scenario) write(producer sarama.SyncProducer, first, end int) {
	for number := first; number < end; number++ {
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: s.name, Value: sarama.StringEncoder(strconv.Itoa(number))})
		check(err)
	}
}

func (s scenario) roundTrip() {
	producer := must(sarama.NewSyncProducer(s.brokers, s.config))
	defer producer.Close()
	s.write(producer, 0, 20)
	s.read(s.name, 0, 20)
}

func (s scenario) group() {
	producer := must(sarama.NewSyncProducer(s.brokers, s.config))
	defer producer.Close()
	for _, first := range []int{0, 10} {
		s.write(producer, first, first+10)
		s.read(s.name, first, first+10)
	}
}

func (s scenario) transaction() {
	s.config.Producer.Transaction.ID = s.name
	producer := must(sarama.NewSyncProducer(s.brokers, s.config))
	defer producer.Close()
	check(producer.BeginTxn())
	s.write(producer, 100, 110)
	check(producer.AbortTxn())
	check(producer.BeginTxn())
	s.write(producer, 0, 10)
	check(producer.CommitTxn())
	check(producer.BeginTxn())
	s.write(producer, 10, 20)
	check(producer.AddOffsetsToTxn(map[string][]*sarama.PartitionOffsetMetadata{s.name: {{Partition: 0, Offset: 20}}}, s.name))
	check(producer.CommitTxn())
	// A member of the same group would overwrite the transaction's offset.
	s.read(s.name+"-reader", 0, 20)
}

func (s scenario) topics() {
	admin := must(sarama.NewClusterAdmin(s.brokers, s.config))
	defer admin.Close()
	retention := "3600000"
	detail := sarama.TopicDetail{NumPartitions: 1, ReplicationFactor: 3, ConfigEntries: map[string]*string{"retention.ms": &retention}}
	check(admin.CreateTopic(s.name, &detail, false))
	check(admin.CreatePartitions(s.name, 2, nil, false))
	partitionCount := func() int { return len(must(admin.DescribeTopics([]string{s.name}))[0].Partitions) }
	waitFor("two partitions", func() bool { return partitionCount() == 2 })
	resource := sarama.ConfigResource{Type: sarama.TopicResource, Name: s.name, ConfigNames: []string{"retention.ms"}}
	waitFor("retention.ms", func() bool { return must(admin.DescribeConfig(resource))[0].Value == retention })
	check(admin.DeleteTopic(s.name))
	waitFor("the deletion", func() bool { return partitionCount() == 0 })
}

func (s scenario) scram() {
	login := &s.config.Net.SASL
	login.Enable, login.Mechanism, login.User, login.Password = true, sarama.SASLTypeSCRAMSHA256, "alice", "alice-secret"
	login.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &scramClient{} }
	s.roundTrip()
}

func (s scenario) leaderChange() {
	producer := must(sarama.NewSyncProducer(s.brokers, s.config))
	defer producer.Close()
	consumer := s.join(s.name)
	defer consumer.Close()
	s.write(producer, 0, 10)
	consumer.expect(0, 10)
	fmt.Println("restart")
	must(bufio.NewReader(os.Stdin).ReadString('\n'))
	s.write(producer, 10, 20)
	consumer.expect(10, 20)
}

var scenarios = map[string]func(scenario){
	"idempotence":   scenario.roundTrip,
	"group":         scenario.group,
	"transaction":   scenario.transaction,
	"topics":        scenario.topics,
	"scram":         scenario.scram,
	"leader-change": scenario.leaderChange,
}

func run(name string) {
	defer func() {
		if failure := recover(); failure != nil {
			debug.PrintStack()
			fmt.Println("FAILED", name, failure)
		}
	}()
	brokers := os.Args[1]
	if name == "scram" {
		brokers = os.Args[2]
	}
	scenarios[name](scenario{strings.Split(brokers, ","), os.Args[3] + "-" + name, newConfig()})
	fmt.Println("ok", name)
}

func version() string {
	build, _ := debug.ReadBuildInfo()
	for _, module := range build.Deps {
		if module.Path == "github.com/IBM/sarama" {
			return strings.TrimPrefix(module.Version, "v")
		}
	}
	panic("the build information does not list sarama")
}

func main() {
	sarama.Logger = log.Default()
	fmt.Println("version sarama", version())
	for _, name := range os.Args[4:] {
		run(name)
	}
}
