//! What a JVM is started with: options and environment variables.

/// Looks up an environment variable.
pub type Variable<'a> = dyn Fn(&str) -> Option<String> + 'a;

/// One JVM option, such as `-Xmx1g` or `-Dkey=value`.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct JvmOption {
    /// The variable or file that holds it, or "command line".
    pub source: String,
    /// May contain a password.
    pub text: String,
}

impl JvmOption {
    /// The key and value of a `-D` option.
    pub fn property(&self) -> Option<(&str, &str)> {
        let property = self
            .text
            .strip_prefix("-D")
            .filter(|rest| !rest.is_empty())?;
        Some(property.split_once('=').unwrap_or((property, "")))
    }
}
