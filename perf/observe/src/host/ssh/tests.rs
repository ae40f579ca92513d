//! Tests the figures of a synthetic server, and the script on this machine.

use report::sample;

use super::counters::HostCounters;
use super::devices::HostDevices;
use super::history::HostHistory;
use super::*;

/// LVM on RAID on a partition and a multipath NVMe disk, a root disk, and a VLAN on a bond.
const SERVER: &str = "Welcome!\ncpu0 is hot
/sys/block/sda/device\n/sys/block/sdb/device\n/sys/block/nvme0n1/device\n/sys/block/nvme0c0n1/device
/sys/block/dm-0/slaves/md0\n/sys/block/md0/slaves/sdb1\n/sys/block/md0/slaves/nvme0n1\n/sys/block/sdb/sdb1/partition
/sys/class/net/eth0/device\n/sys/class/net/eth1/device
/sys/class/net/bond0/lower_eth0\n/sys/class/net/bond0/lower_eth1\n/sys/class/net/bond0.7/lower_bond0\n";

/// The counters after `s` seconds. Of 96 CPUs, the first 24 are busy and the last loses half of its time. Process 7
/// uses four CPUs. Every disk writes 1.024 MB/s, and every interface sends 2 MB/s.
fn output(s: u64) -> String {
    let cpus = (0..96).map(|cpu| {
        let (busy, stolen) = (if cpu < 24 { 100 * s } else { 0 }, if cpu == 95 { 50 * s } else { 0 });
        format!("/proc/stat:cpu{cpu} {busy} 0 0 {} 0 0 0 {stolen} 0 0\n", 100 * s - busy - stolen)
    });
    let disks = ["dm-0", "md0", "sda", "sdb", "sdb1", "nvme0n1", "nvme0c0n1", "loop0"].into_iter().zip(0..);
    let disks = disks.map(|(name, minor)| {
        format!("/proc/diskstats: 253 {minor} {name} {s} 0 {s}000 0 {s}0 0 {} 0 0 {s}00 0\n", 2_000 * s)
    });
    let interfaces = ["lo", "eth0", "eth1", "bond0", "bond0.7"]
        .map(|name| format!("/proc/net/dev: {name}:{s}000000 0 0 0 0 0 0 0 {}000000 0\n", 2 * s));
    let process = format!(
        "/proc/7/stat:7 (a) b) S 0 0 0 0 0 0 0 0 0 0 {}00 {s}00\n/proc/7/status:VmRSS: 1 kB\n",
        3 * s
    );
    cpus.chain(disks).chain(interfaces).chain([process, format!("/proc/uptime:{s}.00 0\n")]).collect()
}

fn sampler(devices: &str, role: HostRole, seconds: u64) -> HostProbe {
    let host = MonitoredHost { pid: (role != HostRole::Client).then_some(7), ..without_broker("a") };
    let counters = |s| HostCounters::parse(&output(s), host.pid).unwrap();
    let mut history =
        HostHistory { devices: HostDevices::select(devices, &counters(1)), samples: Vec::new() };
    (0..=seconds).chain([seconds]).for_each(|s| history.push(counters(100 + s)));
    HostProbe { host, role, shell: Err(anyhow::anyhow!("closed")), history: Some(history) }
}

fn usage(devices: &str) -> HostUsage {
    sampler(devices, HostRole::Broker, 10).usage().unwrap()
}

fn report(samplers: Vec<HostProbe>) -> RunReport {
    let mut report = sample::run(7).document;
    (report.throughput.wall_s, report.broker.cpu_seconds, report.validity.steal_share) = (10.0, None, None);
    let mut monitor = SshHostProbes { samplers, ..SshHostProbes::default() };
    monitor.finish(Duration::from_secs(10));
    monitor.annotate(&mut report);
    monitor.add_broker_totals(&mut report);
    report.monitoring_notes = monitor.notes(10.0, &[]);
    report
}

