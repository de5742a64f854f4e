//! Finds the JAAS file where the JDK's `ConfigFile` would, so that a server that has SASL under
//! Java never starts without it.
//!
//! Java merges the file in `java.security.auth.login.config` with those in the security properties
//! `login.config.url.N`, and falls back to `~/.java.login.config`. One file is honoured wherever it
//! is named; several are refused.

use crate::file::ReadFile;
use crate::jvm_option::{JvmOption, Variable};
use crate::properties;
use crate::report::{At, ConfigError};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const PROPERTY: &str = "java.security.auth.login.config";
const PROVIDER: &str = "login.configuration.provider";

/// Below the home of Java 9 and later, of a JRE 8 and of a JDK 8.
const SECURITY_FILES: [&str; 3] = [
    "conf/security/java.security",
    "lib/security/java.security",
    "jre/lib/security/java.security",
];

/// Also ends circular includes.
const INCLUDE_DEPTH_MAX: usize = 8;

/// The option to add, if a JAAS file is named otherwise than by the system property.
pub(crate) fn implied_option(
    options: &[JvmOption],
    variable: &Variable,
    read_file: &mut ReadFile,
) -> Result<Option<JvmOption>, ConfigError> {
    let system = system_properties(options, variable, read_file);
    let mut security = Security {
        system: &system,
        read_file,
        values: BTreeMap::new(),
    };
    security.load()?;
    let Security {
        values, read_file, ..
    } = security;

    if let Some((class, at)) = values
        .get(PROVIDER)
        .filter(|(class, _)| !class.ends_with(".ConfigFile"))
    {
        let text = format!(
            "{PROVIDER}={class} cannot be loaded; remove it, and name a JAAS file with \
             -D{PROPERTY}=FILE"
        );
        return Err(ConfigError::Conflict {
            at: at.clone(),
            text,
        });
    }

    let named = system.get(PROPERTY).filter(|path| !path.is_empty());
    let urls =
        Vec::from_iter((1..).map_while(|number| values.get(&format!("login.config.url.{number}"))));
    let option = |source: &str, path: &str| JvmOption {
        source: source.into(),
        text: format!("-D{PROPERTY}={path}"),
    };
    let ignores_named = values
        .get("policy.allowSystemProperty")
        .filter(|(value, _)| !value.eq_ignore_ascii_case("true"));
    if let Some((_, at)) = ignores_named.filter(|_| named.is_some()) {
        let text = format!(
            "policy.allowSystemProperty makes Java ignore -D{PROPERTY}; remove one of them"
        );
        return Err(ConfigError::Conflict {
            at: at.clone(),
            text,
        });
    }

    match (named, &urls[..]) {
        (Some(_), []) => Ok(None),
        // With two equals signs, Java ignores the URLs.
        (Some(path), _) if path.starts_with('=') => Ok(None),
        (None, [(url, at)]) => Ok(Some(option(&at.source, &expand(url, &system)))),
        (None, []) => {
            let Some(home) = system.get("user.home") else {
                return Ok(None);
            };
            let path = format!("{home}/.java.login.config");
            // Like Java, skip a home directory that this user cannot enter.
            let exists = read_file(Path::new(&path))
                .map_or_else(|_| Path::new(&path).exists(), |text| text.is_some());
            Ok(exists.then(|| option(&path, &path)))
        }
        (_, [.., (url, at)]) => {
            let text = format!(
                "Java would merge {url} with another JAAS file, which is not supported. Put all \
                 sections into one file, and name it with -D{PROPERTY}==FILE (two equals signs)"
            );
            Err(ConfigError::Conflict {
                at: at.clone(),
                text,
            })
        }
    }
}

/// The `-D` options, and the defaults that a JVM would add to them.
fn system_properties<'a>(
    options: &'a [JvmOption],
    variable: &Variable,
    read_file: &mut ReadFile,
) -> BTreeMap<&'a str, String> {
    let mut system: BTreeMap<_, String> = options
        .iter()
        .filter_map(JvmOption::property)
        .map(|(key, value)| (key, value.into()))
        .collect();

    let (name, home) = account(read_file).unzip();
    let dir = std::env::current_dir()
        .ok()
        .map(|dir| dir.display().to_string());
    let home = home.or_else(|| variable("HOME"));
    for (key, value) in [
        ("java.home", java_home(variable)),
        ("user.home", home),
        ("user.name", name),
        ("user.dir", dir),
    ] {
        if let Some(value) = value {
            system.entry(key).or_insert(value);
        }
    }

    system
}

