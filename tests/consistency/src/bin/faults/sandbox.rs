//! The namespaces that contain a whole run.
//!
//! The program starts itself again, as the first process of new namespaces for processes, mounts and the network. That network has no
//! link to the outside. When the first process ends, the kernel ends all others, and removes their mounts and links. So there is
//! nothing to clean up, however the run ends.

use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode, Stdio};
use std::{env, fs, io, process, thread};

use crate::system::{Outcome, execute, succeed};

/// The directory with the files of all servers. It exists only inside.
pub const FILES: &str = "/run/servers";

/// The environment variable that marks the process inside.
const INSIDE: &str = "QUORATE_INSIDE_SANDBOX";

/// The exit code of a skipped test, as in Automake.
const SKIPPED: u8 = 77;

/// Uses each program and each feature of the kernel that a run needs.
const PROBE: &str = "mount -t tmpfs none /run && ip netns add probe && nsenter --net=/run/netns/probe true \
    && ip link add name probe type bridge && ip link add name near type veth peer name far \
    && nft 'add table bridge t; add chain bridge t c { type filter hook forward priority 0; }' \
    && nft 'add rule bridge t c numgen random mod 100 < 50 drop'";

pub fn is_inside() -> bool {
    process::id() == 1 && env::var_os(INSIDE).is_some()
}

/// Runs this program with the same arguments in new namespaces, and returns its exit code.
pub fn run_inside() -> Outcome<ExitCode> {
    if let Err(error) = succeed(unshare().args(["sh", "-c", PROBE])) {
        let error = error.to_string();
        let reason = error.rsplit_once("\": ").map_or(&*error, |(_command, reason)| reason);
        println!(
            "SKIPPED: real processes need Linux namespaces, util-linux, iproute2 and nftables: {reason}"
        );
        return Ok(ExitCode::from(SKIPPED));
    }
    let mut command = unshare();
    command.arg(env::current_exe()?).args(env::args_os().skip(1)).env(INSIDE, "1");
    // With a process group of their own, the servers do not receive Ctrl-C, which the run would report as a failure.
    let mut child = command.process_group(0).stdin(Stdio::piped()).spawn()?;
    let _open_while_this_process_lives = child.stdin.take();
    Ok(if child.wait()?.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Creates [`FILES`], and makes this process end with the one outside.
pub fn prepare() -> Outcome {
    thread::spawn(|| {
        let _closed = io::copy(&mut io::stdin(), &mut io::sink());
        process::exit(1);
    });
    execute("mount -t tmpfs none /run")?;
    Ok(fs::create_dir(FILES)?)
}

fn unshare() -> Command {
    let mut command = Command::new("unshare");
    if !rustix::process::geteuid().is_root() {
        command.args(["--user", "--map-root-user"]);
    }
    command.args(["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    // Only root has `ip` and `nft` in its usual path.
    command.env("PATH", format!("{}:/usr/sbin:/sbin", env::var("PATH").unwrap_or_default()));
    command
}
