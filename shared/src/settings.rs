//! The settings that a worker publishes as labels. Programs, files and the sandbox have labels of
//! their own, see [`crate::commands`] and [`crate::files`].
//!
//! Workers of release 0.1.0 have none of these labels.

/// Prefix of these labels' names, which keeps them apart from labels that owners choose.
pub const PREFIX: &str = "setting.";
/// The hours in which the worker takes work, by its own clock. Missing if it always does.
pub const HOURS_LABEL: &str = "setting.hours";
/// When the worker leaves by itself, as a text for people. Missing if it never does.
pub const LEAVES_LABEL: &str = "setting.leaves";
/// Bytes of memory for records and fetched segments, over all slots.
pub const MEMORY_LABEL: &str = "setting.memory";
/// The worker's room for blocks, in bytes.
pub const DISK_LABEL: &str = "setting.disk";
/// Maximum bytes per second to and from other workers and clients. Missing if there is no limit.
pub const BANDWIDTH_LABEL: &str = "setting.bandwidth";
/// Whether commands that ask for a network get one: [`ON`] or [`OFF`].
pub const COMMAND_NETWORK_LABEL: &str = "setting.command-network";
/// Maximum bytes of memory of one command.
pub const COMMAND_MEMORY_LABEL: &str = "setting.command-memory";
/// Extra files that commands may read, in the format of [`crate::files::OpenFiles`]. Missing if
/// there are none, or too many for a label.
pub const COMMAND_READS_LABEL: &str = "setting.command-reads";
/// [`ON`] if jobs may not use the worker's own credentials. Missing if they may.
pub const KEEPS_CREDENTIALS_LABEL: &str = "setting.keeps-credentials";
/// [`ON`] if the jobs of admins may use all files, and not only those that the worker lists.
pub const ADMIN_FILES_LABEL: &str = "setting.admin-files";
/// [`ON`] if the worker refuses commands for a missing part of the sandbox, but runs those of
/// admins.
pub const ADMIN_COMMANDS_LABEL: &str = "setting.admin-commands";
/// The ids of the worker's user and groups, as `UID:GID:GID...`. Missing up to release 0.5.0.
pub const USER_LABEL: &str = "setting.user";

/// The value of a setting that is on.
pub const ON: &str = "on";
/// The value of a setting that is off.
pub const OFF: &str = "off";
