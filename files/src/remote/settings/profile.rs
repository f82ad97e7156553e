//! Reads a profile from the files in `~/.aws`. It does not decide whether the profile is used.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{env, io};

use super::{Origin, Setting, Settings, SettingsRemark, values};

/// The variables that name a profile. The first one wins.
pub(super) const PROFILE_NAMES: [&str; 2] = ["AWS_PROFILE", "AWS_DEFAULT_PROFILE"];
/// A profile with one of these gets its keys from a service or a program.
const INDIRECT: [&str; 6] = [
    "role_arn",
    "sso_session",
    "sso_start_url",
    "login_session",
    "credential_process",
    "web_identity_token_file",
];
const EXPORT: &str = "run eval \"$(aws configure export-credentials --format env)\" first";

/// The settings below one heading. Those indented below `s3 =` are called `s3.NAME`.
type Section = BTreeMap<String, String>;

pub(super) struct Profile {
    name: String,
    section: Section,
    /// Describes a line of its files that has no meaning. It may have been meant to hold keys.
    syntax_error: Option<String>,
}

pub(super) struct ProfileKeys {
    pub(super) id: Setting,
    pub(super) secret: Setting,
    pub(super) token: Option<Setting>,
}

impl Profile {
    /// Reads the profile that the settings name, or else `default`, which need not exist.
    pub(super) fn read(settings: &mut Settings) -> Result<Self, String> {
        if let [Some(first), Some(second)] = PROFILE_NAMES.map(|name| settings.get(name))
            && first.value != second.value
        {
            let text = format!(
                "{first} is used, although boto3 would take {}: unset one",
                second.name
            );
            settings.remarks.push(SettingsRemark::new(text));
        }
        let config = IniFile::read(settings.get("AWS_CONFIG_FILE"), "config")?;
        let credentials =
            IniFile::read(settings.get("AWS_SHARED_CREDENTIALS_FILE"), "credentials")?;
        let chosen = settings.first(&PROFILE_NAMES);
        let name = chosen.map_or("default", |chosen| chosen.value.as_str());
        let syntax_error = credentials.syntax_error.or(config.syntax_error);

        let parts = [
            config.sections.get(&title(&format!("profile {name}"))),
            config.sections.get(name).filter(|_| name == "default"),
            credentials.sections.get(&title(name)),
        ];
        if let Some(chosen) = chosen
            && name != "default"
            && parts.iter().all(Option::is_none)
        {
            return Err(syntax_error.unwrap_or_else(|| {
                format!(
                    "cannot use the AWS profile `{name}`: it has no keys or settings: check \
                     {chosen}, or run `aws configure`"
                )
            }));
        }

        let mut section: Section = parts
            .into_iter()
            .flatten()
            .flat_map(Section::clone)
            .collect();
        if let Some(name) = section.get("services")
            && let Some(services) = config.sections.get(&title(&format!("services {name}")))
        {
            section.extend(services.clone());
        }
        Ok(Self {
            name: name.to_owned(),
            section,
            syntax_error,
        })
    }

    pub(super) fn origin(&self) -> Origin {
        Origin::Profile(self.name.clone())
    }

    pub(super) fn get(&self, key: &str) -> Option<Setting> {
        Some(Setting {
            name: format!("`{key}`"),
            value: self.section.get(key)?.clone(),
            origin: self.origin(),
        })
    }

    pub(super) fn endpoint(&self) -> Option<Setting> {
        self.get("s3.endpoint_url")
            .or_else(|| self.get("endpoint_url"))
    }

    /// Returns the setting by which it gets its keys from a service or a program.
    pub(super) fn indirect_key(&self) -> Option<&'static str> {
        INDIRECT
            .into_iter()
            .find(|key| self.section.contains_key(*key))
    }

    /// Returns its keys, or an error if it has credentials that Vivat cannot read.
    pub(super) fn keys(&self) -> Result<Option<ProfileKeys>, String> {
        let indirect = self.indirect_key();
        match (
            self.get("aws_access_key_id"),
            self.get("aws_secret_access_key"),
            indirect,
        ) {
            // Keys beside a role only serve to assume it.
            (Some(id), Some(secret), _) if indirect != Some("role_arn") => {
                let token = self
                    .get("aws_session_token")
                    .or_else(|| self.get("aws_security_token"));
                Ok(Some(ProfileKeys { id, secret, token }))
            }
            (_, _, Some(key)) => {
                // Without the endpoint, the exported keys would be sent to AWS.
                let also = self
                    .endpoint()
                    .map_or("", |_| ", and set AWS_ENDPOINT_URL to its `endpoint_url`");
                let origin = self.origin();
                Err(format!(
                    "{origin} has `{key}`, and Vivat reads only keys: {EXPORT}{also}"
                ))
            }
            (Some(id), _, None) => Err(format!("{id} needs `aws_secret_access_key`")),
            (None, Some(secret), None) => Err(format!("{secret} needs `aws_access_key_id`")),
            (None, None, None) => self.syntax_error.clone().map_or(Ok(None), Err),
        }
    }
}

#[derive(Default)]
struct IniFile {
    sections: BTreeMap<String, Section>,
    syntax_error: Option<String>,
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
            Ok(text) => Ok(Self::parse(&text, &described)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(format!("{described} cannot be read: {error}")),
        }
    }

    fn parse(text: &str, described: &str) -> Self {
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
            } else if indent == 0 && file.syntax_error.is_none() {
                file.syntax_error = Some(format!(
                    "line {number} of {described} must be a [heading], or NAME = VALUE below one"
                ));
            }
        }
        file
    }
}

/// Returns a heading without quotes, and with single blanks.
fn title(heading: &str) -> String {
    let unquoted = heading.replace(['"', '\''], "");
    Vec::from_iter(unquoted.split_whitespace()).join(" ")
}
