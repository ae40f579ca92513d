//! Tests the string and item limits, which apply only to client requests.

use wire::codec::Shape;
use wire::{DecodeError, List, Message, Reader, Writer, describe_configs, describe_producers, fetch};

const FLEXIBLE: Shape = Shape { version: 0, flexible: true };

#[test]
fn only_request_strings_are_limited() {
    for length in [32_767, 32_768] {
        let mut w = Writer::new();
        w.string(Some(&"x".repeat(length)), FLEXIBLE);

        let expected = (length > 32_767).then_some(DecodeError::StringTooLong { at: 3, length });
        assert_eq!(Reader::for_request(w.head()).string(FLEXIBLE).err(), expected);
        assert_eq!(Reader::for_request(w.head()).text(FLEXIBLE).err(), expected);
        assert!(Reader::for_request(w.head()).bytes(FLEXIBLE).is_ok());
        assert!(Reader::new(w.head()).string(FLEXIBLE).is_ok());
    }
}

#[test]
fn each_partition_or_empty_topic_of_a_request_is_one_item() {
    let decode = |topics: usize, partitions: usize| {
        let topic = describe_producers::Topic { name: "t", partition_indexes: vec![0; partitions] };
        let mut w = Writer::new();
        describe_producers::Request { topics: vec![topic; topics] }.encode(0, &mut w);
        assert!(describe_producers::Request::decode(0, &mut Reader::new(w.head())).is_ok());
        describe_producers::Request::decode(0, &mut Reader::for_request(w.head())).err()
    };

    for (topics, partitions) in [(1, 200_000), (200_000, 1), (200_000, 0), (400, 500)] {
        assert_eq!(decode(topics, partitions), None);
    }
    for (topics, partitions) in [(1, 200_001), (200_001, 0), (3, 66_667)] {
        assert!(matches!(decode(topics, partitions), Some(DecodeError::TooManyItems { .. })));
    }
}

#[test]
fn twenty_requested_keys_are_one_item() {
    let items = |resources: usize, keys: usize| {
        let resource =
            describe_configs::Resource { configuration_keys: Some(vec![""; keys]), ..Default::default() };
        let mut w = Writer::new();
        describe_configs::Request { resources: vec![resource; resources], ..Default::default() }
            .encode(4, &mut w);

        let mut r = Reader::for_request(w.head());
        describe_configs::Request::decode(4, &mut r).ok().map(|_| r.request_items())
    };

    assert_eq!(items(10_000, 30), Some(20_000));
    assert_eq!(items(200_000, 3), Some(200_000));
    assert_eq!(items(100_001, 21), None);
    assert_eq!(items(1, 200_001), None);
}

#[test]
fn lazy_lists_are_limited_and_can_be_iterated_at_the_limit() {
    for (per_topic, expected) in [(100_000, Some(200_000)), (100_001, None)] {
        let partitions = vec![fetch::Partition::default(); per_topic];
        let topic = fetch::Topic { partitions: List::of(&partitions), ..Default::default() };
        let topics = [topic.clone(), topic];
        let mut w = Writer::new();
        fetch::Request { topics: List::of(&topics), ..Default::default() }.encode(12, &mut w);

        let decoded = fetch::Request::decode(12, &mut Reader::for_request(w.head())).ok();
        let count = decoded.map(|request| request.topics.iter().flat_map(|topic| topic.partitions).count());
        assert_eq!(count, expected);
    }
}
