//! What do two replicas add to a relaxed record where no broker does anything? Three threads on one CPU take it from a socket, write
//! it to the page cache and pass it on, as `perf/cluster --promise relaxed` has three brokers do: the floor of that ratio.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use base::io::BLOCK;
use benches::on_core::quantile_us;
use benches::real_dir;
use rustix::thread::{CpuSet, sched_setaffinity};

const ROUNDS: usize = 7;
const RECORDS: usize = 1000;

/// 500 records a second.
const PAUSE: Duration = Duration::from_millis(2);

/// A request with a record of 1 KiB, and its answer.
const REQUEST: usize = 1150;
const ANSWER: usize = 66;

fn stay_on(cpu: usize) {
    let mut only = CpuSet::new();
    only.set(cpu);
    sched_setaffinity(None, &only).expect("CPUs 0 and 1");
}

/// A thread on CPU 0 that answers each request once its followers have; with a directory it writes a block there first. The way to
/// it, and how long its writes took.
fn node(dir: Option<&Path>, mut followers: Vec<TcpStream>) -> (TcpStream, thread::JoinHandle<Vec<Duration>>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let client = TcpStream::connect(listener.local_addr().expect("its address")).expect("loopback");
    let (mut served, _) = listener.accept().expect("the client");
    [&client, &served].iter().for_each(|end| end.set_nodelay(true).expect("TCP"));
    let mut file = dir.map(|dir| tempfile::tempfile_in(dir).expect("a file"));
    // As a recycled journal, it has its pages.
    for _ in 0..RECORDS {
        file.iter_mut().for_each(|file| file.write_all(&[0; BLOCK]).expect("room"));
    }
    let serve = move || {
        stay_on(0);
        let (mut block, mut writes) = ([0; BLOCK], Vec::with_capacity(RECORDS));
        while served.read_exact(&mut block[..REQUEST]).is_ok() {
            let began = Instant::now();
            file.iter()
                .for_each(|file| file.write_all_at(&block, (writes.len() * BLOCK) as u64).expect("room"));
            writes.push(began.elapsed());
            followers.iter_mut().for_each(|to| to.write_all(&block[..REQUEST]).expect("a follower"));
            followers.iter_mut().for_each(|from| from.read_exact(&mut block[..ANSWER]).expect("its answer"));
            served.write_all(&block[..ANSWER]).expect("the client");
        }
        writes
    };
    (client, thread::spawn(serve))
}

/// Medians in µs: of requests to a node, and of its writes.
fn medians(dir: Option<&Path>, followers: usize, pause: Duration) -> (f64, f64) {
    let (mut to, leader) = node(dir, (0..followers).map(|_| node(dir, Vec::new()).0).collect());
    let mut ask = |_| {
        thread::sleep(pause);
        let began = Instant::now();
        to.write_all(&[1; REQUEST]).and_then(|()| to.read_exact(&mut [0; ANSWER])).expect("an answer");
        began.elapsed()
    };
    let request = quantile_us((0..RECORDS).map(&mut ask), 0.5);
    drop(to);
    (request, quantile_us(leader.join().expect("it ends"), 0.5))
}

fn main() {
    stay_on(1);
    let dir = real_dir();
    let mut ratios = Vec::new();
    for _ in 0..ROUNDS {
        let (round_trip, _) = medians(None, 0, Duration::ZERO);
        let (alone, _) = medians(Some(dir.path()), 0, PAUSE);
        let (three, write) = medians(Some(dir.path()), 2, PAUSE);
        println!(
            "p50 alone {alone:.0} µs, three {three:.0} µs, a write {write:.0} µs, a round trip {round_trip:.0} µs"
        );
        ratios.push((three - alone) / (write + round_trip));
    }
    ratios.sort_by(f64::total_cmp);
    let (least, median, most) = (ratios[0], ratios[ROUNDS / 2], ratios[ROUNDS - 1]);
    println!("added p50, times a write and a round trip: {median:.2} (rounds: {least:.2} to {most:.2})");
}
