"""Runs a program with the restrictions of a container: `python confine.py OPTIONS -- PROGRAM ARGUMENTS`."""

import argparse
import ctypes
import errno
import os
import resource
import sys

IO_URING = ["io_uring_setup", "io_uring_enter", "io_uring_register"]

# A subset of what Docker's default seccomp profile allows without capabilities, so what runs with it runs there.
# That profile answers other calls with EPERM, and clone3 with ENOSYS.
DOCKER_ALLOWS = """
    accept accept4 access arch_prctl bind brk chdir chmod chown clock_getres clock_gettime clock_nanosleep clone close
    close_range connect copy_file_range dup dup2 dup3 epoll_create1 epoll_ctl epoll_pwait epoll_pwait2 epoll_wait
    eventfd2 execve exit exit_group faccessat faccessat2 fadvise64 fallocate fchmod fchmodat fchown fchownat fcntl
    fdatasync flock fstat fstatfs fsync ftruncate futex getcpu getcwd getdents64 getegid geteuid getgid getpeername
    getpid getppid getpriority getrandom getrlimit getrusage getsockname getsockopt gettid gettimeofday getuid ioctl
    ioprio_set kill link linkat listen lseek lstat madvise membarrier mkdir mkdirat mmap mprotect mremap munmap
    nanosleep newfstatat open openat pipe2 poll ppoll prctl pread64 prlimit64 pwrite64 read readahead readlink
    readlinkat readv recvfrom recvmmsg recvmsg rename renameat renameat2 restart_syscall rmdir rseq rt_sigaction
    rt_sigprocmask rt_sigreturn sched_getaffinity sched_getattr sched_getparam sched_getscheduler sched_setaffinity
    sched_setattr sched_setscheduler sched_yield sendfile sendmmsg sendmsg sendto set_robust_list set_tid_address
    setpriority setrlimit setsockopt shutdown sigaltstack socket socketpair stat statfs statx sync_file_range sysinfo
    tgkill time umask uname unlink unlinkat utimensat wait4 waitid write writev
"""

ALLOW, ERRNO, KILL_PROCESS = 0x7FFF0000, 0x00050000, 0x80000000
PR_CAPBSET_DROP, CAPABILITIES = 24, 64


def confine(broker, *options):
    """Makes a broker that is not yet started run with these options."""
    command = broker.command
    broker.command = lambda: [sys.executable, __file__, *options, "--", *command()]
    return broker


def install_filter(seccomp, default, rules):
    seccomp.seccomp_init.restype = ctypes.c_void_p
    context = ctypes.c_void_p(seccomp.seccomp_init(ctypes.c_uint32(default)))
    for name, action in rules.items():
        # Negative for a call that this architecture does not have.
        number = seccomp.seccomp_syscall_resolve_name(name.encode())
        if number >= 0:
            assert seccomp.seccomp_rule_add_array(context, ctypes.c_uint32(action), number, 0, None) == 0, name
    assert seccomp.seccomp_load(context) == 0


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--docker", action="store_true", help="Docker's default seccomp rules")
    parser.add_argument("--refuse", nargs="+", default=[], help="system calls that fail with EPERM")
    parser.add_argument("--kill", nargs="+", default=[], help="system calls that end the process")
    parser.add_argument("--memlock", type=int, help="limit on locked memory, bytes")
    parser.add_argument("--root", help="root directory")
    parser.add_argument("--user", type=int, help="user and group ID")
    parser.add_argument("command", nargs="+")
    options = parser.parse_args()
    seccomp, libc = ctypes.CDLL("libseccomp.so.2"), ctypes.CDLL(None)
    if options.memlock is not None:
        resource.setrlimit(resource.RLIMIT_MEMLOCK, (options.memlock, options.memlock))
    if options.root:
        os.chroot(options.root)
        os.chdir("/")
    # This fails without capabilities, and then there are none to drop.
    for capability in range(CAPABILITIES):
        libc.prctl(PR_CAPBSET_DROP, ctypes.c_ulong(capability), 0, 0, 0)
    if options.user is not None:
        os.setgroups([])
        os.setgid(options.user)
        os.setuid(options.user)
    refused = ERRNO | errno.EPERM
    if options.docker:
        install_filter(seccomp, refused, dict.fromkeys(DOCKER_ALLOWS.split(), ALLOW) | {"clone3": ERRNO | errno.ENOSYS})
    else:
        rules = dict.fromkeys(options.refuse, refused) | dict.fromkeys(options.kill, KILL_PROCESS)
        install_filter(seccomp, ALLOW, rules)
    os.execv(options.command[0], options.command)


if __name__ == "__main__":
    main()
