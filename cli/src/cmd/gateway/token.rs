//! `palisade gateway token`: prints the owner's token, and manages the named tokens in the database.

use anyhow::Result;
use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use palisade_clock::timestamp::rfc3339;
use palisade_gateway::REGISTER_PATH;
use palisade_records::Database;
use palisade_records::tokens::{NamedToken, OWNER_NAME, TokenRole};
use serde::Serialize;

use crate::client::user::actor;
use crate::output::Output;
use crate::shared_options::{CHAIN, DATABASE, DeclareOptions as _};

const TOKEN_SCHEMA: &str = "palisade.gateway-token/1";

#[derive(clap::Subcommand, Debug)]
pub(super) enum TokenCommand {
    /// Create a token for a person or a program, and print it. It is shown only this once.
    #[command(uses = &[CHAIN, DATABASE])]
    Create {
        /// Who holds it. The access log shows this name, and it is never used again.
        name: String,
        /// What it allows: `spend` sends requests, `read` reads records, `delete` erases them, `officer`
        /// reads and erases, `monitor` reads the metrics, and `owner` does all of that.
        #[arg(long, value_parser = role_parser())]
        role: TokenRole,
    },
    /// List the named tokens, without their secrets.
    #[command(uses = &[CHAIN, DATABASE])]
    List,
    /// Revoke a token. All gateways of the database refuse it within a second.
    #[command(uses = &[CHAIN, DATABASE])]
    Revoke {
        /// The name of the token.
        name: String,
    },
}

fn role_parser() -> impl clap::builder::TypedValueParser<Value = TokenRole> {
    PossibleValuesParser::new(TokenRole::ALL.map(TokenRole::name))
        .try_map(|name| name.parse::<TokenRole>())
}

#[derive(Serialize)]
struct TokenDocument<'a> {
    schema: &'static str,
    token: &'a str,
    name: &'a str,
    role: TokenRole,
}

#[derive(Serialize)]
struct TokenListDocument<'a> {
    schema: &'static str,
    tokens: &'a [ListedToken],
}

/// Times are in the form of RFC 3339.
#[derive(Serialize)]
struct ListedToken {
    name: String,
    role: TokenRole,
    created: String,
    revoked: Option<String>,
}

#[derive(Serialize)]
struct RevokedDocument<'a> {
    schema: &'static str,
    name: &'a str,
}

pub(super) fn print_owners(output: Output, token: &str) {
    print_token(output, token, OWNER_NAME, TokenRole::Owner);
}

/// `gateway_url` is known only on a testnet.
pub(super) fn run(
    output: Output,
    database: &Database,
    command: &TokenCommand,
    gateway_url: Option<&str>,
) -> Result<()> {
    match command {
        TokenCommand::Create { name, role } => {
            let token = database.create_token(name, *role, &actor())?;
            print_token(output, &token, name, *role);
            if matches!(role, TokenRole::Read | TokenRole::Officer) {
                let url = gateway_url.unwrap_or("https://GATEWAY");
                output.progress(&format!("next: {name} signs in with it at {url}{REGISTER_PATH}"));
            }
        }
        TokenCommand::List => {
            database.require_existing()?;
            let tokens: Vec<_> = database.tokens()?.into_iter().map(ListedToken::from).collect();
            let document =
                TokenListDocument { schema: "palisade.gateway-tokens/1", tokens: &tokens };
            output.document(&document, || table(&tokens));
        }
        TokenCommand::Revoke { name } => {
            database.require_existing()?;
            database.revoke_token(name, &actor())?;
            let document = RevokedDocument { schema: "palisade.gateway-token-revoked/1", name };
            output.document(&document, || format!("revoked the token {name}"));
        }
    }
    Ok(())
}

fn print_token(output: Output, token: &str, name: &str, role: TokenRole) {
    let document = TokenDocument { schema: TOKEN_SCHEMA, token, name, role };
    output.document(&document, || token.to_owned());
}

fn table(tokens: &[ListedToken]) -> String {
    let Some(longest) = tokens.iter().map(|token| token.name.chars().count()).max() else {
        return "no named tokens; palisade gateway token create NAME --role ROLE".to_owned();
    };
    let width = longest.max("NAME".len());
    let row = |name: &str, role: &str, created: &str, revoked: &str| {
        format!("{name:width$}  {role:7}  {created:20}  {revoked}").trim_end().to_owned()
    };
    let mut rows = vec![row("NAME", "ROLE", "CREATED", "REVOKED")];
    for ListedToken { name, role, created, revoked } in tokens {
        rows.push(row(name, role.name(), created, revoked.as_deref().unwrap_or_default()));
    }
    rows.join("\n")
}

impl From<NamedToken> for ListedToken {
    fn from(NamedToken { name, role, created, revoked }: NamedToken) -> Self {
        Self {
            name,
            role,
            created: rfc3339(created.0 / 1_000),
            revoked: revoked.map(|time| rfc3339(time.0 / 1_000)),
        }
    }
}
