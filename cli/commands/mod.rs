//! One file per command. Each takes the parsed arguments and the [`App`], and returns a [`Failure`]
//! if it fails.

mod cluster;
pub mod completion;
mod config_view;
mod data;
mod describe;
mod dev;
mod each;
mod r#gen;
mod health;
mod job;
mod master;
mod mrjob;
mod node;
mod program;
mod relay;
mod run;
mod schedule;
mod service;
mod share;
#[cfg_attr(lite, path = "../lite/sql.rs")]
mod sql;
mod submit;
mod top;
mod ui;
mod value;
mod worker;

use vivat_view::failure::Failure;

use crate::app::App;
use crate::args::job::JobCommand;
use crate::args::{Command, ConfigCommand, FlagSources};

/// Runs the command.
///
/// # Errors
///
/// Whatever the command failed with.
pub async fn dispatch(app: &App, command: Command, given: &FlagSources<'_>) -> Result<(), Failure> {
    let shows_a_job = matches!(
        command,
        Command::Job {
            command: JobCommand::Show(_)
        }
    );
    if app.prints_toml && !shows_a_job {
        return Err(Failure::usage("only `job show` prints TOML"));
    }
    match command {
        Command::Run(args) => run::run(app, args, given).await,
        Command::Submit(args) => submit::submit(app, args, given).await,
        Command::Sql(args) => sql::sql(app, &args, given).await,
        Command::Each(args) => each::each(app, *args, given).await,
        Command::Describe(args) => describe::describe(app, args).await,
        Command::Mrjob(args) => mrjob::mrjob(app, *args, given).await,
        Command::Job { command } => job::job(app, command, given).await,
        Command::Schedule { command } => schedule::schedule(app, command).await,
        Command::Program { command } => program::program(app, command),
        Command::Dev(args) => dev::dev(app, args).await,
        Command::Master(args) => master::master(app, args).await,
        Command::Worker(args) => worker::worker(app, args).await,
        Command::Health(args) => health::health(app, args).await,
        Command::Service { command } => service::service(app, command),
        Command::Cluster { command } => cluster::cluster(app, command).await,
        Command::Node { command } => node::node(app, command).await,
        Command::Data { command } => data::data(app, command).await,
        Command::Value { command } => value::value(app, command).await,
        Command::Relay { listen } => relay::relay(app, listen).await,
        Command::Ui(args) => ui::ui(app, args).await,
        Command::Top(args) => top::top(app, &args).await,
        Command::Gen { command } => r#gen::run(app, command),
        Command::Config { command } => match command {
            ConfigCommand::View { origin, only } => config_view::view(app, origin, only, given),
        },
        Command::Completion { shell } => completion::completion(app, shell),
        Command::Man { directory } => crate::args::help::write_man_pages(&directory),
    }
}
