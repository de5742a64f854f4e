//! Path arguments: relative ones, with `..`, and those in another ensemble (`HOST:PORT/PATH`).

use crate::failure::{Failure, check_path};
use crate::path::resolve;
use crate::shell::Shell;
use crate::subtree::location::Location;

/// The connect string and the path of `HOST:PORT[,HOST:PORT..]/PATH`; `None` for a path of this
/// ensemble.
fn elsewhere(word: &str) -> Option<(&str, &str)> {
    let (servers, _) = word.split_once('/')?;
    let has_port = |server: &str| {
        server
            .rsplit_once(':')
            .is_some_and(|(_, port)| port.parse::<u16>().is_ok())
    };
    let is_list = !servers.is_empty() && servers.split(',').all(has_port);
    is_list.then(|| word.split_at(servers.len()))
}

/// Resolves a word to a path in this ensemble, or connects to the other ensemble that it names.
pub(crate) async fn of(shell: &Shell, word: &str) -> Result<Location, Failure> {
    let Some((servers, path)) = elsewhere(word) else {
        return local(shell, word);
    };

    check_path(path, false)?;
    let client = shell.connect_additional(servers, false).await?;
    Ok(Location {
        client,
        path: path.to_owned(),
        servers: servers.to_owned(),
        builder: shell.builder()?,
    })
}

/// A path in the shell's own session.
pub(crate) fn local(shell: &Shell, word: &str) -> Result<Location, Failure> {
    let path = or_here(shell, Some(word))?;
    Ok(Location {
        client: shell.client().clone(),
        path,
        servers: shell.server.clone(),
        builder: shell.builder()?,
    })
}

/// The path argument, or the current directory.
pub(crate) fn or_here(shell: &Shell, word: Option<&str>) -> Result<String, Failure> {
    let path = resolve(&shell.directory, word.unwrap_or("."));
    check_path(&path, false)?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_marks_a_path_in_another_ensemble() {
        assert_eq!(
            elsewhere("h:2181,g:2182/a/b"),
            Some(("h:2181,g:2182", "/a/b"))
        );
        for word in ["/a:1/b", "a/b", "a:x/b", "h:2181", ",/a"] {
            assert_eq!(elsewhere(word), None, "{word}");
        }
    }
}
