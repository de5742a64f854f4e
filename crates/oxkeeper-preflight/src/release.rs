//! A release of ZooKeeper.

use std::fmt;
use std::str::FromStr;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Release(pub u16, pub u16, pub u16);

impl Release {
    pub(crate) const V3_10: Release = Release(3, 10, 0);
    pub(crate) const NEWEST_3_8: Release = Release(3, 8, 8);
    pub(crate) const NEWEST_3_9: Release = Release(3, 9, 7);
    pub(crate) const NEWEST: Release = Release(3, 10, 0);

    /// The release that Oxkeeper reports, and whose defaults it has.
    pub(crate) fn current() -> Release {
        oxkeeper_server::COMPATIBLE_WITH
            .parse()
            .expect("the constant is a release")
    }

    /// Whether it is newer than the releases that Oxkeeper was compared with.
    pub(crate) fn is_unknown(self) -> bool {
        match self {
            Release(3, 8, _) => self > Release::NEWEST_3_8,
            Release(3, 9, _) => self > Release::NEWEST_3_9,
            _ => self > Release::NEWEST,
        }
    }

    /// Whether it has the security fixes of 3.8.8 and 3.9.7.
    pub(crate) fn has_fixes_of_3_9_7(self) -> bool {
        self.has_change(Release(3, 8, 8), Release(3, 9, 7))
    }

    /// Whether this release has a change that was made on two branches.
    pub(crate) fn has_change(self, backported: Release, since: Release) -> bool {
        self >= self.first_with(backported, since)
    }

    /// Which of the two releases that brought a change applies to this release's branch.
    pub(crate) fn first_with(self, backported: Release, since: Release) -> Release {
        let is_on_older_branch = (self.0, self.1) <= (backported.0, backported.1);
        if is_on_older_branch {
            backported
        } else {
            since
        }
    }
}

/// Ignores what a build appends, as in `3.8.4-9316c2a` or `3.5.5.7.1.7`.
impl FromStr for Release {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Release, Self::Err> {
        let mut numbers = text.split(['.', '-', ',']).map(str::parse);
        match (numbers.next(), numbers.next(), numbers.next()) {
            (Some(Ok(major)), Some(Ok(minor)), Some(Ok(patch))) => Ok(Release(major, minor, patch)),
            _ => Err("expected a ZooKeeper release such as 3.8.4"),
        }
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.0, self.1, self.2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_suffix_of_a_build_is_ignored() {
        for (text, expected) in [
            (
                "3.4.14-4c25d48, built on 03/06/2019",
                Some(Release(3, 4, 14)),
            ),
            ("3.4.13-6--1, built on Sun", Some(Release(3, 4, 13))),
            ("3.5.5.7.1.7", Some(Release(3, 5, 5))),
            ("3.8", None),
            ("v3.8.4", None),
        ] {
            assert_eq!(text.parse().ok(), expected, "{text}");
        }
    }

    #[test]
    fn a_release_is_unknown_beyond_the_newest_of_its_branch() {
        for known in [Release(3, 8, 8), Release(3, 9, 7), Release(3, 10, 0)] {
            assert!(!known.is_unknown(), "{known}");
        }
        for unknown in [
            Release(3, 8, 9),
            Release(3, 9, 8),
            Release(3, 10, 1),
            Release(4, 0, 0),
        ] {
            assert!(unknown.is_unknown(), "{unknown}");
        }
    }

    #[test]
    fn a_backport_does_not_reach_the_first_releases_of_the_next_branch() {
        let has = |release: Release| release.has_change(Release(3, 8, 4), Release(3, 9, 2));

        assert!(has(Release(3, 8, 4)) && has(Release(3, 9, 2)) && has(Release(3, 10, 0)));
        assert!(!has(Release(3, 7, 5)) && !has(Release(3, 8, 3)) && !has(Release(3, 9, 1)));
    }
}
