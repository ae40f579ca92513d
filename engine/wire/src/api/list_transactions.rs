//! ListTransactions (66): lists the transactions that a broker coordinates (KIP-664, KIP-994, KIP-1152).

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The transaction states to list, or empty for all.
        0.. => state_filters: Vec<&'a str>;
        /// The producer IDs to list, or empty for all.
        0.. => producer_id_filters: Vec<i64>;
        /// Lists only transactions that have been running for longer than this many ms. -1 disables the filter.
        1.. => duration_filter: i64 = -1;
        /// Lists only transactional IDs that match this regex (RE2). Null or empty disables the filter.
        2.. => transactional_id_pattern: Option<&'a str>;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::ListTransactions;
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        0.. => throttle_time_ms: i32;
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The requested state filters that the broker does not recognize.
        0.. => unknown_state_filters: Vec<Cow<'a, str>>;
        /// The transactions.
        0.. => transaction_states: Vec<TransactionState<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::ListTransactions;
}

message! {
    /// A transaction.
    pub struct TransactionState<'a> {
        /// The transactional ID.
        0.. => transactional_id: Cow<'a, str>;
        /// The producer ID.
        0.. => producer_id: i64;
        /// The transaction state, such as `Ongoing`.
        0.. => transaction_state: Cow<'a, str>;
    }
}
