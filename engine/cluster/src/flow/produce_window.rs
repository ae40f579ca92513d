//! Limits the unacknowledged produce requests on one path, and queues the others fairly.

use std::collections::BTreeMap;

use base::{Bug, Instant, planted};

use super::drain::{Horizon, INITIAL_WINDOW_BYTES, RecentBytes};

/// The bytes that light producers may have outstanding beyond a full window. Without them, a single record would wait
/// until a large request has drained.
const LIGHT_BYTES_MAX: usize = 128 * 1024;

/// A request's place in a [`ProduceWindow`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WindowEntry {
    /// The order of admission. It is the virtual finish time of fair queueing, so each waiting connection gets an
    /// equal share of the bytes, whatever the size of its requests.
    rank: u64,
    sequence: u64,
    bytes: usize,
    is_beyond_window: bool,
}

/// The outstanding and the held requests of one path. `W` wakes a held request.
#[derive(Debug)]
pub struct ProduceWindow<W> {
    drained: RecentBytes,
    limit: usize,
    outstanding: usize,
    light_outstanding: usize,
    held: BTreeMap<WindowEntry, Option<W>>,
    admitted_rank: u64,
    last_sequence: u64,
}

impl<W> Default for ProduceWindow<W> {
    fn default() -> Self {
        ProduceWindow {
            drained: RecentBytes::default(),
            limit: INITIAL_WINDOW_BYTES,
            outstanding: 0,
            light_outstanding: 0,
            held: BTreeMap::new(),
            admitted_rank: 0,
            last_sequence: 0,
        }
    }
}

impl<W> ProduceWindow<W> {
    /// Admits or holds a request. A request of any size is admitted while the window is not full.
    pub fn enter(&mut self, bytes: usize, is_light: bool, horizon: Horizon, now: Instant) -> WindowEntry {
        self.limit = INITIAL_WINDOW_BYTES + horizon.window(self.drained, now);
        self.last_sequence += 1;
        let (rank, sequence) = (self.admitted_rank + bytes as u64, self.last_sequence);
        let mut entry = WindowEntry { rank, sequence, bytes, is_beyond_window: false };

        if self.held.is_empty() && self.outstanding < self.limit || planted(Bug::AdmitEverything) {
            self.outstanding += bytes;
        } else if is_light
            && self.light_outstanding + bytes <= LIGHT_BYTES_MAX
            && !planted(Bug::HoldLightProducers)
        {
            self.light_outstanding += bytes;
            entry.is_beyond_window = true;
        } else {
            self.held.insert(entry, None);
        }
        entry
    }

    /// Returns the place for the waker of a held request, or `None` once the request is admitted.
    pub fn held(&mut self, entry: WindowEntry) -> Option<&mut Option<W>> {
        self.held.get_mut(&entry)
    }

    /// Records the [`Horizon::credit`] of an acknowledged request. Call this before [`ProduceWindow::leave`].
    pub fn record_drained(&mut self, bytes: usize, horizon: Horizon, now: Instant) {
        self.drained.add(bytes, now, horizon.time());
        self.limit = INITIAL_WINDOW_BYTES + horizon.window(self.drained, now);
    }

