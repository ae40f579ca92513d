//! A disk that fails on demand. An image file is served through an nbdkit filter, exposed as a file again with FUSE,
//! attached to a loop device and mounted as ext4.

#![allow(dead_code, reason = "each test file uses only part of this module")]

use std::fs;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

pub(crate) const DISK_BYTES: u64 = 256 << 20;

/// Timeout for each layer of the disk to become available.
const PATIENCE: Duration = Duration::from_secs(20);

/// The kind of fault that the disk can inject.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    /// Reads or writes fail on demand.
    Errors,
    /// All I/O hangs on demand.
    Hang,
    /// Unflushed writes are lost in a simulated power cut.
    PowerLoss,
}

/// A fault-injecting disk. Its layers are torn down in reverse order on drop.
pub(crate) struct Rig {
    dir: tempfile::TempDir,
    fault: Fault,
    nbdkit: Option<Child>,
    fuse: Option<Child>,
    device: Option<String>,
    mounted: bool,
}

impl Rig {
    /// Builds a disk whose reads and writes can fail.
    pub(crate) fn build() -> Rig {
        Rig::with(Fault::Errors)
    }

    /// Like [`Rig::build`], but for any kind of fault.
    pub(crate) fn with(fault: Fault) -> Rig {
        Rig::slow(fault, 0)
    }

    /// As [`Rig::with`], for a disk that delays each write.
    pub(crate) fn slow(fault: Fault, write_delay_ms: u32) -> Rig {
        Rig::sized(fault, write_delay_ms, DISK_BYTES)
    }

    /// As [`Rig::slow`], for a disk of `bytes`.
    pub(crate) fn sized(fault: Fault, write_delay_ms: u32, bytes: u64) -> Rig {
        Rig::try_build(fault, write_delay_ms, bytes)
            .expect("this test needs root, loop devices, nbdkit, nbdfuse and e2fsprogs")
    }

    fn try_build(fault: Fault, write_delay_ms: u32, bytes: u64) -> Result<Rig, String> {
        if !rustix::process::geteuid().is_root() {
            return Err("it needs root".to_owned());
        }
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).map_err(|e| e.to_string())?;
        let mut rig = Rig { dir, fault, nbdkit: None, fuse: None, device: None, mounted: false };
        let image = rig.path("image");
        fs::File::create(&image).and_then(|f| f.set_len(bytes)).map_err(|e| e.to_string())?;
        // Only the power cut needs an ext4 journal. Otherwise disable it, because a failed journal write makes ext4
        // permanently read-only, which would hide the broker's own error handling.
        let journal = if fault == Fault::PowerLoss { "has_journal" } else { "^has_journal" };
        run(Command::new("mkfs.ext4").args(["-q", "-F", "-m", "0", "-O", journal]).arg(&image))?;
        let socket = rig.path("socket");
        let nbdkit = Command::new("nbdkit")
            .args(["-f", "-U"])
            .arg(&socket)
            .arg("--filter=delay")
            .args(fault.filters().iter().map(|filter| format!("--filter={filter}")))
            .arg("file")
            .arg(&image)
            .arg(format!("wdelay={write_delay_ms}ms"))
            .args(rig.filter_settings())
            .stderr(Stdio::null())
            .spawn()
            .map_err(|e| format!("nbdkit: {e}"))?;
        rig.nbdkit = Some(nbdkit);
        wait_for("nbdkit's socket", || socket.exists())?;
        let seen = rig.path("disk");
        fs::write(&seen, "").map_err(|e| e.to_string())?;
        let fuse = Command::new("nbdfuse")
            .arg(&seen)
            .arg("--unix")
            .arg(&socket)
            .stderr(Stdio::null())
            .spawn()
            .map_err(|e| format!("nbdfuse: {e}"))?;
        rig.fuse = Some(fuse);
        wait_for("the disk as a file", || fs::metadata(&seen).is_ok_and(|m| m.len() == bytes))?;
        let device = run(Command::new("losetup").args(["-f", "--show", "--direct-io=on"]).arg(&seen))?;
        rig.device = Some(device.trim().to_owned());
        let mount = rig.path("mount");
        fs::create_dir(&mount).map_err(|e| e.to_string())?;
        // By default, ext4's periodic commits would flush the disk every five seconds and hide missing flushes.
        let options = if fault == Fault::PowerLoss { "commit=300" } else { "errors=continue" };
        run(Command::new("mount").args(["-o", options]).arg(device.trim()).arg(&mount))?;
        rig.mounted = true;
        Ok(rig)
    }

    fn filter_settings(&self) -> Vec<String> {
        let file = |name: &str, path: &str| format!("{name}={}", self.path(path).display());
        match self.fault {
            Fault::Errors => vec![
                "error-pwrite=EIO".to_owned(),
                "error-pwrite-rate=100%".to_owned(),
                file("error-pwrite-file", "fail-writes"),
                "error-pread=EIO".to_owned(),
                "error-pread-rate=100%".to_owned(),
                file("error-pread-file", "fail-reads"),
            ],
            Fault::Hang => vec![file("pause-control", "pause")],
            Fault::PowerLoss => vec!["cache=writeback".to_owned()],
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns the path of a data directory on the disk.
    pub(crate) fn data(&self) -> PathBuf {
        self.path("mount").join("data")
    }

    /// Makes all I/O hang until the returned guard is dropped. Create the guard after the process that uses the disk,
    /// so that a failing test drops the guard first: the process cannot exit while its I/O hangs.
    pub(crate) fn hang(&self) -> Hang<'_> {
        self.pause(b"p", b'P');
        Hang { rig: self }
    }

    fn pause(&self, ask: &[u8], answer: u8) {
        let mut control = UnixStream::connect(self.path("pause")).expect("the filter's socket");
        control.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        control.write_all(ask).expect("asked");
        let mut said = [0];
        control.read_exact(&mut said).expect("answered");
        assert_eq!(said[0], answer);
    }

    /// Simulates a power cut by killing nbdkit, which holds the disk's write cache.
    pub(crate) fn cut_power(&mut self) {
        let nbdkit = self.nbdkit.as_mut().expect("it runs");
        nbdkit.kill().expect("SIGKILL");
        nbdkit.wait().expect("its end");
    }

    /// Runs `e2fsck` after a power cut, remounts the file system and returns the data directory. All processes that
    /// used the disk must have exited.
    pub(crate) fn after_power_cut(&mut self) -> PathBuf {
        self.take_down();
        let (image, mount) = (self.path("image"), self.path("mount"));
        let checked = Command::new("e2fsck").arg("-fy").arg(&image).output().expect("e2fsck");
        assert!(
            checked.status.code().is_some_and(|code| code <= 1),
            "{}",
            String::from_utf8_lossy(&checked.stdout)
        );
        run(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(&mount)).expect("mounted again");
        self.mounted = true;
        self.data()
    }

    /// Sets whether all writes fail.
    pub(crate) fn fail_writes(&self, fail: bool) {
        trigger(&self.path("fail-writes"), fail);
    }

    /// Sets whether all reads fail.
    pub(crate) fn fail_reads(&self, fail: bool) {
        trigger(&self.path("fail-reads"), fail);
    }
}

