//! Periodically reports each connection's progress to its [`ConnectionWatchdog`](crate::runtime::ConnectionWatchdog),
//! and closes the connections that have timed out.

use std::rc::Rc;

use runtime::executor::sleep;

use super::Net;
use crate::runtime::{CloseReason, TIMEOUT_CHECK_INTERVAL, clock, connection_log};

impl Net {
    /// Periodically closes connections that have timed out. Runs until its task is cancelled.
    pub async fn run_sweep(self: Rc<Self>) {
        loop {
            sleep(TIMEOUT_CHECK_INTERVAL).await;
            let now = clock::monotonic();
            let is_memory_short = self.leases.is_under_pressure() || self.copies.is_short();
            // Check all connections before closing any. A close releases memory, which would restart the timers of
            // the other stalled connections.
            let mut late = Vec::new();
            for (_, conn) in self.conns.borrow().iter() {
                let status = conn.status(is_memory_short);
                let timeout = conn.watchdog.borrow_mut().check(&self.settings.timeouts, status, now);
                late.extend(timeout.map(|timeout| (conn.clone(), timeout)));
            }
            for (conn, timeout) in late {
                if timeout.reason() != CloseReason::Idle {
                    connection_log::timed_out(conn.client.peer, timeout);
                }
                conn.close_now(timeout.reason());
            }
        }
    }
}
