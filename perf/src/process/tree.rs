//! Process trees, read from `/proc`.

use std::fs;

use nix::sys::signal::Signal;
use procfs_core::FromRead;
use procfs_core::process::Stat;

/// A process, identified by pid and start time because pids are reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) pid: u32,
    parent: u32,
    group: u32,
    /// Clock ticks since the machine started.
    pub(super) started: u64,
}

/// The leader, its process group and all descendants: leader first, then by process ID.
pub(super) fn process_tree(leader: u32) -> Vec<Member> {
    let (mut others, mut members) = (processes(), Vec::<Member>::new());
    while let Some(index) = others.iter().position(|it| {
        it.pid == leader
            || it.group == leader
            || members.iter().any(|member| member.pid == it.parent)
    }) {
        members.push(others.swap_remove(index));
    }
    members.sort_by_key(|member| (member.pid != leader, member.pid));
    members
}

/// Kills the members that are still running, skipping reused pids.
pub(super) fn kill_survivors(members: &[Member]) {
    for member in members
        .iter()
        .filter(|it| started(it.pid) == Some(it.started))
    {
        _ = super::signal(member.pid, Signal::SIGKILL);
    }
}

/// The start time of a live process.
pub(super) fn started(pid: u32) -> Option<u64> {
    read(pid).map(|member| member.started)
}

fn processes() -> Vec<Member> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let numbers = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    numbers.filter_map(read).collect()
}

/// `None` if the process does not exist or is a zombie.
fn read(pid: u32) -> Option<Member> {
    let stat = Stat::from_file(format!("/proc/{pid}/stat")).ok()?;
    (stat.state != 'Z').then_some(Member {
        pid,
        parent: stat.ppid.try_into().ok()?,
        group: stat.pgrp.try_into().ok()?,
        started: stat.starttime,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader};
    use std::os::unix::process::CommandExt;
    use std::process::{Command, Stdio};

    #[test]
    fn orphaned_descendants_are_killed() {
        // The shell starts a long-running child, prints its pid and waits.
        let mut shell = Command::new("sh")
            .args(["-c", "sleep 60 & echo $!; wait"])
            .stdout(Stdio::piped())
            .process_group(0)
            .spawn()
            .expect("there is a shell");
        let mut line = String::new();
        let stdout = shell.stdout.take().expect("stdout is piped");
        BufReader::new(stdout)
            .read_line(&mut line)
            .expect("the shell prints a pid");
        let sleep = line.trim().parse::<u32>().expect("the shell prints a pid");
        let members = process_tree(shell.id());
        let pids = members.iter().map(|member| member.pid).collect::<Vec<_>>();
        assert_eq!(pids[0], shell.id());
        assert!(pids.contains(&sleep), "{pids:?} with {sleep}");
        assert!(!pids.contains(&std::process::id()));

        shell.kill().expect("it runs");
        shell.wait().expect("it was killed");
        assert!(started(sleep).is_some(), "the child outlives its parent");
        kill_survivors(&members);
        while started(sleep).is_some() {
            std::thread::yield_now();
        }
    }

    #[test]
    fn a_reused_pid_is_not_killed() {
        let own = std::process::id();
        let mut member = read(own).expect("this process runs");
        member.started -= 1;
        // A wrong kill would end this test process.
        kill_survivors(&[member]);
    }
}