#[test]
fn stacked_disks_and_interfaces_are_counted_once() {
    assert_eq!(usage(SERVER).disks, ["nvme0c0n1", "sda", "sdb"]);
    let host = usage(&format!("{SERVER}data-device:{}", 253 << 8));
    assert_eq!(host.disks, ["nvme0c0n1", "sdb"]);
    assert_eq!(
        host.sentence(),
        "a (broker): 25.0 % of 96 CPUs · disk 2.05 MB/s written, 1.02 read · network 2.00 MB/s in, 4.00 out"
    );
    assert_eq!((host.mean.disk_iops, host.mean.disk_busy_share), (Some(22.0), Some(0.1)));
    assert_eq!(host.timeline.iter().map(|interval| interval.rates).collect::<Vec<_>>(), [host.mean; 10]);

    assert_eq!(usage(&format!("{SERVER}/sys/class/net/eth0/lower_eth1")).interfaces, ["eth0"]);
    let container = usage(&SERVER.replace("/device", ""));
    assert_eq!(container.interfaces, ["eth0", "eth1"]);
    assert_eq!(container.mean.disk_iops, None);
}

#[test]
fn steal_time_counts_on_the_cpus_of_a_broker() {
    let steal = |devices, role| report(vec![sampler(devices, role, 10)]).validity.steal_share;
    assert_eq!(steal("", HostRole::Broker), Some(0.25));
    assert_eq!(steal("Cpus_allowed_list:\t0-3,8", HostRole::Broker), Some(0.0));
    assert_eq!(steal("", HostRole::Client), None);
}

#[test]
fn the_busiest_broker_decides_saturation() {
    let broker = |cpus| sampler(&format!("Cpus_allowed_list:\t{cpus}"), HostRole::Broker, 10);
    assert_eq!(report(vec![broker("0-255")]).saturation(), None);
    let mut report = report(vec![broker("0-255"), broker("0-3")]);
    assert_eq!((report.broker.cpu_seconds, report.broker.cpus_available), (Some(80.0), Some(100)));
    assert_eq!(report.saturation().unwrap(), "the broker on a used 100.0 % of 4 CPUs");
    (report.hosts[1].broker_process, report.hosts[1].mean.cpu_share) = (None, 0.95);
    assert_eq!(report.saturation().unwrap(), "broker host a used 95.0 % of 96 CPUs");
}

#[test]
fn samples_after_the_measurement_are_ignored() {
    let report = report(vec![sampler("", HostRole::Broker, 14)]);
    assert_eq!((report.hosts[0].window_s, report.broker.cpu_seconds), (10.0, Some(40.0)));
}

#[test]
fn a_lost_host_gives_a_note_instead_of_too_little_cpu_time() {
    for (seconds, note) in [(0, "was not monitored: closed"), (4, "cover 4.0 s instead of 10.0 s: closed")] {
        let report = report(vec![sampler("", HostRole::Broker, 10), sampler("", HostRole::Broker, seconds)]);
        assert_eq!(report.broker.cpu_seconds, None);
        assert!(report.monitoring_notes.concat().contains(note), "{:?}", report.monitoring_notes);
    }
}

#[test]
fn the_exit_of_a_process_is_noted_unless_a_fault_caused_it() {
    let mut sampler = sampler("", HostRole::Broker, 10);
    let without_process = HostCounters::parse(&output(111), None).unwrap();
    sampler.history.as_mut().unwrap().push(without_process);

    let victim = BrokerHost::Ssh(sampler.host.clone());
    let monitor = SshHostProbes { samplers: vec![sampler], ..SshHostProbes::default() };
    let is_noted = |victims| monitor.notes(11.0, victims).concat().contains("has exited");
    assert_eq!([is_noted(&[]), is_noted(&[&victim])], [true, false]);
}

#[test]
fn a_host_with_several_roles_is_sampled_once() {
    let hosts = roles(&["a", "b", "a"].map(without_broker), &["b", "c", "c"].map(String::from));
    let roles: Vec<_> = hosts.iter().map(|(_, role)| *role).collect();
    assert_eq!(roles, [HostRole::Broker, HostRole::BrokerAndClient, HostRole::Client]);
}

#[test]
fn the_script_samples_this_process() {
    let data_dir = Some("/it's $(missing)".to_string());
    let host = MonitoredHost { pid: Some(std::process::id()), data_dir, ..without_broker("local") };
    let mut sampler = HostProbe::start(host, HostRole::Broker, None);
    while sampler.usage().is_none() {
        sampler.request();
        sampler.await_samples(Instant::now() + Duration::from_secs(60), &AtomicBool::new(false));
        assert!(sampler.shell.is_ok(), "{:?}", sampler.notes(0.0, false));
    }
    assert!(sampler.usage().unwrap().broker_process.is_some());
    assert!(sampler.notes(0.0, false).concat().ends_with("found for /it's $(missing)"));
}
