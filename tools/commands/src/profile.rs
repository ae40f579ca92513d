//! `ringlog profile`: saves the brokers and security settings of a cluster under a name.

use std::path::PathBuf;

use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use client::address::broker_address;
use client::security::profiles::{ProfileSettings, ProfileStore};
use client::security::redact;
use serde_json::{Value, json};
use text::exit::UsageError;

use super::output::{OutputArgs, OutputFormat, print_json};
use super::table::table;

const ABOUT_SELECTION: &str = "\
Commands use the current profile unless they are given brokers, --profile or
--command-config. `ringlog bench` never uses it.";

/// `ringlog profile`
#[derive(Args, Clone, Debug)]
#[command(after_help = ABOUT_SELECTION)]
pub struct ProfileArgs {
    #[command(subcommand)]
    command: Option<ProfileCommand>,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum ProfileCommand {
    /// List the profiles (default)
    #[command(visible_alias = "ls")]
    List,
    /// Create a profile and make it current
    Create(CreateProfileArgs),
    /// Make a profile current
    Use {
        /// Name of the profile
        name: String,
    },
    /// Print the name of the current profile
    Current,
    /// Show a profile's file and settings, without its secrets
    #[command(visible_alias = "describe")]
    Print {
        /// Name of the profile [default: the current one]
        name: Option<String>,
    },
    /// Change settings of the current profile
    Set {
        /// Client settings; `-X help` lists the names
        #[arg(value_name = "NAME=VALUE", required = true)]
        settings: Vec<String>,
        /// Change this profile instead
        #[arg(long, value_name = "NAME")]
        profile: Option<String>,
    },
    /// Stop using the current profile, without deleting it
    Clear,
    /// Delete a profile
    Delete {
        /// Name of the profile
        name: String,
    },
}

#[derive(Args, Clone, Debug)]
struct CreateProfileArgs {
    /// Name of the profile
    name: String,
    /// Bootstrap brokers, comma-separated
    #[arg(long, short, value_name = "HOST:PORT", value_delimiter = ',', value_parser = broker_address)]
    brokers: Vec<String>,
    /// Client property file to copy the settings from
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Client setting; may be repeated. ${env:NAME} and ${file:PATH} are resolved whenever the profile is used
    #[arg(short = 'X', long = "set", value_name = "NAME=VALUE")]
    settings: Vec<String>,
}

/// Runs `ringlog profile`.
pub fn run(args: &ProfileArgs) -> anyhow::Result<()> {
    let (store, format) = (ProfileStore::of_user()?, args.output.look());
    let message = match args.command.as_ref().unwrap_or(&ProfileCommand::List) {
        ProfileCommand::List => return list(&store, format),
        ProfileCommand::Print { name } => return print(&store, &or_current(&store, name.clone())?, format),
        ProfileCommand::Current => or_current(&store, None)?,
        ProfileCommand::Create(args) => {
            create(&store, args)?;
            format!("created profile {} and made it current", args.name)
        }
        ProfileCommand::Use { name } => {
            store.select(Some(name))?;
            format!("the current profile is {name}")
        }
        ProfileCommand::Set { settings, profile } => {
            let name = or_current(&store, profile.clone())?;
            store.save(&name, &changed(ProfileSettings::read(&store.path(&name)?)?, settings)?)?;
            format!("updated profile {name}")
        }
        ProfileCommand::Clear => {
            store.select(None)?;
            "no profile is current".to_owned()
        }
        ProfileCommand::Delete { name } => {
            store.delete(name)?;
            format!("deleted profile {name}")
        }
    };
    match format {
        OutputFormat::Json => print_json([("current", store.current()?.into())]),
        OutputFormat::Text => println!("{message}"),
    }
    Ok(())
}

fn or_current(store: &ProfileStore, name: Option<String>) -> anyhow::Result<String> {
    name.or(store.current()?).context("no profile is current; select one with `ringlog profile use NAME`")
}

fn changed(mut settings: ProfileSettings, assignments: &[String]) -> Result<ProfileSettings, UsageError> {
    assignments.iter().try_for_each(|assignment| settings.set(assignment)).map_err(UsageError::because)?;
    Ok(settings)
}

fn create(store: &ProfileStore, args: &CreateProfileArgs) -> anyhow::Result<()> {
    let name = &args.name;
    ensure!(
        !store.names()?.contains(name),
        "profile {name} already exists; change it with `ringlog profile set`"
    );
    let copied = args.command_config.as_deref().map(ProfileSettings::read).transpose()?;
    let mut settings = changed(copied.unwrap_or_default(), &args.settings)?;
    if !args.brokers.is_empty() {
        settings.set(&format!("bootstrap.servers={}", args.brokers.join(",")))?;
    }
    store.save(name, &settings)?;
    store.select(Some(name))
}

fn list(store: &ProfileStore, format: OutputFormat) -> anyhow::Result<()> {
    let current = store.current()?;
    let (mut rows, mut objects) = (Vec::new(), Vec::new());
    for name in store.names()? {
        // A malformed profile must not hide the others.
        let settings = store.path(&name).and_then(|path| ProfileSettings::read(&path));
        let settings = settings.inspect_err(|error| eprintln!("ringlog: {error:#}")).unwrap_or_default();
        let mark = if current.as_ref() == Some(&name) { "*" } else { "" };
        objects.push(json!({"name": name, "brokers": settings.brokers()}));
        rows.push(vec![mark.to_owned(), name, settings.brokers().unwrap_or("-").to_owned()]);
    }
    match format {
        OutputFormat::Json => print_json([("current", current.into()), ("profiles", objects.into())]),
        OutputFormat::Text => print!("{}", table(&["CURRENT", "NAME", "BROKERS"], &rows)),
    }
    Ok(())
}

fn print(store: &ProfileStore, name: &str, format: OutputFormat) -> anyhow::Result<()> {
    let path = store.path(name)?;
    let settings = ProfileSettings::read(&path)?;
    let shown = settings.redacted().map(|(name, value)| (name, redact::text(value)));
    if format.is_json() {
        let settings: Value = shown.collect();
        print_json([("name", name.into()), ("path", path.to_string_lossy().into()), ("settings", settings)]);
    } else {
        let rows: Vec<_> = shown.map(|(name, value)| vec![name.into(), value]).collect();
        print!("{}\n\n{}", path.display(), table(&["NAME", "VALUE"], &rows));
    }
    Ok(())
}
