//! Changes of the cluster.
//!
//! On core 0, one at a time: decide on the newest image, propose the records to the metadata quorum, and
//! once they are committed tell every core, which hosts what is new to it. Only then is the request
//! answered, so a client that was told that its topic exists can use it on any connection.

use std::rc::Rc;
use std::time::Duration;

use super::catalog::Catalog;
use super::control::ControlError;
use super::core::Core;
use crate::base::{CoreId, NodeId};
use crate::controller::{ProducerIds, allocate_producer_ids, prune_elr, raise_level};
use crate::io::Runtime;
use crate::metadata::{Credentials, MetadataRecord};
use crate::node::cluster::changed::{self, Cause};
use crate::node::cluster::propose::NotMade;
use crate::peer::Protocols;

/// How long a change waits between two attempts, for the quorum to find a leader.
const AGAIN_AFTER: Duration = Duration::from_millis(5);

/// For so long a change is tried, the turns of others before it included. A quorum finds another leader within a second or two.
const TRIED_FOR: Duration = Duration::from_secs(10);

/// A live broker dials each other one at least once in this time.
const DIALLED_WITHIN: Duration = Duration::from_millis(1500);

/// What whoever asks for a change relies on.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sure {
    /// What is changed is committed. Where nothing is to be changed, that may have been decided on old metadata.
    OfChanges,
    /// The metadata that this broker knows has what was decided, whether that needed a change or not.
    Always,
}

/// Brings decided records into the form in which they are written.
pub(super) fn normalize(catalog: &Catalog, records: &mut [MetadataRecord]) {
    let min_isr = |id| catalog.topic_by_id(id).map_or(1, |entry| entry.settings.min_insync_replicas.into());
    prune_elr(catalog.image(), records, min_isr);
}

impl<R: Runtime> Core<R> {
    /// Makes a change from any core: `decide` runs on core 0, on the newest image, and gives the
    /// records and what to answer. It runs again where others were first to change the cluster.
    ///
    /// # Errors
    /// The log did not take the records; what `decide` said is void.
    pub async fn change<T, F>(self: &Rc<Self>, decide: F) -> Result<T, ControlError>
    where
        T: Send + 'static,
        F: Fn(&Catalog) -> (Vec<MetadataRecord>, T) + Send + 'static,
    {
        self.call(CoreId(0), move |core| async move { core.change_here(Cause::Asked, decide).await }).await
    }

    /// As [`Core::change`], for who acts on what is so now: where nothing is to be changed, the quorum has said so, and where something
    /// was, this core knows it.
    ///
    /// # Errors
    /// As there, and [`ControlError::InDoubt`] where it may be otherwise.
    pub(super) async fn change_surely<T, F>(
        self: &Rc<Self>,
        cause: Cause,
        decide: F,
    ) -> Result<T, ControlError>
    where
        T: Send + 'static,
        F: Fn(&Catalog) -> (Vec<MetadataRecord>, T) + Send + 'static,
    {
        self.call(CoreId(0), move |core| async move { core.change_as(Sure::Always, cause, decide).await })
            .await
    }

    pub(super) async fn change_here<T>(
        self: &Rc<Self>,
        cause: Cause,
        decide: impl Fn(&Catalog) -> (Vec<MetadataRecord>, T),
    ) -> Result<T, ControlError> {
        self.change_as(Sure::OfChanges, cause, decide).await
    }

