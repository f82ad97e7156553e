//! `vivat cluster token` and `party`: who may join the cluster.

use std::path::Path;

use serde_json::json;
use vivat_client::LeaderClient;
use vivat_client::enrolment::{NewToken, TokenView};
use vivat_identity::party::PasswordKey;
use vivat_identity::{Fingerprint, JoinToken, Secret};
use vivat_shared::caller::Principal;
use vivat_shared::identity::{Name, Role};
use vivat_view::failure::Failure;
use vivat_view::format;
use vivat_view::quantity::TimeSpan;

use super::members;
use crate::access::joining::read_first_line;
use crate::app::App;
use crate::app::table::{Column, number, text};
use crate::args::admission::{PartyCommand, TokenArgs, TokenCommand};

const COLUMNS: &[Column<TokenView>] = &[
    Column::Usual("TOKEN", |it| text(it.token)),
    Column::Usual("ROLE", |it| text(&it.role)),
    Column::Usual("FOR", |it| match it.name.as_str() {
        "" => text("anyone"),
        name => text(name),
    }),
    Column::Usual("USES LEFT", |it| number(it.uses_left)),
    Column::Usual("LASTS", |it| text(TimeSpan(it.lasts))),
    Column::Usual("STATE", |it| text(&it.state)),
    Column::Usual("AGE", |it| text(format::age(it.created_at_ms))),
];

/// `vivat cluster token ...`
pub async fn token(app: &App, command: TokenCommand) -> Result<(), Failure> {
    let client = app.client()?;
    match command {
        TokenCommand::Create(args) => create(app, &client, &args).await,
        TokenCommand::List => {
            let when_empty = "there are no tokens: `vivat cluster token create` makes one";
            app.list(&client.list_tokens().await?, |it| it, COLUMNS, when_empty)
        }
        TokenCommand::Revoke { token } => {
            client.revoke_token(token).await?;
            app.print_change(
                &json!({"token": token.to_string()}),
                &token.to_string(),
                "revoked",
            )
        }
    }
}

async fn create(app: &App, client: &LeaderClient, args: &TokenArgs) -> Result<(), Failure> {
    let keyring = client.options().transport.keyring().cloned();
    let Some(keyring) = keyring else {
        return Err(
            Failure::usage("a token needs an identity, and you have none").hint(
                "name yours by --identity FILE; `vivat cluster init --dir DIR` makes the first",
            ),
        );
    };
    let (secret, role) = (Secret::random(), args.role());
    let request = NewToken {
        role,
        name: args.id.clone(),
        uses: args.uses,
        ttl: args.ttl.0,
    };
    let token = client.create_token(&secret, &request).await?;
    let masters = client.cluster_status().await?.masters;
    let masters = masters.into_iter().map(|master| master.client_address);
    let made = JoinToken {
        role,
        name: args.id.clone(),
        authority: Fingerprint::of(keyring.current().authority()),
        token,
        secret,
        masters: masters.filter(|address| !address.is_empty()).collect(),
    };
    let shown = made.to_text();
    if app.print.is_json() {
        return app.json(&json!({
            "token_id": token.to_string(),
            "token": shown,
            "role": role.to_string(),
            "uses": args.uses,
            "ttl_ms": u64::try_from(args.ttl.0.as_millis()).unwrap_or(u64::MAX),
        }));
    }
    app.data(&format!("{shown}\n"))?;
    let next = match role {
        Role::Worker => format!("vivat worker --dir DIR --join {shown}"),
        Role::Client(_) => format!("vivat cluster join {shown}"),
        Role::Master => format!("vivat cluster join --dir DIR {shown}"),
    };
    let (uses, ttl) = (args.uses, args.ttl);
    app.note(&format!(
        "\n{token} is valid for {ttl}, uses: {uses}. On the machine that joins, run:\n\n  {next}"
    ));
    if let Some(name) = args.id.clone() {
        let sort = role.into();
        members::note_valid_keys(app, client, &Principal { sort, name }).await;
    }
    Ok(())
}

/// `vivat cluster party ...`
pub async fn party(app: &App, command: PartyCommand) -> Result<(), Failure> {
    let client = app.client()?;
    match command {
        PartyCommand::Set {
            password_file,
            invite,
            initial: false,
        } => set_party(app, &client, &password_file, &invite).await,
        PartyCommand::Set {
            password_file,
            invite,
            initial: true,
        } => {
            // This may run at every start of a pod, and must not undo what an admin has set since.
            let begin = async || {
                let it = client.cluster_status().await?;
                match it.workers_live + it.workers_lost + it.workers_draining + it.workers_stopped {
                    0 => set_party(app, &client, &password_file, &invite).await,
                    _ => Ok(()),
                }
            };
            crate::access::joining::retry_for(std::time::Duration::from_secs(600), begin).await
        }
        PartyCommand::Clear => {
            client.clear_party().await?;
            app.print_change(&json!({"party": null}), "the party", "ended")
        }
        PartyCommand::Show => {
            let invited = client.party().await?;
            if app.print.is_json() {
                let party = invited.map(|invited| json!({"invited": invited}));
                return app.json(&json!({"party": party}));
            }
            app.data(&match invited {
                None => "there is no party: `vivat cluster party set` begins one\n".to_owned(),
                Some(invited) if invited.is_empty() => {
                    "whoever knows the password can join\n".to_owned()
                }
                Some(invited) => format!("invited: {}\n", invited.join(", ")),
            })
        }
    }
}

async fn set_party(
    app: &App,
    client: &LeaderClient,
    password_file: &Path,
    invited: &[Name],
) -> Result<(), Failure> {
    let password = read_first_line(password_file)?;
    let salt: [u8; 16] = rand::random();
    let key = PasswordKey::derive(password.as_bytes(), &salt)?;
    client.set_party(&salt, &key, invited).await?;
    app.print_change(
        &json!({"party": {"invited": invited}}),
        "the party",
        "has a password",
    )
}
