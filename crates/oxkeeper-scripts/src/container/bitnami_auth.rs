//! Bitnami's SASL variables: the JAAS file and the settings that they stand for.

use super::error::PlanError;
use super::variables::Variables;
use oxkeeper_config::jvm;
use std::fmt;

pub(crate) const JAAS_KEY: &str = "java.security.auth.login.config";
const MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";

const SERVER: [&str; 2] = ["ZOO_SERVER_USERS", "ZOO_SERVER_PASSWORDS"];
const CLIENT: [&str; 2] = ["ZOO_CLIENT_USER", "ZOO_CLIENT_PASSWORD"];
const QUORUM_SERVER: [&str; 2] = ["ZOO_QUORUM_SERVER_USERS", "ZOO_QUORUM_SERVER_PASSWORDS"];
const QUORUM_LEARNER: [&str; 2] = ["ZOO_QUORUM_LEARNER_USER", "ZOO_QUORUM_LEARNER_PASSWORD"];
pub(crate) const CREDENTIALS: [[&str; 2]; 4] = [SERVER, CLIENT, QUORUM_SERVER, QUORUM_LEARNER];

#[derive(Clone, PartialEq, Eq, Default)]
pub(crate) struct Auth {
    /// Empty if no file is to be generated.
    pub jaas: String,
    /// The names and passwords of the clients.
    pub users: Vec<(String, String)>,
}

impl fmt::Debug for Auth {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.debug_struct("Auth").finish_non_exhaustive()
    }
}

/// The lines for zoo.cfg. `ZOO_CFG_*` overrides them, which allows a rolling change.
pub(crate) fn settings(variables: &Variables) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    if variables.is_yes("ZOO_ENABLE_AUTH") {
        lines.push((
            "authProvider.sasl",
            "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        ));
        if !variables.is_yes("ALLOW_ANONYMOUS_LOGIN") {
            lines.push(("sessionRequireClientSASLAuth", "true"));
        }
    }

    if variables.is_yes("ZOO_ENABLE_QUORUM_AUTH") {
        let keys = [
            "quorum.auth.enableSasl",
            "quorum.auth.learnerRequireSasl",
            "quorum.auth.serverRequireSasl",
        ];
        lines.extend(keys.map(|key| (key, "true")));
    }

    let given = |key: &str| variables.value(&format!("ZOO_CFG_{}", key.replace('.', "_")));
    lines
        .into_iter()
        .map(|(key, value)| (key, given(key).unwrap_or(value).to_owned()))
        .collect()
}

pub(crate) fn credentials(variables: &Variables) -> Result<Auth, PlanError> {
    let mut auth = Auth::default();
    let is_set = |names: &[&str]| names.iter().any(|name| variables.value(name).is_some());

    // The server reports malformed flags.
    let flags = jvm::properties(jvm::SERVER, &[], &|name| {
        variables.value(name).map(str::to_owned)
    });
    if flags.is_ok_and(|flags| flags.contains_key(JAAS_KEY)) && !is_set(CREDENTIALS.as_flattened())
    {
        return Ok(auth);
    }

    if variables.is_yes("ZOO_ENABLE_AUTH") {
        let reader = Reader {
            variables,
            switch: "ZOO_ENABLE_AUTH",
        };
        auth.users = reader.users(SERVER)?;
        auth.jaas += &accepting_section("Server", &auth.users);
        // Bitnami's chart generates a client password even without a client user.
        if is_set(&CLIENT[..1]) {
            auth.jaas += &reader.login_section("Client", CLIENT)?;
        }
    }

    if variables.is_yes("ZOO_ENABLE_QUORUM_AUTH") {
        let reader = Reader {
            variables,
            switch: "ZOO_ENABLE_QUORUM_AUTH",
        };
        auth.jaas += &accepting_section("QuorumServer", &reader.users(QUORUM_SERVER)?);
        auth.jaas += &reader.login_section("QuorumLearner", QUORUM_LEARNER)?;
    }

    Ok(auth)
}

/// Reads the variables that `switch` requires.
struct Reader<'a> {
    variables: &'a Variables,
    switch: &'static str,
}

impl Reader<'_> {
    fn value(&self, name: &str) -> Result<&str, PlanError> {
        match self
            .variables
            .value(name)
            .map(|value| value.trim_end_matches(['\r', '\n']))
        {
            None | Some("") => Err(PlanError::MissingCredential {
                switch: self.switch,
                name: name.to_owned(),
            }),
            Some(value) if value.contains("${") || value.contains(char::is_control) => {
                Err(PlanError::UnquotableCredential {
                    name: name.to_owned(),
                })
            }
            Some(value) => Ok(value),
        }
    }

    fn users(&self, [users, passwords]: [&str; 2]) -> Result<Vec<(String, String)>, PlanError> {
        let split = |list: &str| {
            Vec::from_iter(
                list.split([',', ';', ' '])
                    .filter(|item| !item.is_empty())
                    .map(String::from),
            )
        };

        let names = split(self.value(users)?);
        let secrets = split(self.value(passwords)?);
        if names.is_empty() || names.len() != secrets.len() {
            return Err(PlanError::PasswordCount {
                users: users.to_owned(),
                user_count: names.len(),
                passwords: passwords.to_owned(),
                password_count: secrets.len(),
            });
        }

        Ok(names.into_iter().zip(secrets).collect())
    }

    fn login_section(&self, name: &str, [user, password]: [&str; 2]) -> Result<String, PlanError> {
        Ok(section(
            name,
            [
                ("username".into(), self.value(user)?),
                ("password".into(), self.value(password)?),
            ],
        ))
    }
}

fn accepting_section(name: &str, users: &[(String, String)]) -> String {
    section(
        name,
        users
            .iter()
            .map(|(user, password)| (quoted(&format!("user_{user}")), password.as_str())),
    )
}

fn section<'a>(name: &str, options: impl IntoIterator<Item = (String, &'a str)>) -> String {
    let lines: String = options
        .into_iter()
        .map(|(key, value)| format!("\n  {key}={}", quoted(value)))
        .collect();
    format!("{name} {{\n  {MODULE} required{lines};\n}};\n")
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bad_credentials_are_refused_without_being_shown() {
        for (passwords, expected) in [
            ("hunter2", "has 2 entries"),
            ("x,${hunter2}", "cannot hold"),
            ("", "requires"),
        ] {
            let variables = Variables::of(&[
                ("ZOO_ENABLE_AUTH", "yes"),
                (SERVER[0], "a,b"),
                (SERVER[1], passwords),
            ]);
            let error = credentials(&variables).unwrap_err().to_string();
            assert!(
                error.contains(expected) && error.contains(SERVER[1]) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }

    #[test]
    fn enforcement_can_be_relaxed_and_the_jaas_file_supplied() {
        let variables = Variables::of(&[
            ("ZOO_ENABLE_AUTH", "yes"),
            ("ALLOW_ANONYMOUS_LOGIN", "yes"),
            ("ZOO_ENABLE_QUORUM_AUTH", "yes"),
            ("ZOO_CFG_quorum_auth_serverRequireSasl", "false"),
            ("JVMFLAGS", "-Djava.security.auth.login.config=/own.conf"),
        ]);

        let enabled = Vec::from_iter(
            settings(&variables)
                .into_iter()
                .filter(|line| line.1 == "true")
                .map(|line| line.0),
        );
        assert_eq!(
            enabled,
            ["quorum.auth.enableSasl", "quorum.auth.learnerRequireSasl"]
        );
        assert_eq!(credentials(&variables).unwrap(), Auth::default());
    }
}
