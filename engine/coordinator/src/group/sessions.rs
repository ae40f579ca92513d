//! The session and revocation timeouts of the members of a consumer, share or streams group. They are not written to
//! the log, and start again when a coordinator loads the group.

use std::collections::BTreeMap;
use std::time::Duration;

use base::Instant;

use super::limits::RETRY;
use super::timers::{Timer, Timers};

/// A revocation that a member has not completed yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Revocation {
    /// The member's epoch. A new epoch restarts the timeout.
    pub(crate) epoch: i32,
    /// The member's rebalance timeout.
    pub(crate) timeout: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
struct Session {
    expires: Instant,
    /// When the session's timer fires; zero if it is not set.
    timer_at: Instant,
    /// The member epoch and deadline of a pending revocation.
    revocation: Option<(i32, Instant)>,
}

impl Session {
    fn set_timer(&mut self, group: &str, member: &str, at: Instant, timers: &mut Timers) {
        self.timer_at = at;
        timers.set(at, Timer::Session { group: group.to_owned(), member: member.to_owned() });
    }
}

/// The sessions of one group, by member ID.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sessions(BTreeMap<String, Session>);

impl Sessions {
    /// Extends a member's session until `expires`. A timer that fires earlier is not rescheduled, which keeps
    /// heartbeats cheap.
    pub(super) fn renew(&mut self, group: &str, member: &str, expires: Instant, timers: &mut Timers) {
        let session = self.0.entry(member.to_owned()).or_default();
        session.expires = expires;
        if session.timer_at == Instant(0) || session.timer_at > expires {
            session.set_timer(group, member, expires, timers);
        }
    }

    /// Starts the timeout of a new revocation, or clears the timeout if none is pending.
    pub(super) fn time_revocation(
        &mut self,
        group: &str,
        member: &str,
        pending: Option<Revocation>,
        now: Instant,
        timers: &mut Timers,
    ) {
        let Some(session) = self.0.get_mut(member) else { return };
        match pending {
            None => session.revocation = None,
            Some(pending) if session.revocation.is_some_and(|(epoch, _)| epoch == pending.epoch) => {}
            Some(pending) => {
                let deadline = now.after(pending.timeout);
                session.revocation = Some((pending.epoch, deadline));
                timers.set(deadline, Timer::Revoke { group: group.to_owned(), member: member.to_owned() });
            }
        }
    }

    /// Restarts a member's revocation timeout, because the set of partitions or tasks that it must revoke has
    /// changed.
    pub(crate) fn restart_revocation(&mut self, member: &str) {
        if let Some(session) = self.0.get_mut(member) {
            session.revocation = None;
        }
    }

    pub(super) fn is_overdue(&self, member: &str, pending: Revocation, now: Instant) -> bool {
        let timed = self.0.get(member).and_then(|session| session.revocation);
        timed.is_some_and(|(epoch, deadline)| epoch == pending.epoch && deadline <= now)
    }

    /// Handles the session timer that was set for `at`, and returns whether the session has expired. The timer is set
    /// again in either case, because the member's removal may be delayed or fail.
    pub(super) fn timer_fired(
        &mut self,
        group: &str,
        member: &str,
        at: Instant,
        now: Instant,
        timers: &mut Timers,
    ) -> bool {
        let Some(session) = self.0.get_mut(member).filter(|s| s.timer_at == at) else { return false };
        let has_expired = session.expires <= now;
        session.set_timer(
            group,
            member,
            if has_expired { now.after(RETRY) } else { session.expires },
            timers,
        );
        has_expired
    }

    /// The members whose sessions have expired.
    pub(super) fn expired(&self, now: Instant) -> impl Iterator<Item = &String> {
        self.0.iter().filter(move |(_, session)| session.expires <= now).map(|(id, _)| id)
    }

    pub(super) fn remove(&mut self, member: &str) {
        self.0.remove(member);
    }
}
