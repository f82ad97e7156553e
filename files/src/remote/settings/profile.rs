//! Reads a profile from the files in `~/.aws`. It does not decide whether the profile is used.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{env, io};

use super::{Origin, ProcessKind, Setting, Settings, values};

/// The variables that name a profile.
const PROFILE_NAMES: [&str; 2] = ["AWS_PROFILE", "AWS_DEFAULT_PROFILE"];
const CONFIG_FILE: &str = "AWS_CONFIG_FILE";
const CREDENTIALS_FILE: &str = "AWS_SHARED_CREDENTIALS_FILE";
const KEY_ID: &str = "aws_access_key_id";
const SECRET_KEY: &str = "aws_secret_access_key";
const IDENTITY_FILE: &str = "web_identity_token_file";
const EXPORT: &str = "run eval \"$(aws configure export-credentials --format env)\" first";

/// The settings below one heading. Those indented below `s3 =` are called `s3.NAME`.
type Section = BTreeMap<String, String>;

/// A profile. The default value has no settings.
#[derive(Default)]
pub(super) struct Profile {
    name: String,
    /// Its sections in the two files. That of the credentials overrides the other.
    config: Section,
    credentials: Section,
    is_chosen: bool,
}

/// The credentials of a profile that Vivat can use.
pub(super) enum ProfileCredentials {
    Keys {
        id: Setting,
        secret: Setting,
        token: Option<Setting>,
    },
    /// The file with the token.
    WebIdentity(Setting),
}

impl Profile {
    /// Reads the profile that the settings name, or else `default`, which need not exist.
    ///
    /// A worker reads a file only if a variable names it or the profile. Otherwise all jobs would
    /// get the personal keys, region and server of whoever has started the worker.
    pub(super) fn read(settings: &Settings, process: ProcessKind) -> Result<Self, String> {
        // AWS's own tools disagree on which of the two wins.
        if let [Some(first), Some(second)] = PROFILE_NAMES.map(|name| settings.get(name))
            && first.value != second.value
        {
            let other = &second.name;
            return Err(format!(
                "{first} and {other} name different profiles: unset one"
            ));
        }
        let named = settings.first(&PROFILE_NAMES);
        let name = named.map_or("default", |named| named.value.as_str());
        let reads_home = process == ProcessKind::Command || named.is_some();
        let read = |variable, usual_name| match settings.get(variable) {
            None if !reads_home => Ok(IniFile::default()),
            file => IniFile::read(file, usual_name),
        };
        let mut config = read(CONFIG_FILE, "config")?;
        let mut credentials = read(CREDENTIALS_FILE, "credentials")?;

        let bare = config.take(name).filter(|_| name == "default");
        let in_config = [config.take(&format!("profile {name}")), bare];
        let in_credentials = credentials.take(name);
        if let Some(named) = named
            && name != "default"
            && in_credentials.is_none()
            && in_config.iter().all(Option::is_none)
        {
            return Err(format!(
                "{named} names a profile that does not exist: correct it, or run `aws configure`"
            ));
        }

        let mut profile = Self {
            name: name.to_owned(),
            config: in_config.into_iter().flatten().flatten().collect(),
            credentials: in_credentials.unwrap_or_default(),
            is_chosen: named.is_some()
                || settings.first(&[CONFIG_FILE, CREDENTIALS_FILE]).is_some(),
        };
        if let Some(services) = profile.get("services") {
            let section = config.take(&format!("services {}", services.value));
            let section =
                section.ok_or_else(|| format!("{services} names a section that does not exist"))?;
            profile.config.extend(section);
        }
        Ok(profile)
    }

    pub(super) fn origin(&self) -> Origin {
        Origin::Profile(self.name.clone())
    }

    /// Returns true if a variable names the profile, or one of its files.
    pub(super) fn is_chosen(&self) -> bool {
        self.is_chosen
    }

    pub(super) fn get(&self, key: &str) -> Option<Setting> {
        self.get_in(&self.credentials, key)
            .or_else(|| self.get_in(&self.config, key))
    }

    fn get_in(&self, section: &Section, key: &str) -> Option<Setting> {
        Some(Setting {
            name: format!("`{key}`"),
            value: section.get(key)?.clone(),
            origin: self.origin(),
        })
    }

    /// Returns its server for a service like `s3`.
    pub(super) fn endpoint(&self, service: &str) -> Option<Setting> {
        self.get(&format!("{service}.endpoint_url"))
            .or_else(|| self.get("endpoint_url"))
    }

    /// Returns an error if it assumes a role with other credentials. That comes before all sources
    /// but the keys in the environment.
    pub(super) fn check_role(&self) -> Result<(), String> {
        if self.get(IDENTITY_FILE).is_some() {
            return Ok(());
        }
        self.refuse(&["role_arn"])
    }

