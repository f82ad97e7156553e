//! The system calls that a command may not make.
//!
//! The list has calls that no mapper needs and that attacks use. Calls that are newer than this
//! list fail as if the kernel did not have them, and libraries then use another way. This also
//! blocks the alternative, higher numbers that some kernels have for the same calls (x32).

use std::collections::BTreeMap;
use std::io;

use libc::{SYS_clone, SYS_clone3, SYS_socket, SYS_socketpair, c_long};
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule, TargetArch, apply_filter, sock_filter,
};

/// These fail with "not permitted".
const REFUSED: &[c_long] = &[
    // Other processes, and the keys that the kernel stores for them.
    libc::SYS_ptrace,
    libc::SYS_process_vm_readv,
    libc::SYS_process_vm_writev,
    libc::SYS_process_madvise,
    libc::SYS_pidfd_getfd,
    libc::SYS_kcmp,
    libc::SYS_add_key,
    libc::SYS_request_key,
    libc::SYS_keyctl,
    // Objects that outlive their processes, and are not counted against any limit.
    libc::SYS_shmget,
    libc::SYS_msgget,
    libc::SYS_semget,
    libc::SYS_mq_open,
    // Other views of the system: namespaces and mounts.
    libc::SYS_unshare,
    libc::SYS_setns,
    libc::SYS_mount,
    libc::SYS_umount2,
    libc::SYS_pivot_root,
    libc::SYS_chroot,
    libc::SYS_open_tree,
    libc::SYS_move_mount,
    libc::SYS_fsopen,
    libc::SYS_fsconfig,
    libc::SYS_fsmount,
    libc::SYS_fspick,
    libc::SYS_mount_setattr,
    libc::SYS_name_to_handle_at,
    libc::SYS_open_by_handle_at,
    libc::SYS_fanotify_init,
    // Programs in the kernel, and ways around this filter.
    libc::SYS_bpf,
    libc::SYS_perf_event_open,
    libc::SYS_userfaultfd,
    libc::SYS_io_uring_setup,
    libc::SYS_io_uring_enter,
    libc::SYS_io_uring_register,
    // Settings of the machine.
    libc::SYS_init_module,
    libc::SYS_finit_module,
    libc::SYS_delete_module,
    libc::SYS_kexec_load,
    libc::SYS_reboot,
    libc::SYS_swapon,
    libc::SYS_swapoff,
    libc::SYS_acct,
    libc::SYS_syslog,
    libc::SYS_quotactl,
    libc::SYS_quotactl_fd,
    libc::SYS_settimeofday,
    libc::SYS_clock_settime,
    libc::SYS_clock_adjtime,
    libc::SYS_adjtimex,
    libc::SYS_sethostname,
    libc::SYS_setdomainname,
    libc::SYS_vhangup,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_iopl,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_ioperm,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_modify_ldt,
];

/// These fail as if the kernel did not have them, because libraries then use another call. A filter
/// cannot read the flags of `clone3`.
const ABSENT: &[c_long] = &[SYS_clone3];

/// The first system call number that this list does not cover. It and all higher ones are blocked.
const FIRST_UNKNOWN: u32 = 467;

/// `CLONE_NEWNS`, `NEWCGROUP`, `NEWUTS`, `NEWIPC`, `NEWUSER`, `NEWPID`, `NEWNET`.
const NEW_NAMESPACES: [i32; 7] = [
    libc::CLONE_NEWNS,
    libc::CLONE_NEWCGROUP,
    libc::CLONE_NEWUTS,
    libc::CLONE_NEWIPC,
    libc::CLONE_NEWUSER,
    libc::CLONE_NEWPID,
    libc::CLONE_NEWNET,
];

/// Socket families for the network.
const NETWORK: [i32; 3] = [libc::AF_INET, libc::AF_INET6, libc::AF_NETLINK];

/// The bits of a socket's type that are not flags.
const TYPE_MASK: u64 = 0xf;

/// The sockets that a command may make. It can always have connected pairs of streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Sockets {
    pub network: bool,
    /// Unless Landlock prevents it, Unix sockets lead to services of this machine, which could do
    /// forbidden things for a command.
    pub unix: bool,
}