    async fn change_as<T>(
        self: &Rc<Self>,
        sure: Sure,
        cause: Cause,
        decide: impl Fn(&Catalog) -> (Vec<MetadataRecord>, T),
    ) -> Result<T, ControlError> {
        let give_up = self.patience(TRIED_FOR);
        let _turn = self.control().turns.enter().await;
        let dialled = self.monotonic().after(DIALLED_WITHIN);
        loop {
            let catalog = self.catalog();
            let (mut records, value) = decide(&catalog);
            normalize(&catalog, &mut records);
            let level_of = |node| {
                if node == self.node.id { Some(Protocols::OURS.last) } else { self.peers.protocol_of(node) }
            };
            match raise_level(catalog.image(), &records, level_of) {
                Ok(None) => {}
                Ok(Some(raised)) => records.insert(0, raised),
                // One that has just started has not dialled this one yet.
                Err(node)
                    if level_of(node).is_none()
                        && catalog.image().is_live(node)
                        && self.monotonic() < dialled =>
                {
                    self.runtime.sleep(AGAIN_AFTER).await;
                    continue;
                }
                Err(node) => return Err(ControlError::Older(node)),
            }
            let is_change = !records.is_empty();
            if !is_change && sure == Sure::OfChanges {
                // Others may have changed what this was decided on, and nobody but the quorum's leader knows.
                match self.propose(catalog.image().position(), records).await {
                    Err(NotMade::Stale(newest)) if self.until_known(newest, give_up).await => continue,
                    _ => return Ok(value),
                }
            }
            if is_change && self.node.read_only {
                return Err(ControlError::ReadOnly);
            }
            let made = self.propose(catalog.image().position(), records.clone()).await;
            // An open file takes writes also when it has no name any more.
            if let Some(lost) = self.node.standing.lost().filter(|_| is_change) {
                return Err(ControlError::Lost(lost.to_owned()));
            }
            let may_go_on = self.monotonic() < give_up;
            match made {
                Ok(()) => {
                    changed::tell(catalog.image(), &records, cause);
                    return Ok(value);
                }
                Err(NotMade::Unheard) if sure == Sure::OfChanges => return Ok(value),
                Err(NotMade::Unheard) => return Err(ControlError::InDoubt),
                Err(NotMade::Stale(newest)) if may_go_on => {
                    self.until_known(newest, give_up).await;
                }
                Err(NotMade::NoLeader) if may_go_on => self.runtime.sleep(AGAIN_AFTER).await,
                Err(NotMade::Stale(_)) => return Err(ControlError::Overtaken),
                Err(NotMade::NoLeader) => return Err(ControlError::NoLeader),
                Err(NotMade::Failed(error)) => return Err(error),
            }
        }
    }

    /// Adds those of these users that the cluster does not have yet: the first administrator cannot log in to make himself.
    ///
    /// # Errors
    /// As [`Core::change`], and [`ControlError::InDoubt`] where it is not known whether they are there.
    pub async fn add_first_users(self: &Rc<Self>, users: Credentials) -> Result<(), ControlError> {
        let decide = move |catalog: &Catalog| {
            let new =
                users.clone().into_iter().filter(|(key, _)| !catalog.image().credentials().contains_key(key));
            (new.map(|(key, credential)| MetadataRecord::CredentialSet { key, credential }).collect(), ())
        };
        self.change_surely(Cause::Asked, decide).await
    }

    /// The brokers that vote on the metadata, as far as this one knows. On core 0.
    pub(crate) fn voting(&self) -> Vec<NodeId> {
        self.control().voting()
    }

    /// A producer id that nobody was given.
    ///
    /// # Errors
    /// No further ids could be allocated.
    pub async fn producer_id(self: &Rc<Self>) -> Result<i64, ControlError> {
        self.call(CoreId(0), |core| async move {
            loop {
                let ids = &core.control().producer_ids;
                let (next, end) = ids.get();
                if next < end {
                    ids.set((next + 1, end));
                    return Ok(next);
                }
                let node = core.node.id;
                let block = core
                    .change_here(Cause::Asked, move |catalog| {
                        match allocate_producer_ids(catalog.image(), node) {
                            Some((record, ids)) => (vec![record], Some(ids)),
                            None => (Vec::new(), None),
                        }
                    })
                    .await?;
                let ProducerIds { first, next } = block.expect("2^63 producer ids are never used up");
                // Another request may have done the same meanwhile: ids between are lost, never reused.
                ids.set((first.0, next.0));
            }
        })
        .await
    }
}