    /// Returns its first credentials in the order of AWS's tools, or an error if Vivat cannot use
    /// those.
    pub(super) fn credentials(&self) -> Result<Option<ProfileCredentials>, String> {
        if let Some(file) = self.get(IDENTITY_FILE) {
            return Ok(Some(ProfileCredentials::WebIdentity(file)));
        }
        self.refuse(&["sso_account_id", "sso_role_name"])?;
        if let Some(keys) = self.keys_in(&self.credentials)? {
            return Ok(Some(keys));
        }
        self.refuse(&["login_session", "credential_process"])?;
        if let Some(keys) = self.keys_in(&self.config)? {
            return Ok(Some(keys));
        }
        // The single sign-on is incomplete, but the user has not meant the machine's role.
        self.refuse(&["sso_session", "sso_start_url"])?;
        Ok(None)
    }

    /// Returns the keys in one file. Keys and tokens of two files would not fit together.
    fn keys_in(&self, section: &Section) -> Result<Option<ProfileCredentials>, String> {
        let get = |key| self.get_in(section, key);
        match (get(KEY_ID), get(SECRET_KEY)) {
            (Some(id), Some(secret)) => {
                let token = get("aws_session_token").or_else(|| get("aws_security_token"));
                Ok(Some(ProfileCredentials::Keys { id, secret, token }))
            }
            (Some(id), None) => Err(format!("{id} needs `{SECRET_KEY}`")),
            (None, Some(secret)) => Err(format!("{secret} needs `{KEY_ID}`")),
            (None, None) => Ok(None),
        }
    }

    /// Returns an error if it has one of these settings, which fetch keys from elsewhere.
    fn refuse(&self, keys: &[&str]) -> Result<(), String> {
        match keys.iter().find(|key| self.get(key).is_some()) {
            Some(key) => Err(format!(
                "{} has `{key}`, which Vivat cannot use: {EXPORT}",
                self.origin()
            )),
            None => Ok(()),
        }
    }
}

#[derive(Default)]
struct IniFile {
    sections: BTreeMap<String, Section>,
}

impl IniFile {
    /// Reads the file that a variable names, or else one in `~/.aws`. A missing one is empty.
    fn read(variable: Option<&Setting>, name: &str) -> Result<Self, String> {
        let usual = format!("~/.aws/{name}");
        let (path, described) = match variable {
            Some(variable) => (&variable.value, format!("the file of {variable}")),
            None => (&usual, usual.clone()),
        };
        let path = match (path.strip_prefix("~/"), env::home_dir()) {
            (Some(below), Some(home)) => home.join(below),
            _ => PathBuf::from(path),
        };
        match values::read_text(&path) {
            Ok(text) => Self::parse(&text, &described),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            // A service may have no access to any home, and then has no profile there.
            Err(_) if variable.is_none() && !path.exists() => Ok(Self::default()),
            Err(error) => Err(format!("{described} cannot be read: {error}")),
        }
    }

    fn take(&mut self, heading: &str) -> Option<Section> {
        self.sections.remove(&title(heading))
    }

    /// Refuses a line without a meaning. After a broken heading, keys would go to another profile.
    fn parse(text: &str, described: &str) -> Result<Self, String> {
        let mut file = Self::default();
        let mut section: Option<&mut Section> = None;
        let mut parent: Option<(String, usize)> = None;
        for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').lines()) {
            let content = line.trim_start();
            let indent = line.len() - content.len();
            if content.is_empty() || content.starts_with(['#', ';']) {
                continue;
            }

            if let Some((heading, _)) = content
                .strip_prefix('[')
                .and_then(|rest| rest.split_once(']'))
            {
                section = Some(file.sections.entry(title(heading)).or_default());
                parent = None;
            } else if let Some(section) = &mut section
                && let Some((key, value)) = content.split_once(['=', ':'])
            {
                let (key, value) = (key.trim().to_ascii_lowercase(), value.trim().to_owned());
                parent = parent.filter(|(_, outer)| indent > *outer);
                if let Some((parent, _)) = &parent {
                    section.insert(format!("{parent}.{key}"), value);
                } else if value.is_empty() {
                    parent = Some((key, indent));
                } else {
                    section.insert(key, value);
                }
            } else if indent == 0 {
                return Err(format!(
                    "line {number} of {described} must be a [heading], or NAME = VALUE below one"
                ));
            }
        }
        Ok(file)
    }
}

/// Returns a heading without quotes, and with single blanks.
fn title(heading: &str) -> String {
    let unquoted = heading.replace(['"', '\''], "");
    Vec::from_iter(unquoted.split_whitespace()).join(" ")
}
