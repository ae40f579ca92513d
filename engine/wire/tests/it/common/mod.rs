//! Shared test helpers: the list of all messages, and a field-by-field comparison of structs from different crates.

#![allow(
    dead_code,
    unused_imports,
    unused_macros,
    unreachable_pub,
    reason = "each test binary uses only part of this module"
)]

pub mod mutation;
pub mod tree;

/// Calls `$run!(Ours, Theirs, extra…)` for every supported message. `Ours` is this crate's type, and `Theirs` is the
/// `kafka-protocol` crate's type, or `()` if that crate lacks the message.
macro_rules! for_each_message {
    ($run:ident $(, $extra:expr)*) => {
        $run!(wire::produce::Request, kafka_protocol::messages::ProduceRequest $(, $extra)*);
        $run!(wire::produce::Response, kafka_protocol::messages::ProduceResponse $(, $extra)*);
        $run!(wire::fetch::Request, kafka_protocol::messages::FetchRequest $(, $extra)*);
        $run!(wire::fetch::Response, kafka_protocol::messages::FetchResponse $(, $extra)*);
        $run!(wire::list_offsets::Request, kafka_protocol::messages::ListOffsetsRequest $(, $extra)*);
        $run!(wire::list_offsets::Response, kafka_protocol::messages::ListOffsetsResponse $(, $extra)*);
        $run!(wire::metadata::Request, kafka_protocol::messages::MetadataRequest $(, $extra)*);
        $run!(wire::metadata::Response, kafka_protocol::messages::MetadataResponse $(, $extra)*);
        $run!(wire::find_coordinator::Request, kafka_protocol::messages::FindCoordinatorRequest $(, $extra)*);
        $run!(wire::find_coordinator::Response, kafka_protocol::messages::FindCoordinatorResponse $(, $extra)*);
        $run!(wire::api_versions::Request, kafka_protocol::messages::ApiVersionsRequest $(, $extra)*);
        $run!(wire::api_versions::Response, kafka_protocol::messages::ApiVersionsResponse $(, $extra)*);
        $run!(wire::create_topics::Request, kafka_protocol::messages::CreateTopicsRequest $(, $extra)*);
        $run!(wire::create_topics::Response, kafka_protocol::messages::CreateTopicsResponse $(, $extra)*);
        $run!(wire::delete_topics::Request, kafka_protocol::messages::DeleteTopicsRequest $(, $extra)*);
        $run!(wire::delete_topics::Response, kafka_protocol::messages::DeleteTopicsResponse $(, $extra)*);
        $run!(wire::init_producer_id::Request, kafka_protocol::messages::InitProducerIdRequest $(, $extra)*);
        $run!(wire::init_producer_id::Response, kafka_protocol::messages::InitProducerIdResponse $(, $extra)*);
        $run!(wire::describe_configs::Request, kafka_protocol::messages::DescribeConfigsRequest $(, $extra)*);
        $run!(wire::describe_configs::Response, kafka_protocol::messages::DescribeConfigsResponse $(, $extra)*);
        $run!(
            wire::incremental_alter_configs::Request,
            kafka_protocol::messages::IncrementalAlterConfigsRequest $(, $extra)*
        );
        $run!(
            wire::incremental_alter_configs::Response,
            kafka_protocol::messages::IncrementalAlterConfigsResponse $(, $extra)*
        );
        $run!(wire::describe_cluster::Request, kafka_protocol::messages::DescribeClusterRequest $(, $extra)*);
        $run!(wire::describe_cluster::Response, kafka_protocol::messages::DescribeClusterResponse $(, $extra)*);
        $run!(
            wire::describe_topic_partitions::Request,
            kafka_protocol::messages::DescribeTopicPartitionsRequest $(, $extra)*
        );
        $run!(
            wire::describe_topic_partitions::Response,
            kafka_protocol::messages::DescribeTopicPartitionsResponse $(, $extra)*
        );
        $run!(wire::join_group::Request, kafka_protocol::messages::JoinGroupRequest $(, $extra)*);
        $run!(wire::join_group::Response, kafka_protocol::messages::JoinGroupResponse $(, $extra)*);
        $run!(wire::sync_group::Request, kafka_protocol::messages::SyncGroupRequest $(, $extra)*);
        $run!(wire::sync_group::Response, kafka_protocol::messages::SyncGroupResponse $(, $extra)*);
        $run!(wire::sasl_handshake::Request, kafka_protocol::messages::SaslHandshakeRequest $(, $extra)*);
        $run!(wire::sasl_handshake::Response, kafka_protocol::messages::SaslHandshakeResponse $(, $extra)*);
        $run!(wire::sasl_authenticate::Request, kafka_protocol::messages::SaslAuthenticateRequest $(, $extra)*);
        $run!(wire::sasl_authenticate::Response, kafka_protocol::messages::SaslAuthenticateResponse $(, $extra)*);
        $run!(wire::heartbeat::Request, kafka_protocol::messages::HeartbeatRequest $(, $extra)*);
        $run!(wire::heartbeat::Response, kafka_protocol::messages::HeartbeatResponse $(, $extra)*);
        $run!(wire::leave_group::Request, kafka_protocol::messages::LeaveGroupRequest $(, $extra)*);
        $run!(wire::leave_group::Response, kafka_protocol::messages::LeaveGroupResponse $(, $extra)*);
        $run!(wire::offset_commit::Request, kafka_protocol::messages::OffsetCommitRequest $(, $extra)*);
        $run!(wire::offset_commit::Response, kafka_protocol::messages::OffsetCommitResponse $(, $extra)*);
        $run!(wire::offset_fetch::Request, kafka_protocol::messages::OffsetFetchRequest $(, $extra)*);
        $run!(wire::offset_fetch::Response, kafka_protocol::messages::OffsetFetchResponse $(, $extra)*);
        $run!(wire::describe_groups::Request, kafka_protocol::messages::DescribeGroupsRequest $(, $extra)*);
        $run!(wire::describe_groups::Response, kafka_protocol::messages::DescribeGroupsResponse $(, $extra)*);
        $run!(wire::list_groups::Request, kafka_protocol::messages::ListGroupsRequest $(, $extra)*);
        $run!(wire::list_groups::Response, kafka_protocol::messages::ListGroupsResponse $(, $extra)*);
        $run!(wire::delete_groups::Request, kafka_protocol::messages::DeleteGroupsRequest $(, $extra)*);
        $run!(wire::delete_groups::Response, kafka_protocol::messages::DeleteGroupsResponse $(, $extra)*);
        $run!(wire::offset_delete::Request, kafka_protocol::messages::OffsetDeleteRequest $(, $extra)*);
        $run!(wire::offset_delete::Response, kafka_protocol::messages::OffsetDeleteResponse $(, $extra)*);
        $run!(wire::consumer_group_heartbeat::Request, kafka_protocol::messages::ConsumerGroupHeartbeatRequest $(, $extra)*);
        $run!(wire::consumer_group_heartbeat::Response, kafka_protocol::messages::ConsumerGroupHeartbeatResponse $(, $extra)*);
        $run!(wire::consumer_group_describe::Request, kafka_protocol::messages::ConsumerGroupDescribeRequest $(, $extra)*);
        $run!(wire::consumer_group_describe::Response, kafka_protocol::messages::ConsumerGroupDescribeResponse $(, $extra)*);
        $run!(wire::alter_configs::Request, kafka_protocol::messages::AlterConfigsRequest $(, $extra)*);
        $run!(wire::alter_configs::Response, kafka_protocol::messages::AlterConfigsResponse $(, $extra)*);
        $run!(wire::create_partitions::Request, kafka_protocol::messages::CreatePartitionsRequest $(, $extra)*);
        $run!(wire::create_partitions::Response, kafka_protocol::messages::CreatePartitionsResponse $(, $extra)*);
        $run!(wire::delete_records::Request, kafka_protocol::messages::DeleteRecordsRequest $(, $extra)*);
        $run!(wire::delete_records::Response, kafka_protocol::messages::DeleteRecordsResponse $(, $extra)*);
        $run!(wire::describe_log_dirs::Request, kafka_protocol::messages::DescribeLogDirsRequest $(, $extra)*);
        $run!(wire::describe_log_dirs::Response, kafka_protocol::messages::DescribeLogDirsResponse $(, $extra)*);
        $run!(wire::list_config_resources::Request, kafka_protocol::messages::ListConfigResourcesRequest $(, $extra)*);
        $run!(wire::list_config_resources::Response, kafka_protocol::messages::ListConfigResourcesResponse $(, $extra)*);
        $run!(wire::offset_for_leader_epoch::Request, kafka_protocol::messages::OffsetForLeaderEpochRequest $(, $extra)*);
        $run!(wire::offset_for_leader_epoch::Response, kafka_protocol::messages::OffsetForLeaderEpochResponse $(, $extra)*);
        $run!(wire::describe_producers::Request, kafka_protocol::messages::DescribeProducersRequest $(, $extra)*);
        $run!(wire::describe_producers::Response, kafka_protocol::messages::DescribeProducersResponse $(, $extra)*);
        $run!(wire::elect_leaders::Request, kafka_protocol::messages::ElectLeadersRequest $(, $extra)*);
        $run!(wire::elect_leaders::Response, kafka_protocol::messages::ElectLeadersResponse $(, $extra)*);
        $run!(wire::alter_partition_reassignments::Request, kafka_protocol::messages::AlterPartitionReassignmentsRequest $(, $extra)*);
        $run!(wire::alter_partition_reassignments::Response, kafka_protocol::messages::AlterPartitionReassignmentsResponse $(, $extra)*);
        $run!(wire::list_partition_reassignments::Request, kafka_protocol::messages::ListPartitionReassignmentsRequest $(, $extra)*);
        $run!(wire::list_partition_reassignments::Response, kafka_protocol::messages::ListPartitionReassignmentsResponse $(, $extra)*);
        $run!(wire::alter_replica_log_dirs::Request, kafka_protocol::messages::AlterReplicaLogDirsRequest $(, $extra)*);
        $run!(wire::alter_replica_log_dirs::Response, kafka_protocol::messages::AlterReplicaLogDirsResponse $(, $extra)*);
        $run!(wire::describe_quorum::Request, kafka_protocol::messages::DescribeQuorumRequest $(, $extra)*);
        $run!(wire::describe_quorum::Response, kafka_protocol::messages::DescribeQuorumResponse $(, $extra)*);
        $run!(wire::add_raft_voter::Request, kafka_protocol::messages::AddRaftVoterRequest $(, $extra)*);
        $run!(wire::add_raft_voter::Response, kafka_protocol::messages::AddRaftVoterResponse $(, $extra)*);
        $run!(wire::remove_raft_voter::Request, kafka_protocol::messages::RemoveRaftVoterRequest $(, $extra)*);
        $run!(wire::remove_raft_voter::Response, kafka_protocol::messages::RemoveRaftVoterResponse $(, $extra)*);
        $run!(wire::unregister_broker::Request, kafka_protocol::messages::UnregisterBrokerRequest $(, $extra)*);
        $run!(wire::unregister_broker::Response, kafka_protocol::messages::UnregisterBrokerResponse $(, $extra)*);
        $run!(wire::update_features::Request, kafka_protocol::messages::UpdateFeaturesRequest $(, $extra)*);
        $run!(wire::update_features::Response, kafka_protocol::messages::UpdateFeaturesResponse $(, $extra)*);
        $run!(wire::alter_client_quotas::Request, kafka_protocol::messages::AlterClientQuotasRequest $(, $extra)*);
        $run!(wire::alter_client_quotas::Response, kafka_protocol::messages::AlterClientQuotasResponse $(, $extra)*);
        $run!(wire::alter_user_scram_credentials::Request, kafka_protocol::messages::AlterUserScramCredentialsRequest $(, $extra)*);
        $run!(wire::alter_user_scram_credentials::Response, kafka_protocol::messages::AlterUserScramCredentialsResponse $(, $extra)*);
        $run!(wire::create_acls::Request, kafka_protocol::messages::CreateAclsRequest $(, $extra)*);
        $run!(wire::create_acls::Response, kafka_protocol::messages::CreateAclsResponse $(, $extra)*);
        $run!(wire::delete_acls::Request, kafka_protocol::messages::DeleteAclsRequest $(, $extra)*);
        $run!(wire::delete_acls::Response, kafka_protocol::messages::DeleteAclsResponse $(, $extra)*);
        $run!(wire::describe_acls::Request, kafka_protocol::messages::DescribeAclsRequest $(, $extra)*);
        $run!(wire::describe_acls::Response, kafka_protocol::messages::DescribeAclsResponse $(, $extra)*);
        $run!(wire::describe_client_quotas::Request, kafka_protocol::messages::DescribeClientQuotasRequest $(, $extra)*);
        $run!(wire::describe_client_quotas::Response, kafka_protocol::messages::DescribeClientQuotasResponse $(, $extra)*);
        $run!(wire::create_delegation_token::Request, kafka_protocol::messages::CreateDelegationTokenRequest $(, $extra)*);
        $run!(wire::create_delegation_token::Response, kafka_protocol::messages::CreateDelegationTokenResponse $(, $extra)*);
        $run!(wire::renew_delegation_token::Request, kafka_protocol::messages::RenewDelegationTokenRequest $(, $extra)*);
        $run!(wire::renew_delegation_token::Response, kafka_protocol::messages::RenewDelegationTokenResponse $(, $extra)*);
        $run!(wire::expire_delegation_token::Request, kafka_protocol::messages::ExpireDelegationTokenRequest $(, $extra)*);
        $run!(wire::expire_delegation_token::Response, kafka_protocol::messages::ExpireDelegationTokenResponse $(, $extra)*);
        $run!(wire::describe_delegation_token::Request, kafka_protocol::messages::DescribeDelegationTokenRequest $(, $extra)*);
        $run!(wire::describe_delegation_token::Response, kafka_protocol::messages::DescribeDelegationTokenResponse $(, $extra)*);
        $run!(wire::describe_transactions::Request, kafka_protocol::messages::DescribeTransactionsRequest $(, $extra)*);
        $run!(wire::describe_transactions::Response, kafka_protocol::messages::DescribeTransactionsResponse $(, $extra)*);
        $run!(wire::describe_user_scram_credentials::Request, kafka_protocol::messages::DescribeUserScramCredentialsRequest $(, $extra)*);
        $run!(wire::describe_user_scram_credentials::Response, kafka_protocol::messages::DescribeUserScramCredentialsResponse $(, $extra)*);
        $run!(wire::add_partitions_to_txn::Request, kafka_protocol::messages::AddPartitionsToTxnRequest $(, $extra)*);
        $run!(wire::add_partitions_to_txn::Response, kafka_protocol::messages::AddPartitionsToTxnResponse $(, $extra)*);
        $run!(wire::add_offsets_to_txn::Request, kafka_protocol::messages::AddOffsetsToTxnRequest $(, $extra)*);
        $run!(wire::add_offsets_to_txn::Response, kafka_protocol::messages::AddOffsetsToTxnResponse $(, $extra)*);
        $run!(wire::end_txn::Request, kafka_protocol::messages::EndTxnRequest $(, $extra)*);
        $run!(wire::end_txn::Response, kafka_protocol::messages::EndTxnResponse $(, $extra)*);
        $run!(wire::write_txn_markers::Request, kafka_protocol::messages::WriteTxnMarkersRequest $(, $extra)*);
        $run!(wire::write_txn_markers::Response, kafka_protocol::messages::WriteTxnMarkersResponse $(, $extra)*);
        $run!(wire::txn_offset_commit::Request, kafka_protocol::messages::TxnOffsetCommitRequest $(, $extra)*);
        $run!(wire::txn_offset_commit::Response, kafka_protocol::messages::TxnOffsetCommitResponse $(, $extra)*);
        $run!(wire::list_transactions::Request, kafka_protocol::messages::ListTransactionsRequest $(, $extra)*);
        $run!(wire::list_transactions::Response, kafka_protocol::messages::ListTransactionsResponse $(, $extra)*);
        $run!(wire::get_telemetry_subscriptions::Request, kafka_protocol::messages::GetTelemetrySubscriptionsRequest $(, $extra)*);
        $run!(wire::get_telemetry_subscriptions::Response, kafka_protocol::messages::GetTelemetrySubscriptionsResponse $(, $extra)*);
        $run!(wire::push_telemetry::Request, kafka_protocol::messages::PushTelemetryRequest $(, $extra)*);
        $run!(wire::push_telemetry::Response, kafka_protocol::messages::PushTelemetryResponse $(, $extra)*);
        $run!(wire::share_group_heartbeat::Request, kafka_protocol::messages::ShareGroupHeartbeatRequest $(, $extra)*);
        $run!(wire::share_group_heartbeat::Response, kafka_protocol::messages::ShareGroupHeartbeatResponse $(, $extra)*);
        $run!(wire::share_group_describe::Request, kafka_protocol::messages::ShareGroupDescribeRequest $(, $extra)*);
        $run!(wire::share_group_describe::Response, kafka_protocol::messages::ShareGroupDescribeResponse $(, $extra)*);
        $run!(wire::share_fetch::Request, kafka_protocol::messages::ShareFetchRequest $(, $extra)*);
        $run!(wire::share_fetch::Response, kafka_protocol::messages::ShareFetchResponse $(, $extra)*);
        $run!(wire::share_acknowledge::Request, kafka_protocol::messages::ShareAcknowledgeRequest $(, $extra)*);
        $run!(wire::share_acknowledge::Response, kafka_protocol::messages::ShareAcknowledgeResponse $(, $extra)*);
        $run!(wire::streams_group_heartbeat::Request, () $(, $extra)*);
        $run!(wire::streams_group_heartbeat::Response, () $(, $extra)*);
        $run!(wire::streams_group_describe::Request, () $(, $extra)*);
        $run!(wire::streams_group_describe::Response, () $(, $extra)*);
        $run!(wire::describe_share_group_offsets::Request, kafka_protocol::messages::DescribeShareGroupOffsetsRequest $(, $extra)*);
        $run!(wire::describe_share_group_offsets::Response, kafka_protocol::messages::DescribeShareGroupOffsetsResponse $(, $extra)*);
        $run!(wire::alter_share_group_offsets::Request, kafka_protocol::messages::AlterShareGroupOffsetsRequest $(, $extra)*);
        $run!(wire::alter_share_group_offsets::Response, kafka_protocol::messages::AlterShareGroupOffsetsResponse $(, $extra)*);
        $run!(wire::delete_share_group_offsets::Request, kafka_protocol::messages::DeleteShareGroupOffsetsRequest $(, $extra)*);
        $run!(wire::delete_share_group_offsets::Response, kafka_protocol::messages::DeleteShareGroupOffsetsResponse $(, $extra)*);
        $run!(wire::unregister_controller::Request, () $(, $extra)*);
        $run!(wire::unregister_controller::Response, () $(, $extra)*);
    };
}
pub(crate) use for_each_message;

/// A seeded pseudo-random generator (xorshift64*).
pub struct Seeded(u64);

impl Seeded {
    pub fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    pub fn next(&mut self) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        self.0.wrapping_mul(0x2545_f491_4f6c_dd1d)
    }

    /// Returns a number in `0..n`. `n` must not be zero.
    pub fn below(&mut self, n: usize) -> usize {
        ((self.next() >> 33) % n as u64) as usize
    }

    pub fn bytes(&mut self, n: usize) -> Vec<u8> {
        (0..n).map(|_| (self.next() >> 56) as u8).collect()
    }
}