    /// Removes a request, whether it is held or outstanding. Passes the requests that this admits to `wake`.
    pub fn leave(&mut self, entry: WindowEntry, mut wake: impl FnMut(W)) {
        if entry.is_beyond_window {
            self.light_outstanding -= entry.bytes;
        } else if self.held.remove(&entry).is_none() {
            self.outstanding -= entry.bytes;
        }

        while self.outstanding < self.limit
            && let Some((next, waker)) = self.held.pop_first()
        {
            self.outstanding += next.bytes;
            self.admitted_rank = next.rank;
            waker.into_iter().for_each(&mut wake);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::time::Duration;

    use super::*;

    const HORIZON: Horizon =
        Horizon { queue: Duration::from_millis(500), queue_bytes_max: 256 << 20, round_trip: Duration::ZERO };
    const MB: usize = 1_000_000;

    /// Saturates a link for 40 s, with one connection for each request size. Returns the bytes that each connection
    /// drained, and the longest time from admission to acknowledgement.
    fn saturate(bytes_per_second: usize, round_trip: Duration, sizes: &[usize]) -> (Vec<usize>, Duration) {
        let (mut window, horizon) = (ProduceWindow::default(), Horizon { round_trip, ..HORIZON });
        let (mut now, mut link_free, mut in_flight) = (Instant(0), Instant(0), VecDeque::new());
        let (mut drained, mut longest) = (vec![0; sizes.len()], Duration::ZERO);
        let mut next: VecDeque<_> =
            (0..sizes.len()).map(|at| (at, window.enter(sizes[at], false, horizon, now))).collect();

        while now.since(Instant(0)) < Duration::from_secs(40) {
            while let Some((connection, entry)) = next.pop_front() {
                if let Some(waker) = window.held(entry) {
                    *waker = Some((connection, entry));
                    continue;
                }
                let transfer = Duration::from_secs_f64(entry.bytes as f64 / bytes_per_second as f64);
                link_free = link_free.max(now).after(transfer);
                longest = longest.max(link_free.since(now) + round_trip);
                in_flight.push_back((link_free.after(round_trip), now, connection, entry));
                next.push_back((connection, window.enter(entry.bytes, false, horizon, now)));
            }

            let (at, admitted_at, connection, entry) =
                in_flight.pop_front().expect("an empty window admits a request");
            now = at;
            drained[connection] += entry.bytes;
            window.record_drained(horizon.credit(entry.bytes, now.since(admitted_at)), horizon, now);
            window.leave(entry, |admitted| next.push_back(admitted));
        }
        (drained, longest)
    }

    #[test]
    fn the_window_fills_any_link_and_drains_within_two_seconds() {
        for (rate, size) in [(2 * MB, 10_000), (2 * MB, MB), (100 * MB, MB / 2), (3000 * MB, 8 * MB)] {
            for (connections, round_trip_ms) in [(1, 1), (1, 200), (30, 20), (1000, 1)] {
                let (drained, longest) =
                    saturate(rate, Duration::from_millis(round_trip_ms), &vec![size; connections]);

                let share = drained.iter().sum::<usize>() * 100 / (40 * rate);
                let case = format!("{rate} B/s, {connections} x {size} B, {round_trip_ms} ms");
                assert!(share >= 90, "{case}: {share} % of the link");
                assert!(longest <= Duration::from_secs(2), "{case}: {longest:?}");
            }
        }
    }

    #[test]
    fn commits_that_acknowledge_the_whole_window_do_not_inflate_it() {
        let (mut window, mut now, mut commit_time) =
            (ProduceWindow::<()>::default(), Instant(0), Duration::ZERO);
        for _ in 0..50 {
            commit_time = Duration::from_secs_f64(window.limit as f64 / MB as f64);
            now = now.after(commit_time);
            window.record_drained(HORIZON.credit(window.limit, commit_time), HORIZON, now);
        }

        assert!((500..1000).contains(&commit_time.as_millis()), "{commit_time:?}");
    }

    #[test]
    fn small_requests_do_not_starve_a_large_one() {
        let (drained, _) = saturate(2 * MB, Duration::ZERO, &[[10_000; 200].as_slice(), &[100_000]].concat());

        assert!(drained[200] * 2 > drained[100], "{} against {}", drained[200], drained[100]);
    }

    #[test]
    fn light_producers_pass_a_full_window_within_their_own_limit() {
        let mut window = ProduceWindow::<()>::default();
        let mut is_held = |bytes, is_light| {
            let entry = window.enter(bytes, is_light, HORIZON, Instant(0));
            window.held(entry).is_some()
        };

        assert!(!is_held(50 * MB, false));
        assert!(is_held(1, false));
        assert!(!is_held(LIGHT_BYTES_MAX, true));
        assert!(is_held(1, true));
    }

    #[test]
    fn a_request_that_gives_up_frees_no_capacity() {
        let mut window = ProduceWindow::<()>::default();
        let [first, second, third] = [(); 3].map(|()| window.enter(MB, false, HORIZON, Instant(0)));

        window.leave(second, drop);
        assert!(window.held(third).is_some());

        window.leave(first, drop);
        assert!(window.held(third).is_none());
    }
}
