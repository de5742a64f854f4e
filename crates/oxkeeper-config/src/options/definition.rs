//! One row of the table: a key's name, source, type, range and default.

/// One key, or one family of keys whose name ends in `*`.
#[derive(Clone, Copy, Debug)]
pub struct OptionDef {
    /// The name in zoo.cfg. A trailing `*` matches any suffix.
    pub name: &'static str,
    pub place: KeySource,
    /// Equivalent system properties, checked after the main one.
    pub also: &'static [&'static str],
    pub kind: Kind,
    /// How a number outside its range is handled.
    pub outside: Outside,
    pub status: Status,
    /// The description on the reference page. Any text after ` Difference: ` says how Oxkeeper
    /// differs from ZooKeeper.
    pub doc: &'static str,
}

/// Where a key is read from. Every key is also accepted in zoo.cfg, even if ZooKeeper reads it only
/// as a property.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeySource {
    /// Only zoo.cfg.
    ZooCfg,
    /// zoo.cfg, or `-Dzookeeper.<name>`; the file wins.
    Generic,
    /// `-D<name>`. ZooKeeper ignores it in zoo.cfg.
    Property,
    /// The membership: the dynamic file, or zoo.cfg.
    Members,
}

/// What the server does with a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Status {
    /// The server obeys it.
    Used,
    /// Not implemented. No key has this status.
    NotYet,
    /// It tunes ZooKeeper's JVM, and is silently ignored.
    JvmOnly,
    /// It is for clients that share the file, and is silently ignored.
    ClientOnly,
}

/// Type of the value, with its default.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Kind {
    /// An integer from `min` to `max`. Without a default it depends on other keys, as `unset`
    /// explains.
    Int {
        unit: Unit,
        min: i64,
        max: i64,
        default: Option<i64>,
        unset: &'static str,
    },
    /// A floating-point number.
    Float { min: f64, max: f64, default: f64 },
    /// Hours, or a number with a unit (`ms`, `s`, `m`, `h`, `d`).
    Hours { default_ms: i64 },
    /// Bytes, or a number with one of `KB`, `MB`, `GB`, as logback writes it.
    Size { default_bytes: u64 },
    /// `true` or `false`.
    Bool { default: bool },
    /// Switched by one specific word; any other value means the default.
    Word { word: &'static str, sets: bool },
    /// One of several words, in any case.
    Choice {
        allowed: &'static [&'static str],
        default: &'static str,
    },
    /// Any text.
    Text { default: Option<&'static str> },
    /// Text that no message may show.
    Secret,
    /// A file or directory.
    Path { unset: &'static str },
    /// A host name or address to listen on.
    Host { default: &'static str },
    /// Texts separated by commas.
    List { default: &'static str },
    /// A member, group, weight or version line, parsed by `oxkeeper_types::ensemble`.
    Member,
}

/// What a number counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unit {
    Count,
    Port,
    Ms,
    Seconds,
    Minutes,
    Ticks,
    Bytes,
    Kib,
}

impl Unit {
    /// For messages: "a whole number" or "a whole number of milliseconds".
    pub fn of(self) -> &'static str {
        match self {
            Unit::Count => "",
            Unit::Port => " (a port)",
            Unit::Ms => " of milliseconds",
            Unit::Seconds => " of seconds",
            Unit::Minutes => " of minutes",
            Unit::Ticks => " of ticks",
            Unit::Bytes => " of bytes",
            Unit::Kib => " of KiB",
        }
    }
}

/// How a number outside its range is handled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outside {
    /// The server does not start.
    Refuse,
    /// A warning, and the default.
    Default,
    /// A warning, and the nearest allowed number.
    Clamp,
}

impl OptionDef {
    /// The system properties that it is read from, by precedence. Empty for a key that only zoo.cfg
    /// can set.
    pub fn properties(&self) -> Vec<String> {
        let main = match self.place {
            KeySource::Generic => Some(format!("zookeeper.{}", self.name)),
            KeySource::Property => Some(self.name.to_string()),
            KeySource::ZooCfg | KeySource::Members => None,
        };
        main.into_iter()
            .chain(self.also.iter().map(|name| name.to_string()))
            .collect()
    }

