//! `zkSnapshotRecursiveSummaryToolkit.sh` and `oxkeeper snapshot-summary`: prints the node count
//! and size of each subtree in a snapshot.
//!
//! The output and exit codes match ZooKeeper's `SnapshotRecursiveSummary`.

use crate::console::{self, Console, Outcome, Stopped};
use crate::snapshot::walk::{Snapshot, Step, walk};
use oxkeeper_tree::Node;
use std::path::Path;
use std::process::ExitCode;

const USAGE: &str = "\
USAGE:


SnapshotRecursiveSummary  <snapshot_file>  <starting_node>  <max_depth>


snapshot_file:    path to the zookeeper snapshot
starting_node:    the path in the zookeeper tree where the traversal should begin
max_depth:        defines the depth where the tool still writes to the output. 0 means there is no depth limit, \
every non-leaf node's stats will be displayed, 1 means it will only contain the starting node's and it's children's stats, \
2 ads another level and so on. This ONLY affects the level of details displayed, NOT the calculation.";

/// Runs the tool with its command-line arguments.
pub fn run(words: Vec<String>) -> ExitCode {
    console::run(|console| summary(&words, console))
}

fn summary(words: &[String], console: &mut Console<'_>) -> Outcome {
    let usage = || Stopped::new(2, USAGE);
    let [file, start, depth] = words else {
        return Err(usage());
    };
    let depth_max: i32 = depth.parse().map_err(|_| usage())?;

    let snapshot = Snapshot::load(Path::new(file), console)?;
    let node = snapshot
        .tree
        .node(start)
        .ok_or_else(|| Stopped::uncaught(format!("{file} has no node {start}")))?;

    for Sum {
        depth,
        path,
        nodes,
        bytes,
    } in sums(node)
    {
        if depth_max == 0 || i64::from(depth_max) >= depth as i64 {
            let dashes = "--".repeat(depth);
            let path = if depth == 0 { start } else { &path };
            writeln!(
                console.out,
                "{dashes} {path}\n{dashes}   children: {nodes}\n{dashes}   data: {bytes}"
            )?;
        }
    }

    writeln!(console.out)?;
    Ok(())
}

/// The totals of a node that has children. `bytes` includes its own data.
struct Sum {
    depth: usize,
    path: String,
    nodes: u64,
    bytes: u64,
}

/// Parents first.
fn sums(start: Node<'_>) -> Vec<Sum> {
    let mut sums: Vec<Sum> = Vec::new();
    // For each node on the current path: its index in `sums`, and its totals so far.
    let mut open: Vec<(Option<usize>, u64, u64)> = Vec::new();
    for step in walk(start) {
        match step {
            Step::Enter(node, depth) => {
                let index = (node.num_children() > 0).then_some(sums.len());
                if index.is_some() {
                    sums.push(Sum {
                        depth,
                        path: node.path(),
                        nodes: 0,
                        bytes: 0,
                    });
                }
                open.push((index, 0, node.data().map_or(0, |data| data.len() as u64)));
            }
            Step::Leave(..) => {
                let (index, nodes, bytes) = open.pop().expect("it was entered");
                if let Some(index) = index {
                    sums[index].nodes = nodes;
                    sums[index].bytes = bytes;
                }
                if let Some((_, parent_nodes, parent_bytes)) = open.last_mut() {
                    *parent_nodes += nodes + 1;
                    *parent_bytes += bytes;
                }
            }
        }
    }

    sums
}
