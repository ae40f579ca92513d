//! The state of the fetch planner.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use base::BudgetAccount;
use base::io::Runtime;
use slab::Slab;
use storage::shard::Shard;

use super::charge::FetchCharge;
use super::log_ends::LogEnds;
use super::retained::RetainedFetches;
use super::types::OpenLoan;
use crate::node::client::connection::copy_budget::CopyBudget;
use crate::node::client::connection::leases::LeaseBudget;
use crate::node::context::core_context::CoreContext;
use crate::node::context::sync::permits::Permits;
use crate::node::replication::repair::state::ReplicaRepair;
use crate::node::replication::replicas::state::ReplicaManager;
use crate::node::tiering::remote_reads::state::RemoteReads;

/// The partitions that fetches outside the memory budget may have together. A wider fetch is served alone.
const OVERDRAFT_PARTITIONS_MAX: usize = 4096;

/// Plans the reads of a fetch within its byte budget, and executes them on the cores that host the partitions.
pub(in crate::node) struct FetchPlanner<R: Runtime> {
    pub(super) context: Rc<CoreContext<R>>,
    pub(super) shard: Shard<R::Disk>,
    pub(super) replicas: Rc<ReplicaManager<R>>,
    pub(super) repair: Rc<ReplicaRepair<R>>,
    pub(super) remote_reads: Rc<RemoteReads<R>>,
    pub(super) leases: Rc<LeaseBudget>,
    pub(super) copy_budget: Rc<CopyBudget>,
    /// Fetched records whose buffers are lent to other cores.
    pub(super) loans: RefCell<Slab<OpenLoan<R>>>,
    pub(in crate::node) log_ends: Rc<LogEnds<R>>,
    pub(in crate::node) retained: RetainedFetches<R>,
    /// The memory of waiting fetches and of the state that is kept between fetches.
    memory: Rc<BudgetAccount>,
    /// The charge for the core's fetch sessions.
    pub(in crate::node) sessions_charge: FetchCharge,
    /// Limits the partitions of the fetches that are being served outside the memory budget.
    pub(in crate::node) overdraft: Rc<Permits>,
    last_view_id: Cell<u64>,
}

impl<R: Runtime> FetchPlanner<R> {
    #[expect(clippy::too_many_arguments, reason = "one argument per component that the planner calls")]
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        shard: &Shard<R::Disk>,
        memory: BudgetAccount,
        replicas: &Rc<ReplicaManager<R>>,
        repair: &Rc<ReplicaRepair<R>>,
        leases: &Rc<LeaseBudget>,
        copy_budget: &Rc<CopyBudget>,
        remote_reads: &Rc<RemoteReads<R>>,
    ) -> Rc<Self> {
        let memory = Rc::new(memory);
        context.register(FetchPlanner {
            context: context.clone(),
            shard: shard.clone(),
            replicas: replicas.clone(),
            repair: repair.clone(),
            remote_reads: remote_reads.clone(),
            leases: leases.clone(),
            copy_budget: copy_budget.clone(),
            loans: RefCell::default(),
            log_ends: LogEnds::new(context, shard, FetchCharge::new(&memory)),
            retained: RetainedFetches::new(),
            sessions_charge: FetchCharge::new(&memory),
            memory,
            overdraft: Permits::new(OVERDRAFT_PARTITIONS_MAX),
            last_view_id: Cell::new(0),
        })
    }

    pub(in crate::node) fn new_charge(&self) -> FetchCharge {
        FetchCharge::new(&self.memory)
    }

    pub(in crate::node) fn charged_bytes(&self) -> usize {
        self.memory.used()
    }

    /// Returns an ID that no other view on this core has.
    pub(in crate::node) fn new_view_id(&self) -> u64 {
        self.last_view_id.update(|id| id + 1);
        self.last_view_id.get()
    }

    /// Asserts the invariants.
    pub(in crate::node) fn check(&self) {
        assert!(
            self.loans.borrow().iter().all(|(_, (slices, _))| !slices.is_empty()),
            "a loan holds no buffers"
        );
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
