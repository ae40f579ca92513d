//! SCRAM users that a broker creates at startup. They are needed because creating the first administrator would
//! otherwise require an existing login.

use metadata::{Credentials, Image, MetadataRecord};

/// The metadata feature that is set once a broker has processed the initial users, so that they are never created
/// again.
const INITIAL_USERS: &str = "ringlog.initial.users";

/// The SCRAM users that are waiting to be created when the broker starts.
#[derive(Clone, Default, Debug)]
pub struct BootstrapUsers {
    /// Users that are created only in a new cluster. A deployment supplies them repeatedly, even after an
    /// administrator has deleted them.
    pub initial: Credentials,
    /// Users that an operator explicitly asked for. They are created in any cluster, unless they already exist.
    pub added: Credentials,
}

impl BootstrapUsers {
    /// Whether no user is queued.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.initial.is_empty() && self.added.is_empty()
    }

    /// The records that create the users.
    #[must_use]
    pub fn records(&self, image: &Image) -> Vec<MetadataRecord> {
        let (mut records, mut users) = (Vec::new(), self.added.clone());
        if !self.initial.is_empty() && image.feature(INITIAL_USERS).is_none() {
            records.push(MetadataRecord::FeatureSet { name: INITIAL_USERS.to_owned(), level: 1 });
            if !is_in_use(image) {
                users.extend(self.initial.clone());
            }
        }
        users.retain(|key, _| !image.credentials().contains_key(key));
        records.extend(
            users.into_iter().map(|(key, credential)| MetadataRecord::CredentialSet { key, credential }),
        );
        records
    }
}

/// Returns whether the cluster has any credentials, ACLs or user topics. Earlier releases did not set
/// `INITIAL_USERS`, so such a cluster may have deleted its initial users and must not get them again.
fn is_in_use(image: &Image) -> bool {
    !image.credentials().is_empty()
        || !image.acls().is_empty()
        || image.topics().any(|topic| !topic.name.starts_with("__"))
}

#[cfg(test)]
mod tests {
    use auth::scram::{Credential, Hash};
    use base::TopicId;
    use metadata::CredentialKey;

    use super::*;

    fn key(hash: Hash) -> CredentialKey {
        CredentialKey { user: "admin".to_owned(), hash }
    }

    fn credential() -> Credential {
        Credential::of_salted(Hash::Sha256, b"password", Vec::new(), 4096)
    }

    fn initial() -> BootstrapUsers {
        BootstrapUsers { initial: [(key(Hash::Sha256), credential())].into(), ..BootstrapUsers::default() }
    }

    fn can_log_in_after_start(image: &mut Image, users: &BootstrapUsers) -> bool {
        users.records(image).iter().for_each(|record| image.apply(record).unwrap());
        image.credentials().contains_key(&key(Hash::Sha256))
    }

    #[test]
    fn a_revoked_initial_user_returns_only_if_an_operator_adds_it() {
        let mut image = Image::default();
        assert!(can_log_in_after_start(&mut image, &initial()));
        image.apply(&MetadataRecord::CredentialRemoved { key: key(Hash::Sha256) }).unwrap();
        assert!(!can_log_in_after_start(&mut image, &initial()));
        assert!(can_log_in_after_start(
            &mut image,
            &BootstrapUsers { added: initial().initial, ..initial() }
        ));
    }

    #[test]
    fn a_cluster_already_in_use_under_an_earlier_release_gets_no_initial_users() {
        for record in [
            MetadataRecord::CredentialSet { key: key(Hash::Sha512), credential: credential() },
            MetadataRecord::TopicCreated { id: TopicId(uuid::Uuid::from_u128(7)), name: "orders".to_owned() },
        ] {
            let mut image = Image::default();
            image.apply(&record).unwrap();
            assert!(!can_log_in_after_start(&mut image, &initial()));
        }
    }
}
