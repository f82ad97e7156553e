//! `vivat cluster init` and `vivat cluster identity issue`: commands that need the authority's
//! file, and no running cluster.

use std::path::Path;

use serde_json::json;
use vivat_identity::files::{self, AUTHORITY_FILE};
use vivat_identity::{Authority, Validity};
use vivat_shared::caller::{Principal, Sort};
use vivat_view::failure::Failure;

use crate::access::identity::{self, ADMIN_FILE, unusable_file};
use crate::app::App;
use crate::args::Print;
use crate::args::cluster::{InitArgs, IssueArgs};

/// Makes a cluster's authority and its first administrator.
pub fn init(app: &App, args: &InitArgs) -> Result<(), Failure> {
    let directory = &args.dir;
    if args.keep && directory.join(AUTHORITY_FILE).exists() {
        app.note(&format!("{} has an authority", directory.display()));
        return Ok(());
    }
    if let Some(path) = &args.admin_file {
        check_free(path)?;
    }
    // Comes first, because the password's file may be in this directory too.
    vivat_disk::create_private_dir(directory)
        .map_err(|error| Failure::file("make", directory, &error))?;
    if let Some(path) = &args.party_password {
        let password = format!("{:032x}\n", rand::random::<u128>());
        files::create(path, &password)?;
    }
    let authority = identity::make_authority(directory)?;
    let directory = std::fs::canonicalize(directory)
        .map_err(|error| Failure::file("find", directory, &error))?;
    let admin = identity::admin();
    let admin_file = args.admin_file.clone();
    let admin_file = admin_file.unwrap_or_else(|| directory.join(ADMIN_FILE));
    let validity = Validity::lasting(args.life.0);
    identity::issue(&authority, &admin, validity, &admin_file)?;
    let admin_file = std::fs::canonicalize(&admin_file)
        .map_err(|error| Failure::file("find", &admin_file, &error))?;
    let authority_file = directory.join(AUTHORITY_FILE);
    match app.print {
        Print::Json | Print::Ndjson => {
            return app.json(&json!({
                "authority": authority_file,
                "fingerprint": authority.fingerprint().to_string(),
                "identity": admin_file,
                "name": admin.to_string(),
            }));
        }
        Print::Name => {
            app.data(&format!("{}\n", admin_file.display()))?;
            warn_of_one_disk(app, &directory, &admin_file);
            return Ok(());
        }
        Print::Table | Print::Wide => {}
    }
    app.data(&format!(
        "authority  {}\nidentity   {}  ({admin}, for {})\n",
        authority_file.display(),
        admin_file.display(),
        args.life
    ))?;
    warn_of_one_disk(app, &directory, &admin_file);
    let shown = directory.display();
    app.note(&format!(
        "\nKeep the authority on masters only: whoever has it can impersonate anybody.\n\
         To start a first master on this machine (HOST is its name for others):\n\n  \
         vivat master --id 0 --dir {shown} --listen 0.0.0.0:7070 --raft 0.0.0.0:7071 \\\n    \
         --advertise HOST --peers 0=HOST:7071\n\n\
         And in another terminal:\n\n  \
         export VIVAT_CLUSTER=HOST:7070 VIVAT_IDENTITY={}\n  vivat cluster status",
        admin_file.display()
    ));
    Ok(())
}

/// Warns if the administrator's identity is in the master's directory.
fn warn_of_one_disk(app: &App, directory: &Path, admin_file: &Path) {
    if admin_file.starts_with(directory) {
        app.note(&format!(
            "\nwarning: copy {} to another machine. It is your identity as administrator, and is \
             lost with this disk. `--admin-file` writes it elsewhere from the start.",
            admin_file.display()
        ));
    }
}

/// Checks early that the identity file can be created, so that a failure does not leave an
/// authority without an administrator. An existing file may be the identity for another cluster.
fn check_free(path: &Path) -> Result<(), Failure> {
    if path.exists() {
        let message = format!("{} exists", path.display());
        return Err(Failure::conflict(message).hint("name another file, or move this one away"));
    }
    let parent = path.parent().filter(|parent| *parent != Path::new(""));
    let parent = parent.unwrap_or(Path::new("."));
    let found = std::fs::metadata(parent);
    found.map_err(|error| Failure::file("find", parent, &error))?;
    Ok(())
}

/// Issues an identity with the authority's file.
pub fn issue(app: &App, args: &IssueArgs) -> Result<(), Failure> {
    let authority =
        Authority::load(&args.authority).map_err(|error| unusable_file(&args.authority, error))?;
    let validity = Validity::lasting(args.life.0);
    let key = identity::issue(&authority, &args.who, validity, &args.out)?;
    app.note(&format!(
        "{} is {} for {}",
        args.out.display(),
        args.who,
        args.life
    ));
    let who = Principal::from(&args.who);
    if who.sort != Sort::Master {
        app.note(&format!(
            "Former identities of {who} stay valid: `vivat cluster identity list` shows their \
             keys. To revoke this one later:\n\n  \
             vivat cluster identity revoke {who} --key {key}"
        ));
    }
    Ok(())
}
