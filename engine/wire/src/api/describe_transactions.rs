//! DescribeTransactions (65): returns the details of transactions (KIP-664).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The transactional ids.
        0.. => transactional_ids: Vec<&'a str>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::DescribeTransactions;
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The state of each transactional ID, in request order.
        0.. => transaction_states: Vec<TransactionState<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::DescribeTransactions;
}

message! {
    /// A transaction.
    pub struct TransactionState<'a> {
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The transactional ID.
        0.. => transactional_id: Cow<'a, str>;
        /// The transaction state, such as `Ongoing`.
        0.. => transaction_state: Cow<'a, str>;
        /// The transaction timeout, in ms.
        0.. => transaction_timeout_ms: i32;
        /// The transaction's start time, in Unix milliseconds.
        0.. => transaction_start_time_ms: i64;
        /// The producer ID.
        0.. => producer_id: i64;
        /// The producer epoch.
        0.. => producer_epoch: i16;
        /// The topics and partitions in the transaction.
        0.. => topics: Vec<Topic<'a>>;
    }
}

message! {
    /// A topic that a transaction wrote to.
    pub struct Topic<'a> {
        /// The topic name.
        0.. => topic: Cow<'a, str>;
        /// The partitions.
        0.. => partitions: Vec<i32>;
    }
}