/// The installation that `zkServer.sh` would run.
fn java_home(variable: &Variable) -> Option<String> {
    variable("JAVA_HOME")
        .filter(|home| !home.is_empty())
        .or_else(|| {
            let java = std::env::split_paths(&variable("PATH")?)
                .find_map(|dir| dir.join("java").canonicalize().ok())?;
            Some(java.parent()?.parent()?.to_str()?.to_owned())
        })
}

/// This user's name and home directory. Java prefers them to the environment.
fn account(read_file: &mut ReadFile) -> Option<(String, String)> {
    let status = read_file(Path::new("/proc/self/status")).ok()??;
    let uid = status
        .lines()
        .find_map(|line| line.strip_prefix("Uid:")?.split_whitespace().next())?;

    read_file(Path::new("/etc/passwd"))
        .ok()??
        .lines()
        .find_map(|line| match Vec::from_iter(line.split(':'))[..] {
            [name, _, id, _, _, home, _] if id == uid && home.len() > 1 => {
                Some((name.to_owned(), home.to_owned()))
            }
            _ => None,
        })
}

/// The file that Java opens for a path or a `file:` URL.
fn local_path(text: &str) -> PathBuf {
    let Some(url) = text.strip_prefix("file:") else {
        return text.into();
    };
    let path = url
        .strip_prefix("//localhost")
        .or(url.strip_prefix("//"))
        .unwrap_or(url);
    percent_encoding::percent_decode_str(path)
        .decode_utf8_lossy()
        .into_owned()
        .into()
}

fn expand(text: &str, system: &BTreeMap<&str, String>) -> String {
    let text = text.replace("${/}", "/").replace("${file.separator}", "/");
    system.iter().fold(text, |text, (key, value)| {
        text.replace(&format!("${{{key}}}"), value)
    })
}

/// Java's security properties.
struct Security<'a, 'b> {
    system: &'a BTreeMap<&'a str, String>,
    read_file: &'a mut ReadFile<'b>,
    values: BTreeMap<String, (String, At)>,
}

impl Security<'_, '_> {
    fn load(&mut self) -> Result<(), ConfigError> {
        if let Some(home) = self.system.get("java.home") {
            SECURITY_FILES
                .iter()
                .try_for_each(|name| self.read(&Path::new(home).join(name), 0).map(drop))?;
        }

        let may_override = self
            .values
            .get("security.overridePropertiesFile")
            .is_none_or(|(value, _)| value.eq_ignore_ascii_case("true"));
        let Some(extra) = self
            .system
            .get("java.security.properties")
            .filter(|_| may_override)
        else {
            return Ok(());
        };

        let name = expand(extra.strip_prefix('=').unwrap_or(extra), self.system);
        let is_unresolved = name.contains("${");
        let is_remote = name.contains("://") && !name.starts_with("file:");
        if is_unresolved || is_remote {
            return Err(unreadable(name.into(), "it is not a local file"));
        }

        // With two equals signs, the file replaces the JDK's, provided that it exists.
        let replaced = extra
            .starts_with('=')
            .then(|| std::mem::take(&mut self.values));
        if !self.read(&local_path(&name), 0)? {
            self.values.extend(replaced.into_iter().flatten());
        }

        Ok(())
    }

    /// Returns whether the file exists.
    fn read(&mut self, path: &Path, depth: usize) -> Result<bool, ConfigError> {
        if depth > INCLUDE_DEPTH_MAX {
            return Err(unreadable(path.into(), "its includes are circular"));
        }

        let text =
            (self.read_file)(path).map_err(|error| unreadable(path.into(), &error.to_string()))?;
        let Some(text) = text else { return Ok(false) };

        let at = |line| At {
            source: path.display().to_string(),
            line: Some(line),
        };
        for entry in
            properties::parse_all(&text).map_err(|bad| ConfigError::Escape { at: at(bad.line) })?
        {
            if entry.key != "include" {
                self.values.insert(entry.key, (entry.value, at(entry.line)));
                continue;
            }

            let mut name = expand(&entry.value, self.system);
            // In an include, an undefined property is empty.
            while let Some(range) = name
                .find("${")
                .and_then(|start| Some(start..=start + name[start..].find('}')?))
            {
                name.replace_range(range, "");
            }

            let included = path
                .canonicalize()
                .unwrap_or_else(|_| path.into())
                .with_file_name(name);
            if !self.read(&included, depth + 1)? {
                return Err(unreadable(
                    included,
                    &format!("{} includes it, but it does not exist", path.display()),
                ));
            }
        }

        Ok(true)
    }
}

fn unreadable(path: PathBuf, reason: &str) -> ConfigError {
    let advice = "Java's security properties may name a JAAS file, so make them readable".into();
    ConfigError::File {
        path: path.display().to_string(),
        reason: reason.into(),
        advice,
    }
}

