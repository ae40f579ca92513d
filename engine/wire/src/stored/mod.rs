//! The keys and values stored in internal topics. They use Kafka's formats, so that existing tools can read these
//! topics. Each starts with an i16 version, followed by that version's fields.

pub mod consumer_group;
pub mod consumer_protocol;
pub mod group;
pub mod share_group;
pub mod streams_group;
pub mod transaction;
