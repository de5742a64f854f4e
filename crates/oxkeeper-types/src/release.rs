//! The version that this release reports to clients and scripts.

/// The release of Apache ZooKeeper that it behaves as.
pub const COMPATIBLE_WITH: &str = "3.9.6";

/// In the shape that scripts parse: `<major>.<minor>.<micro>[-qualifier]-<hash>, built on <date>`.
pub fn full_version() -> String {
    format!(
        "{COMPATIBLE_WITH}-oxkeeper-{}, built on unknown",
        env!("CARGO_PKG_VERSION")
    )
}

/// The product and its own version, such as `ZooKeeper 3.8.4`, from the version text of any server.
pub fn product(full_version: &str) -> String {
    let version = full_version.split(',').next().unwrap_or_default();
    match version.split_once("-oxkeeper-") {
        Some((_, own)) => format!("Oxkeeper {own}"),
        None => format!(
            "ZooKeeper {}",
            version.split('-').next().unwrap_or_default()
        ),
    }
}