/// Whether a command may truncate files that it has not opened for writing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Truncation {
    /// Something else protects files that are not the command's.
    Allowed,
    /// All such calls are refused, even for the command's own files, because a filter cannot read
    /// paths. A command can still open a file for writing and truncate it then.
    Refused,
}

/// Blocks these calls for this thread and everything that it starts, permanently.
pub(super) fn restrict(sockets: Sockets, truncation: Truncation) -> io::Result<()> {
    for program in [refused(sockets, truncation)?, absent(truncation)?] {
        apply_filter(&program).map_err(io::Error::other)?;
    }
    Ok(())
}

fn refused(sockets: Sockets, truncation: Truncation) -> io::Result<BpfProgram> {
    let mut rules: BTreeMap<c_long, Vec<SeccompRule>> =
        REFUSED.iter().map(|call| (*call, Vec::new())).collect();
    let mut namespaces = Vec::new();
    for flag in NEW_NAMESPACES {
        let flag = u64::from(flag.cast_unsigned());
        namespaces.push(rule(0, vec![(SeccompCmpOp::MaskedEq(flag), flag)])?);
    }
    rules.insert(SYS_clone, namespaces);
    let network = NETWORK.into_iter().filter(|_| sockets.network);
    let families = network.chain(sockets.unix.then_some(libc::AF_UNIX));
    let others = families.map(|family| (SeccompCmpOp::Ne, u64::from(family.unsigned_abs())));
    let others = Some(Vec::from_iter(others)).filter(|others| !others.is_empty());
    let others = others.map(|others| rule(0, others)).transpose()?;
    rules.insert(SYS_socket, Vec::from_iter(others));
    if !sockets.unix {
        // Such a socket can send to any address, although it is one of a pair.
        let datagrams = [libc::SOCK_DGRAM, libc::SOCK_RAW].map(|kind| {
            let kind = u64::from(kind.unsigned_abs());
            rule(1, vec![(SeccompCmpOp::MaskedEq(TYPE_MASK), kind)])
        });
        rules.insert(
            SYS_socketpair,
            datagrams.into_iter().collect::<Result<_, _>>()?,
        );
    }
    match truncation {
        Truncation::Allowed => {}
        Truncation::Refused => {
            rules.insert(libc::SYS_truncate, Vec::new());
            #[cfg(target_arch = "x86_64")]
            rules.insert(libc::SYS_open, vec![truncates_unwritten(1)?]);
            rules.insert(libc::SYS_openat, vec![truncates_unwritten(2)?]);
        }
    }
    compile(rules, libc::EPERM)
}

/// Makes a rule for opening a file with `O_RDONLY | O_TRUNC`, which truncates it. The flags are in
/// the argument with this index.
fn truncates_unwritten(flags: u8) -> io::Result<SeccompRule> {
    let mask = u64::from((libc::O_ACCMODE | libc::O_TRUNC).unsigned_abs());
    let value = u64::from((libc::O_RDONLY | libc::O_TRUNC).unsigned_abs());
    rule(flags, vec![(SeccompCmpOp::MaskedEq(mask), value)])
}

fn absent(truncation: Truncation) -> io::Result<BpfProgram> {
    let mut rules: BTreeMap<c_long, Vec<SeccompRule>> =
        ABSENT.iter().map(|call| (*call, Vec::new())).collect();
    match truncation {
        Truncation::Allowed => {}
        // A filter cannot read the flags of this call.
        Truncation::Refused => {
            rules.insert(libc::SYS_openat2, Vec::new());
        }
    }
    let named = compile(rules, libc::ENOSYS)?;
    let code = |bits: u32| u16::try_from(bits).map_err(io::Error::other);
    let statement = |bits: u32, k: u32| {
        Ok::<_, io::Error>(sock_filter {
            code: code(bits)?,
            jt: 0,
            jf: 0,
            k,
        })
    };
    // The call's number is the first field that a filter reads.
    let mut program = vec![
        statement(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0)?,
        sock_filter {
            jf: 1,
            ..statement(libc::BPF_JMP | libc::BPF_JGE | libc::BPF_K, FIRST_UNKNOWN)?
        },
        statement(
            libc::BPF_RET | libc::BPF_K,
            libc::SECCOMP_RET_ERRNO | libc::ENOSYS.unsigned_abs(),
        )?,
    ];
    program.extend(named);
    Ok(program)
}

