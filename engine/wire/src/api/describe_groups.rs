//! DescribeGroups (15): returns the state and members of groups.

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

message! {
    /// The request.
    pub struct Request<'a> {
        /// The groups.
        0.. => groups: Vec<&'a str>;
        /// Whether to include the client's authorized operations.
        3.. => include_authorized_operations: bool;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::DescribeGroups;
}

message! {
    /// The response.
    pub struct Response<'a> {
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
        /// The groups.
        0.. => groups: Vec<DescribedGroup<'a>>;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::DescribeGroups;
}

message! {
    /// A group.
    pub struct DescribedGroup<'a> {
        /// The error code, or 0 if there was no error.
        0.. => error_code: ErrorCode;
        /// The error message, if any.
        6.. => error_message: Option<Cow<'a, str>>;
        /// The group ID.
        0.. => group_id: Cow<'a, str>;
        /// The group state, such as `Stable`.
        0.. => group_state: Cow<'a, str>;
        /// The protocol type, which is `consumer` for consumers.
        0.. => protocol_type: Cow<'a, str>;
        /// The protocol that the group selected, which for consumers is the assignor.
        0.. => protocol_data: Cow<'a, str>;
        /// The members.
        0.. => members: Vec<DescribedMember<'a>>;
        /// A bit field of the client's authorized operations, or `i32::MIN` if not requested.
        3.. => authorized_operations: i32 = i32::MIN;
    }
}

message! {
    /// A member of a group.
    pub struct DescribedMember<'a> {
        /// The member ID.
        0.. => member_id: Cow<'a, str>;
        /// The instance ID of a static member (KIP-345), or null for a dynamic member.
        4.. => group_instance_id: Option<Cow<'a, str>>;
        /// Client id of the member.
        0.. => client_id: Cow<'a, str>;
        /// Address of the member.
        0.. => client_host: Cow<'a, str>;
        /// The member's subscription, as opaque bytes.
        0.. => member_metadata: Cow<'a, [u8]>;
        /// The member's assignment, as opaque bytes.
        0.. => member_assignment: Cow<'a, [u8]>;
    }
}
