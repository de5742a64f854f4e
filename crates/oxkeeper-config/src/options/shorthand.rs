//! Short constructors for the rows of the table.

use super::definition::{KeySource, MAX_INT, Outside, Status};
pub(super) use super::definition::{Kind, MIN_INT, OptionDef, Unit};

const fn row(
    place: KeySource,
    outside: Outside,
    name: &'static str,
    kind: Kind,
    doc: &'static str,
) -> OptionDef {
    OptionDef {
        name,
        place,
        also: &[],
        kind,
        outside,
        status: Status::Used,
        doc,
    }
}

/// A key that only zoo.cfg can set. An invalid value prevents the start.
pub(super) const fn z(name: &'static str, kind: Kind, doc: &'static str) -> OptionDef {
    row(KeySource::ZooCfg, Outside::Refuse, name, kind, doc)
}

/// A generic key. An invalid value means the default, silently in ZooKeeper and with a warning
/// here.
pub(super) const fn g(name: &'static str, kind: Kind, doc: &'static str) -> OptionDef {
    row(KeySource::Generic, Outside::Default, name, kind, doc)
}

/// A system property.
pub(super) const fn d(name: &'static str, kind: Kind, doc: &'static str) -> OptionDef {
    row(KeySource::Property, Outside::Default, name, kind, doc)
}

/// A membership line.
pub(super) const fn m(name: &'static str, doc: &'static str) -> OptionDef {
    row(KeySource::Members, Outside::Refuse, name, Kind::Member, doc)
}

/// A 32-bit number with a default.
pub(super) const fn int(unit: Unit, min: i64, default: i64) -> Kind {
    Kind::Int {
        unit,
        min,
        max: MAX_INT,
        default: Some(default),
        unset: "",
    }
}

/// A 64-bit number with a default.
pub(super) const fn long(unit: Unit, min: i64, default: i64) -> Kind {
    Kind::Int {
        unit,
        min,
        max: i64::MAX,
        default: Some(default),
        unset: "",
    }
}

/// A 32-bit number whose default depends on others.
pub(super) const fn int_unset(unit: Unit, min: i64, unset: &'static str) -> Kind {
    Kind::Int {
        unit,
        min,
        max: MAX_INT,
        default: None,
        unset,
    }
}

pub(super) const fn port(default: i64) -> Kind {
    Kind::Int {
        unit: Unit::Port,
        min: 0,
        max: 65535,
        default: Some(default),
        unset: "",
    }
}

pub(super) const fn port_unset() -> Kind {
    Kind::Int {
        unit: Unit::Port,
        min: 0,
        max: 65535,
        default: None,
        unset: "unset",
    }
}

pub(super) const fn flag(default: bool) -> Kind {
    Kind::Bool { default }
}

pub(super) const fn text(default: &'static str) -> Kind {
    Kind::Text {
        default: Some(default),
    }
}

pub(super) const fn path() -> Kind {
    Kind::Path { unset: "unset" }
}

pub(super) const TEXT: Kind = Kind::Text { default: None };
