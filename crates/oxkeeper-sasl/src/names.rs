//! Maps authenticated names to the IDs in `sasl` ACLs, like ZooKeeper's `KerberosName` and
//! `SaslServerCallbackHandler`.

use crate::{Error, Properties, kerberos};
use regex_lite::Regex;
use std::sync::Arc;

const POSIX_CLASSES: &str =
    "Alnum Alpha ASCII Blank Cntrl Digit Graph Lower Print Punct Space Upper XDigit";

/// The parts of `service[/host][@REALM]`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Principal<'a> {
    pub service: &'a str,
    pub host: Option<&'a str>,
    pub realm: Option<&'a str>,
}

impl<'a> Principal<'a> {
    /// `None` if the name has further separators.
    pub fn parse(name: &'a str) -> Option<Principal<'a>> {
        let split = |text: &'a str, at| {
            text.split_once(at)
                .map_or((text, None), |(left, right)| (left, Some(right)))
        };
        let (components, realm) = split(name, '@');
        let (service, host) = split(components, '/');

        // In `a\/b` the slash is part of a single component, which must not pass for a host.
        let is_escaped = (host.is_some() && service.ends_with('\\'))
            || (realm.is_some() && components.ends_with('\\'));
        let is_valid = !is_escaped
            && host
                .iter()
                .chain(&realm)
                .all(|part| !part.contains(['/', '@']));
        is_valid.then_some(Principal {
            service,
            host,
            realm,
        })
    }
}

/// Applies `security.auth_to_local`, `kerberos.removeHostFromPrincipal` and
/// `kerberos.removeRealmFromPrincipal`.
#[derive(Clone, Debug)]
pub struct NameMapper {
    rules: Arc<[Rule]>,
    default_realm: Result<String, Error>,
    remove_host: bool,
    remove_realm: bool,
}

#[derive(Debug)]
enum Rule {
    Default,
    Custom {
        components: usize,
        format: Template,
        filter: Option<Regex>,
        substitution: Option<Substitution>,
    },
}

#[derive(Debug)]
struct Substitution {
    pattern: Regex,
    replacement: Template,
    global: bool,
}

/// Text with references such as `$1`.
#[derive(Debug)]
struct Template(Vec<Piece>);

#[derive(Debug)]
enum Piece {
    Literal(char),
    Reference(usize),
}

impl NameMapper {
    /// Reads the `zookeeper.*` properties, and the default realm from `krb5.conf`.
    pub fn from_properties(properties: &Properties) -> Result<NameMapper, Error> {
        let configured = properties.get("java.security.krb5.realm").cloned();
        let flag = |name: &str| properties.get(name).is_some_and(|value| value == "true");
        let file = properties
            .get("java.security.krb5.conf")
            .map(String::as_str);
        let default_realm = match configured.map_or_else(|| kerberos::default_realm(file), Ok) {
            Err(error) if flag("zookeeper.requireKerberosConfig") => {
                return Err(error.context("requireKerberosConfig is true"));
            }
            realm => realm,
        };

        let mut rest = properties
            .get("zookeeper.security.auth_to_local")
            .map_or("DEFAULT", |rules| rules.trim());
        let mut rules = Vec::new();
        while !rest.is_empty() {
            let (rule, tail) = Rule::parse(rest).ok_or_else(|| {
                Error::new(format!(
                    "security.auth_to_local: invalid rule at \"{rest:.200}\"; expected DEFAULT or \
                     RULE:[n:format](regex)s/pattern/replacement/, without look-around, \
                     back-references, nested classes or \\p classes other than POSIX ones such as \
                     \\p{{Alpha}}"
                ))
            })?;
            rules.push(rule);
            rest = tail.trim_start();
        }

        Ok(NameMapper {
            rules: rules.into(),
            default_realm,
            remove_host: flag("zookeeper.kerberos.removeHostFromPrincipal"),
            remove_realm: flag("zookeeper.kerberos.removeRealmFromPrincipal"),
        })
    }

    /// Why names keep a host or realm that the settings remove: as in ZooKeeper, `DEFAULT` matches
    /// nothing without a default realm.
    pub fn warning(&self) -> Option<String> {
        let is_needed = (self.remove_host || self.remove_realm)
            && self.rules.iter().any(|rule| matches!(rule, Rule::Default));
        let error = self.default_realm.as_ref().err().filter(|_| is_needed)?;
        Some(format!(
            "Kerberos principals keep their host and realm in ACLs: {error}"
        ))
    }

    /// A name that no rule shortens stays whole, so a foreign realm's `alice` never becomes the
    /// local one.
    pub fn map(&self, identity: &str) -> Result<String, Error> {
        if !identity.contains('@') {
            return Ok(identity.into());
        }

        let Some(Principal {
            service,
            host,
            realm: Some(realm),
        }) = Principal::parse(identity)
        else {
            return Err(Error::new(format!(
                "{identity} is not of the form name@REALM or name/host@REALM"
            )));
        };

        let parts: Vec<&str> = [realm, service].into_iter().chain(host).collect();
        let short = self
            .rules
            .iter()
            .find_map(|rule| rule.apply(&parts, self.default_realm.as_deref().ok()));
        let Some(mut name) = short.filter(|name| !name.contains(['/', '@'])) else {
            return Ok(identity.into());
        };

        if let Some(host) = host.filter(|_| !self.remove_host) {
            name.extend(["/", host]);
        }
        if !self.remove_realm {
            name.extend(["@", realm]);
        }
        Ok(name)
    }
}

