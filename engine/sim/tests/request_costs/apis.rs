//! The APIs under test, and the strings and arrays of their requests.

use std::collections::BTreeSet;

use wire::codec::Shape;
use wire::sample::{Sample, Schema};
use wire::{ApiKey, Message, Reader};

/// The codec of one API.
pub(crate) struct Api {
    pub(crate) key: ApiKey,
    pub(crate) schema: fn(Shape) -> Schema,
    /// Returns whether the reader holds exactly one request body of this version.
    pub(crate) is_request: fn(i16, &mut Reader<'_>) -> bool,
    /// Decodes a response body of this version for display.
    pub(crate) format_response: fn(i16, &[u8]) -> String,
}

macro_rules! apis {
    ($($module:ident)*) => {
        pub(crate) const APIS: &[Api] = &[$(
            Api {
                key: wire::$module::Request::KEY,
                schema: wire::$module::Request::schema,
                is_request: |version, body| {
                    wire::$module::Request::decode(version, body).is_ok() && body.is_empty()
                },
                format_response: |version, body| {
                    format!("{:?}", wire::$module::Response::decode(version, &mut Reader::new(body)))
                },
            },
        )*];
    };
}

apis! {
    produce fetch list_offsets metadata offset_commit offset_fetch find_coordinator join_group heartbeat
    leave_group sync_group describe_groups list_groups sasl_handshake api_versions create_topics delete_topics
    delete_records init_producer_id offset_for_leader_epoch add_partitions_to_txn add_offsets_to_txn end_txn
    write_txn_markers txn_offset_commit describe_acls create_acls delete_acls describe_configs alter_configs
    alter_replica_log_dirs describe_log_dirs sasl_authenticate create_partitions create_delegation_token
    renew_delegation_token expire_delegation_token describe_delegation_token delete_groups elect_leaders
    incremental_alter_configs alter_partition_reassignments list_partition_reassignments offset_delete
    describe_client_quotas alter_client_quotas describe_user_scram_credentials alter_user_scram_credentials
    describe_quorum update_features describe_cluster describe_producers unregister_broker
    describe_transactions list_transactions consumer_group_heartbeat consumer_group_describe
    get_telemetry_subscriptions push_telemetry list_config_resources describe_topic_partitions
    share_group_heartbeat share_group_describe share_fetch share_acknowledge add_raft_voter remove_raft_voter
    streams_group_heartbeat streams_group_describe describe_share_group_offsets alter_share_group_offsets
    delete_share_group_offsets unregister_controller
}

/// The types of field that a client can enlarge.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FieldKind {
    String,
    Bytes,
    Array,
}

/// The fields of one request, by path, such as `.topics[].name`.
pub(crate) type VariableFields = BTreeSet<(String, FieldKind)>;

impl Api {
    /// Returns the latest version, and every older version with a string or array that later versions lack.
    pub(crate) fn versions(&self) -> Vec<(Shape, VariableFields)> {
        let (mut seen, mut versions) = (VariableFields::new(), Vec::new());
        for version in (self.key.served().min..=self.key.served().max).rev() {
            let shape = self.key.shape(version).expect("a served version");
            let mut fields = VariableFields::new();
            collect_fields(&(self.schema)(shape), "", &mut fields);

            if versions.is_empty() || !fields.is_subset(&seen) {
                seen.extend(fields.iter().cloned());
                versions.push((shape, fields));
            }
        }
        versions
    }
}

fn collect_fields(schema: &Schema, path: &str, found: &mut VariableFields) {
    match schema {
        Schema::Fixed(_) => {}
        Schema::String => found.extend([(path.to_owned(), FieldKind::String)]),
        Schema::Bytes => found.extend([(path.to_owned(), FieldKind::Bytes)]),
        Schema::Nullable(value) => collect_fields(value, path, found),
        Schema::Array(element) => {
            found.insert((path.to_owned(), FieldKind::Array));
            collect_fields(element, &format!("{path}[]"), found);
        }
        Schema::Struct(fields) => {
            for field in fields {
                collect_fields(&field.schema, &format!("{path}.{}", field.name), found);
            }
        }
    }
}