#[cfg(test)]
mod tests {
    use crate::jvm;

    const MASTER: &str = "/jdk/conf/security/java.security";

    /// `given` holds both variables and files.
    fn jaas_file(flags: &str, given: &[(&str, &str)]) -> Result<Option<String>, String> {
        let fixed = [("JVMFLAGS", flags), ("JAVA_HOME", "/jdk"), ("HOME", "/ann")];
        let find = |name: &str| {
            given
                .iter()
                .chain(&fixed)
                .find(|(key, _)| *key == name)
                .map(|(_, text)| text.to_string())
        };
        let options = jvm::options(jvm::SERVER, &[], &find, &mut |path| {
            Ok(find(path.to_str().unwrap()))
        });
        let options = options.map_err(|error| error.to_string())?;
        Ok(options
            .iter()
            .filter_map(|option| option.property())
            .rfind(|(key, _)| *key == super::PROPERTY)
            .map(|(_, path)| path.into()))
    }

    #[test]
    fn one_file_is_found_wherever_java_finds_it() {
        let url = "login.config.url.1=file:${user.home}/a ";
        let home = ("/ann/.java.login.config", "");
        for (flags, files, expected) in [
            (
                "",
                &[(
                    MASTER,
                    "#login.config.url.1=file:/a\nlogin.config.url.2=file:/b",
                )][..],
                None,
            ),
            ("", &[(MASTER, url), home], Some("file:/ann/a")),
            (
                "",
                &[(MASTER, "include more"), ("/jdk/conf/security/more", url)],
                Some("file:/ann/a"),
            ),
            (
                "-Djava.security.properties=file:///s",
                &[(MASTER, "login.config.url.1=old"), ("/s", url)],
                Some("file:/ann/a"),
            ),
            (
                "-Djava.security.properties==/s",
                &[(MASTER, url), ("/s", "")],
                None,
            ),
            (
                "-Djava.security.properties==/gone",
                &[(MASTER, url)],
                Some("file:/ann/a"),
            ),
            (
                "-Djava.security.properties=file://localhost/a%2Bb",
                &[("/a+b", url)],
                Some("file:/ann/a"),
            ),
            (
                "-Djava.security.properties=/s",
                &[
                    (MASTER, "security.overridePropertiesFile=false"),
                    ("/s", url),
                ],
                None,
            ),
            (
                "",
                &[(MASTER, "include /s${profile}"), ("/s", url)],
                Some("file:/ann/a"),
            ),
            (
                "",
                &[
                    (MASTER, url),
                    ("/proc/self/status", "Uid:\t7\t7"),
                    ("/etc/passwd", "zk:x:7:7::/zk:/bin/sh"),
                ],
                Some("file:/zk/a"),
            ),
            ("-Djava.security.properties=/gone", &[home], Some(home.0)),
            ("-Djava.security.auth.login.config=/b", &[home], Some("/b")),
            (
                "-Djava.security.auth.login.config==/b",
                &[(MASTER, url)],
                Some("=/b"),
            ),
        ] {
            assert_eq!(
                jaas_file(flags, files),
                Ok(expected.map(str::to_owned)),
                "{flags} {files:?}"
            );
        }
    }

    #[test]
    fn what_cannot_be_honoured_is_refused() {
        for (flags, master, expected) in [
            (
                "",
                "login.config.url.1=file:/a\nlogin.config.url.2=file:/b",
                "java.security:2: Java would merge file:/b",
            ),
            (
                "-Djava.security.auth.login.config=/b",
                "login.config.url.1=file:/a",
                "Java would merge file:/a",
            ),
            (
                "",
                "login.configuration.provider=com.example.Vault",
                "com.example.Vault cannot be loaded",
            ),
            (
                "-Djava.security.properties=http://localhost/s",
                "",
                "it is not a local file",
            ),
            ("", "include java.security", "circular"),
            ("", "include /gone", "includes it, but it does not exist"),
            (
                "-Djava.security.auth.login.config==/b",
                "policy.allowSystemProperty=false",
                "makes Java ignore",
            ),
        ] {
            let error = jaas_file(flags, &[(MASTER, master)]).unwrap_err();
            assert!(error.contains(expected), "{error}");
            let variable = |name: &str| {
                [("JVMFLAGS", flags), ("JAVA_HOME", "/jdk")]
                    .iter()
                    .find(|v| v.0 == name)
                    .map(|v| v.1.into())
            };
            let client = jvm::options(jvm::CLIENT, &[], &variable, &mut |path| {
                Ok((path == MASTER).then(|| master.into()))
            });
            assert!(client.is_ok(), "a client needs no login");
        }
    }
}