impl Rule {
    fn parse(text: &str) -> Option<(Rule, &str)> {
        if let Some(rest) = text.strip_prefix("DEFAULT") {
            return Some((Rule::Default, rest));
        }

        let (header, mut rest) = text.strip_prefix("RULE:[")?.split_once(']')?;
        let (components, format) = header.split_once(':')?;
        let components = components.parse().ok()?;

        let mut filter = None;
        let mut substitution = None;
        if let Some(tail) = rest.strip_prefix('(') {
            let (pattern, tail) = tail.split_once(')')?;
            filter = Some(Regex::new(&format!("^(?:{})$", translate(pattern))).ok()?);
            rest = tail;
        }

        if let Some(tail) = rest.strip_prefix("s/") {
            let (pattern, tail) = tail.split_once('/')?;
            let (replacement, tail) = tail.split_once('/')?;
            let pattern = Regex::new(&translate(pattern)).ok()?;
            let replacement = Template::parse(replacement, pattern.captures_len() - 1, true)?;
            substitution = Some(Substitution {
                pattern,
                replacement,
                global: tail.starts_with('g'),
            });
            rest = tail.strip_prefix('g').unwrap_or(tail);
        }

        let format = Template::parse(format, components, false)?;
        Some((
            Rule::Custom {
                components,
                format,
                filter,
                substitution,
            },
            rest,
        ))
    }

    /// `parts` is the realm followed by the components.
    fn apply(&self, parts: &[&str], default_realm: Option<&str>) -> Option<String> {
        let Rule::Custom {
            components,
            format,
            filter,
            substitution,
        } = self
        else {
            return (default_realm == Some(parts[0])).then(|| parts[1].into());
        };

        let name = (*components == parts.len() - 1).then(|| format.fill(|index| parts[index]))?;
        if filter
            .as_ref()
            .is_some_and(|filter| !filter.is_match(&name))
        {
            return None;
        }

        let Some(Substitution {
            pattern,
            replacement,
            global,
        }) = substitution
        else {
            return Some(name);
        };
        let fill = |groups: &regex_lite::Captures| {
            replacement.fill(|at| groups.get(at).map_or("", |it| it.as_str()))
        };
        Some(
            pattern
                .replacen(&name, if *global { 0 } else { 1 }, fill)
                .into_owned(),
        )
    }
}

/// Rewrites Java's `\Q...\E`, which generated rules put around realms, and its POSIX classes such
/// as `\p{Alpha}`.
fn translate(pattern: &str) -> String {
    let mut out = String::new();
    let mut chars = pattern.chars();
    let mut is_in_class = false;

    while let Some(c) = chars.next() {
        let rest = chars.as_str();
        if c != '\\' {
            is_in_class = c == '[' || (is_in_class && c != ']');
            out.push(c);
        } else if let Some(quoted) = rest.strip_prefix('Q') {
            let (literal, after) = quoted.split_once("\\E").unwrap_or((quoted, ""));
            out += &regex_lite::escape(literal);
            chars = after.chars();
        } else if let Some((name, after)) = rest
            .strip_prefix(['p', 'P'])
            .and_then(|rest| rest.strip_prefix('{')?.split_once('}'))
            && POSIX_CLASSES.split(' ').any(|known| known == name)
        {
            let class = format!(
                "[:{}{}:]",
                if rest.starts_with('P') { "^" } else { "" },
                name.to_ascii_lowercase()
            );
            out += &if is_in_class {
                class
            } else {
                format!("[{class}]")
            };
            chars = after.chars();
        } else {
            out.extend([c].into_iter().chain(chars.next()));
        }
    }

    out
}

impl Template {
    fn parse(text: &str, reference_max: usize, has_escapes: bool) -> Option<Template> {
        let mut pieces = Vec::new();
        let mut chars = text.chars();
        while let Some(c) = chars.next() {
            pieces.push(match c {
                '$' => Piece::Reference(
                    Some(chars.next()?.to_digit(10)? as usize).filter(|n| *n <= reference_max)?,
                ),
                '\\' if has_escapes => Piece::Literal(chars.next()?),
                c => Piece::Literal(c),
            });
        }
        Some(Template(pieces))
    }

    fn fill<'a>(&self, value: impl Fn(usize) -> &'a str) -> String {
        let mut text = String::new();
        for piece in &self.0 {
            match piece {
                Piece::Literal(c) => text.push(*c),
                Piece::Reference(index) => text.push_str(value(*index)),
            }
        }
        text
    }
}