/// Makes a rule that matches if the argument with this index meets all conditions.
fn rule(argument: u8, conditions: Vec<(SeccompCmpOp, u64)>) -> io::Result<SeccompRule> {
    let conditions = conditions
        .into_iter()
        .map(|(operator, value)| {
            SeccompCondition::new(argument, SeccompCmpArgLen::Dword, operator, value)
        })
        .collect::<Result<_, _>>()
        .map_err(io::Error::other)?;
    SeccompRule::new(conditions).map_err(io::Error::other)
}

fn compile(rules: BTreeMap<c_long, Vec<SeccompRule>>, errno: i32) -> io::Result<BpfProgram> {
    let architecture = TargetArch::try_from(std::env::consts::ARCH).map_err(io::Error::other)?;
    let answer = SeccompAction::Errno(errno.unsigned_abs());
    SeccompFilter::new(rules, SeccompAction::Allow, answer, architecture)
        .and_then(BpfProgram::try_from)
        .map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::net::{TcpListener, UdpSocket};
    use std::os::unix::fs::OpenOptionsExt;
    use std::os::unix::net::{UnixDatagram, UnixStream};

    use super::*;

    /// Runs in a thread of its own, because the filter cannot be removed.
    fn restricted<T: Send + 'static>(
        network: bool,
        truncation: Truncation,
        act: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let restricted = std::thread::spawn(move || {
            let unix = false;
            restrict(Sockets { network, unix }, truncation).unwrap();
            act()
        });
        restricted.join().unwrap()
    }

    #[test]
    fn only_those_who_may_have_a_network_get_its_sockets() {
        let kinds = || {
            [
                TcpListener::bind("127.0.0.1:0").map(drop),
                UdpSocket::bind("[::]:0").map(drop),
                UnixDatagram::unbound().map(drop),
                UnixStream::pair().map(drop),
            ]
            .map(|made| made.map_err(|error| error.kind()))
        };
        let refused = Err(io::ErrorKind::PermissionDenied);
        assert_eq!(
            restricted(false, Truncation::Allowed, kinds),
            [refused, refused, refused, Ok(())]
        );
        let [tcp, _, unix, pair] = restricted(true, Truncation::Allowed, kinds);
        assert_eq!([tcp, unix, pair], [Ok(()), refused, Ok(())]);
    }

    #[test]
    fn unix_sockets_bring_no_network_and_without_them_no_pair_can_send_elsewhere() {
        let made = |unix| {
            let kinds = std::thread::spawn(move || {
                let network = false;
                restrict(Sockets { network, unix }, Truncation::Allowed).unwrap();
                [
                    UnixDatagram::unbound().is_ok(),
                    UnixDatagram::pair().is_ok(),
                    TcpListener::bind("127.0.0.1:0").is_ok(),
                ]
            });
            kinds.join().unwrap()
        };
        assert_eq!(made(true), [true, true, false]);
        assert_eq!(made(false), [false; 3]);
    }

    #[test]
    fn threads_and_processes_start_as_ever() {
        let ended = restricted(false, Truncation::Refused, || {
            std::thread::spawn(|| std::process::Command::new("/bin/true").status())
                .join()
                .unwrap()
        });
        assert!(ended.unwrap().success());
    }

    #[test]
    fn only_who_opens_a_file_for_writing_truncates_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), "text").unwrap();
        let path = file.path().to_owned();
        let refused = restricted(false, Truncation::Refused, move || {
            let mut reading = File::options();
            reading.read(true).custom_flags(libc::O_TRUNC);
            let refused = reading.open(&path).map(drop).map_err(|error| error.kind());
            let kept = fs::read(&path).unwrap();
            File::create(&path).unwrap();
            (refused, kept)
        });
        let expected = Err(io::ErrorKind::PermissionDenied);
        assert_eq!(refused, (expected, b"text".to_vec()));
        assert_eq!(fs::read(file.path()).unwrap(), b"");
    }
}
