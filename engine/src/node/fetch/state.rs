//! The state of the fetch planner.

use std::cell::RefCell;
use std::rc::Rc;

use base::PartitionKey;
use base::io::Runtime;
use slab::Slab;
use storage::log::CorruptRange;
use storage::shard::Shard;

use super::types::OpenLoan;
use crate::node::connection::copy_budget::CopyBudget;
use crate::node::connection::leases::LeaseBudget;
use crate::node::context::CoreContext;
use crate::node::purgatory::state::Purgatory;
use crate::node::remote_reads::state::RemoteReads;
use crate::node::repair::state::ReplicaRepair;
use crate::node::replicas::state::ReplicaManager;

/// Plans the reads of a fetch within its byte budget, and executes them on the cores that host the partitions.
pub(in crate::node) struct FetchPlanner<R: Runtime> {
    pub(super) context: Rc<CoreContext<R>>,
    pub(super) shard: Shard<R::Disk>,
    pub(super) purgatory: Rc<Purgatory<R>>,
    pub(super) replicas: Rc<ReplicaManager<R>>,
    pub(super) repair: Rc<ReplicaRepair<R>>,
    pub(super) remote_reads: Rc<RemoteReads<R>>,
    pub(super) leases: Rc<LeaseBudget>,
    pub(super) copy_budget: Rc<CopyBudget>,
    /// Fetched records whose buffers are lent to other cores.
    pub(super) loans: RefCell<Slab<OpenLoan<R>>>,
}

impl<R: Runtime> FetchPlanner<R> {
    #[expect(clippy::too_many_arguments, reason = "one argument per component that the planner calls")]
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        shard: &Shard<R::Disk>,
        purgatory: &Rc<Purgatory<R>>,
        replicas: &Rc<ReplicaManager<R>>,
        repair: &Rc<ReplicaRepair<R>>,
        leases: &Rc<LeaseBudget>,
        copy_budget: &Rc<CopyBudget>,
        remote_reads: &Rc<RemoteReads<R>>,
    ) -> Rc<Self> {
        context.register(FetchPlanner {
            context: context.clone(),
            shard: shard.clone(),
            purgatory: purgatory.clone(),
            replicas: replicas.clone(),
            repair: repair.clone(),
            remote_reads: remote_reads.clone(),
            leases: leases.clone(),
            copy_budget: copy_budget.clone(),
            loans: RefCell::default(),
        })
    }

    /// Asserts the invariants.
    pub(in crate::node) fn check(&self) {
        assert!(
            self.loans.borrow().iter().all(|(_, (slices, _))| !slices.is_empty()),
            "a loan holds no buffers"
        );
    }

    /// Returns whether a consumer should wait for the repair of a corrupt range, because another replica may have the
    /// records.
    pub(in crate::node) fn expects_repair(&self, key: PartitionKey, range: &CorruptRange) -> bool {
        self.repair.expects_repair(key, range)
    }

    /// The component that reads offsets below the local log start.
    pub(in crate::node) fn remote_reads(&self) -> &Rc<RemoteReads<R>> {
        &self.remote_reads
    }

    /// Frees the buffers that another core has returned.
    pub(in crate::node) fn release_loan(&self, loan: usize) {
        self.loans.borrow_mut().remove(loan);
    }

    /// Whether another core still references buffers of this core.
    pub(in crate::node) fn has_loans(&self) -> bool {
        !self.loans.borrow().is_empty()
    }
}