    /// Whether it is a family that `key` belongs to.
    pub fn covers(&self, key: &str) -> bool {
        self.name
            .strip_suffix('*')
            .is_some_and(|prefix| key.len() > prefix.len() && key.starts_with(prefix))
    }

    /// Whether messages must not show the value.
    pub fn is_secret(&self) -> bool {
        self.kind == Kind::Secret
    }

    /// Whether ZooKeeper lacks this key, according to its description.
    pub(crate) fn is_oxkeeper_only(&self) -> bool {
        self.doc.contains("Difference: Oxkeeper only")
    }

    /// What is allowed, for messages.
    pub fn allowed(&self) -> String {
        match self.kind {
            Kind::Int { unit, min, max, .. } => {
                let whole = format!("a whole number{}", unit.of());
                match (min, max) {
                    (min, max) if min == max => min.to_string(),
                    (i64::MIN | MIN_INT, i64::MAX | MAX_INT) => whole,
                    (i64::MIN | MIN_INT, max) => format!("{whole} up to {max}"),
                    (min, i64::MAX) => format!("{whole} from {min}"),
                    (min, max) => format!("{whole} from {min} to {max}"),
                }
            }
            Kind::Float {
                min: f64::MIN, max, ..
            } if max < f64::MAX => format!("a number of at most {max}"),
            Kind::Float { min, max, .. } if max < f64::MAX => {
                format!("a number from {min} to {max}")
            }
            Kind::Float { .. } => "a number".to_string(),
            Kind::Hours { .. } => {
                "a whole number of hours, or a number with one of ms, s, m, h, d".to_string()
            }
            Kind::Size { .. } => {
                "a whole number of bytes above 0, or a number with one of KB, MB, GB".to_string()
            }
            Kind::Bool { .. } => "true or false".to_string(),
            Kind::Word { word, sets } => {
                format!(
                    "'{word}' to switch it {}; anything else leaves it {}",
                    on(sets),
                    on(!sets)
                )
            }
            Kind::Choice { allowed, .. } => {
                let words: Vec<&str> = allowed
                    .iter()
                    .map(|w| if w.is_empty() { "nothing" } else { w })
                    .collect();
                format!("one of {}", words.join(", "))
            }
            Kind::Host { .. } => "a host name or an address".to_string(),
            Kind::Path { .. } => "a path".to_string(),
            Kind::List { .. } => "words separated by commas".to_string(),
            Kind::Text { .. } | Kind::Secret | Kind::Member => "text".to_string(),
        }
    }

    /// The default, for messages and documentation.
    pub fn default_text(&self) -> String {
        match self.kind {
            Kind::Int {
                default: Some(default),
                ..
            } => default.to_string(),
            Kind::Int {
                default: None,
                unset,
                ..
            }
            | Kind::Path { unset } => unset.to_string(),
            Kind::Float { default, .. } => default.to_string(),
            Kind::Hours { default_ms } => (default_ms / 3_600_000).to_string(),
            Kind::Size { default_bytes } => format!("{}MB", default_bytes >> 20),
            Kind::Bool { default } => default.to_string(),
            Kind::Word { sets, .. } => on(!sets).to_string(),
            Kind::Choice { default, .. } | Kind::Host { default } | Kind::List { default } => {
                default.to_string()
            }
            Kind::Text { default } => default.unwrap_or("unset").to_string(),
            Kind::Secret | Kind::Member => "unset".to_string(),
        }
    }

    pub(crate) const fn jvm(mut self) -> OptionDef {
        self.status = Status::JvmOnly;
        self
    }

    pub(crate) const fn client(mut self) -> OptionDef {
        self.status = Status::ClientOnly;
        self
    }

    pub(crate) const fn clamped(mut self) -> OptionDef {
        self.outside = Outside::Clamp;
        self
    }

    pub(crate) const fn strict(mut self) -> OptionDef {
        self.outside = Outside::Refuse;
        self
    }

    pub(crate) const fn also(mut self, names: &'static [&'static str]) -> OptionDef {
        self.also = names;
        self
    }
}

fn on(sets: bool) -> &'static str {
    if sets { "on" } else { "off" }
}

pub(super) const MIN_INT: i64 = i32::MIN as i64;
pub(super) const MAX_INT: i64 = i32::MAX as i64;