impl Fault {
    fn filters(self) -> &'static [&'static str] {
        match self {
            Fault::Errors => &["error"],
            Fault::Hang => &["pause"],
            Fault::PowerLoss => &["cache"],
        }
    }
}

impl Rig {
    fn take_down(&mut self) {
        if std::mem::take(&mut self.mounted) {
            let _ = run(Command::new("umount").arg("-l").arg(self.path("mount")));
        }
        if let Some(device) = self.device.take() {
            let _ = run(Command::new("losetup").arg("-d").arg(device));
        }
        if let Some(mut fuse) = self.fuse.take() {
            let _ = run(Command::new("umount").arg("-l").arg(self.dir.path().join("disk")));
            let _ = fuse.kill();
            let _ = fuse.wait();
        }
        if let Some(mut nbdkit) = self.nbdkit.take() {
            let _ = nbdkit.kill();
            let _ = nbdkit.wait();
        }
    }
}

/// Guard that keeps the disk hanging until it is dropped.
pub(crate) struct Hang<'a> {
    rig: &'a Rig,
}

impl Drop for Hang<'_> {
    fn drop(&mut self) {
        self.rig.pause(b"r", b'R');
    }
}

impl Drop for Rig {
    fn drop(&mut self) {
        match self.fault {
            Fault::Errors => {
                self.fail_writes(false);
                self.fail_reads(false);
            }
            Fault::Hang | Fault::PowerLoss => {}
        }
        self.take_down();
    }
}

fn trigger(path: &Path, on: bool) {
    if on {
        fs::write(path, "").expect("a trigger");
    } else {
        let _ = fs::remove_file(path);
    }
}

/// Runs a command and returns its standard output, or its error message if it fails.
fn run(command: &mut Command) -> Result<String, String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.output().map_err(|e| format!("{name}: {e}"))?;
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        Err(format!("{name}: {}", String::from_utf8_lossy(&output.stderr).trim()))
    }
}

fn wait_for(what: &str, mut there: impl FnMut() -> bool) -> Result<(), String> {
    let begun = Instant::now();
    while !there() {
        if begun.elapsed() > PATIENCE {
            return Err(format!("{what} did not appear"));
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}
