//! Identifies the machine whose files this process sees.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;
use std::sync::OnceLock;

use vivat_shared::job::HostIdentity;

/// The macOS tool that prints kernel properties.
const SYSCTL: &str = "/usr/sbin/sysctl";

/// Returns the boot id and mount namespace of this process. Two processes with the same identity
/// see the same files at the same paths. If the system doesn't provide these, the identity is
/// random, so that a plain path is never mistaken for one on another machine.
#[must_use]
pub fn identity() -> HostIdentity {
    static IDENTITY: OnceLock<HostIdentity> = OnceLock::new();
    IDENTITY
        .get_or_init(|| {
            read()
                .or_else(|| boot_told_by(SYSCTL))
                .unwrap_or_else(|| HostIdentity(format!("process-{:032x}", rand::random::<u128>())))
        })
        .clone()
}

fn read() -> Option<HostIdentity> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let boot = boot.trim();
    if boot.is_empty() {
        return None;
    }
    // `stat` follows the link to the namespace, whose inode identifies it.
    let mounts = fs::metadata("/proc/self/ns/mnt").ok()?.ino();
    Some(HostIdentity(format!("{boot}/{mounts}")))
}

/// Returns the boot id on macOS, where all processes see the same files.
fn boot_told_by(sysctl: &str) -> Option<HostIdentity> {
    let told = Command::new(sysctl)
        .args(["-n", "kern.bootsessionuuid"])
        .output()
        .ok()?;
    let boot = String::from_utf8(told.stdout).ok()?;
    let is_known = told.status.success() && !boot.trim().is_empty();
    is_known.then(|| HostIdentity(boot.trim().to_owned()))
}

/// Returns the machine's own name.
pub fn host_name() -> String {
    let system = rustix::system::uname();
    system.nodename().to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_is_that_of_the_machine_at_every_call() {
        assert_eq!(identity(), identity());
        assert!(!identity().0.is_empty());
        assert!(!identity().0.starts_with("process-"), "{:?}", identity());
    }

    #[test]
    fn boot_is_what_sysctl_prints() {
        // It prints its last argument.
        let told = boot_told_by("/bin/echo");
        assert_eq!(told, Some(HostIdentity("kern.bootsessionuuid".to_owned())));
        assert_eq!(boot_told_by("/no/such"), None);
    }
}
