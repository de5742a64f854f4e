//! `zkSnapshotComparer.sh` and `oxkeeper snapshot-compare`: lists, by depth, the subtrees whose
//! size or node count differs between two snapshots.
//!
//! The output and exit codes match ZooKeeper's `SnapshotComparer`, including its interactive mode
//! (`-i`).

use crate::console::{self, Console, Outcome, Stopped};
use crate::java::options::{Given, Known};
use crate::snapshot::walk::{Snapshot, Step, walk};
use oxkeeper_tree::Tree;
use std::cmp::Ordering;
use std::collections::HashMap;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;
use std::time::Instant;

const OPTIONS: &[Known] = &[
    Known::value('l', "left", true),
    Known::value('r', "right", true),
    Known::value('b', "bytes", true),
    Known::value('n', "nodes", true),
    Known::flag('d', "debug"),
    Known::flag('i', "interactive"),
];

const HELP: &str = "\
usage: java -cp <classPath> org.apache.zookeeper.server.SnapshotComparer
 -b,--bytes <BYTETHRESHOLD>   (Required) The node data delta size threshold, in bytes, for printing the node.
 -d,--debug                   Use debug output.
 -i,--interactive             Enter interactive mode.
 -l,--left <LEFT>             (Required) The left snapshot file.
 -n,--nodes <NODETHRESHOLD>   (Required) The descendant node delta size threshold, in nodes, for printing the node.
 -r,--right <RIGHT>           (Required) The right snapshot file.
";

const PROMPT: &str = "\
- Press enter to move to print current depth layer;
- Type a number to jump to and print all nodes at a given depth;
- Enter an ABSOLUTE path to print the immediate subtree of a node. Path must start with '/'.
";

/// Runs the tool with its command-line arguments.
pub fn run(words: Vec<String>) -> ExitCode {
    console::run(|console| comparer(&words, console))
}

fn comparer(words: &[String], console: &mut Console<'_>) -> Outcome {
    let given = match Given::parse(OPTIONS, words) {
        Ok(given) => given,
        Err(error) => {
            writeln!(console.err, "{error}")?;
            write!(console.out, "{HELP}")?;
            return Err(Stopped::new(2, ""));
        }
    };

    let value = |option| given.value(option).expect("it is required");
    let number = |option| -> Result<i64, Stopped> {
        let text = value(option);
        let parsed = text.parse::<i32>();
        Ok(parsed
            .map_err(|_| Stopped::uncaught(format!("-{option} {text}: expected a whole number")))?
            .into())
    };
    let bytes = number('b')?;
    let nodes = number('n')?;
    writeln!(console.out, "Successfully parsed options!")?;

    let left = load(value('l'), console)?;
    let right = load(value('r'), console)?;
    write!(console.out, "{}\n{}\n", left.overview(), right.overview())?;

    let is_interactive = given.has('i');
    let comparison = Comparison {
        left,
        right,
        bytes,
        nodes,
        is_detailed: given.has('d') || is_interactive,
        debug: given.has('d'),
    };

    if is_interactive {
        comparison.run_interactive(console)?;
    } else {
        comparison.write_limits(console.out)?;
        (0..comparison.depths())
            .try_for_each(|depth| comparison.write_depth(depth, console.out))?;
    }

    writeln!(console.out, "All layers compared.")?;
    Ok(())
}

fn load(name: &str, console: &mut Console<'_>) -> Result<Sums, Stopped> {
    let path = Path::new(name);
    let started = Instant::now();
    let snapshot = Snapshot::load(path, console)?;
    let seconds = started.elapsed().as_secs_f64();
    let started = Instant::now();
    let file = path.file_name().unwrap_or_default().to_string_lossy();
    writeln!(
        console.out,
        "Deserialized snapshot in {file} in {seconds:.6} seconds"
    )?;
    let sums = Sums::of(&snapshot.tree);
    writeln!(
        console.out,
        "Processed data tree in {:.6} seconds",
        started.elapsed().as_secs_f64()
    )?;
    Ok(sums)
}

/// The totals of a node's subtree.
struct Sum {
    /// The path; "" for the root.
    label: String,
    /// Includes the node's own data.
    bytes: i64,
    /// The number of descendants.
    nodes: i64,
}

/// The totals of all nodes in a snapshot, by depth and then by label.
struct Sums {
    by_depth: Vec<Vec<Sum>>,
    /// The depth and index of each label.
    positions: HashMap<String, (usize, usize)>,
}

impl Sums {
    fn of(tree: &Tree) -> Sums {
        let mut by_depth: Vec<Vec<Sum>> = Vec::new();
        // For each node on the current path: its bytes and descendants so far.
        let mut open: Vec<(i64, i64)> = Vec::new();
        for step in walk(tree.node("/").expect("every tree has a root")) {
            match step {
                Step::Enter(node, _) => {
                    open.push((node.data().map_or(0, |data| data.len() as i64), 0))
                }
                Step::Leave(node, depth) => {
                    let (bytes, nodes) = open.pop().expect("it was entered");
                    if let Some((parent_bytes, parent_nodes)) = open.last_mut() {
                        *parent_bytes += bytes;
                        *parent_nodes += nodes + 1;
                    }

                    let label = if depth == 0 {
                        String::new()
                    } else {
                        node.path()
                    };
                    by_depth.resize_with(by_depth.len().max(depth + 1), Vec::new);
                    by_depth[depth].push(Sum {
                        label,
                        bytes,
                        nodes,
                    });
                }
            }
        }

        by_depth
            .iter_mut()
            .for_each(|sums| sums.sort_by(|a, b| order(&a.label, &b.label)));
        let positions = by_depth.iter().enumerate().flat_map(|(depth, sums)| {
            sums.iter()
                .enumerate()
                .map(move |(at, sum)| (sum.label.clone(), (depth, at)))
        });
        Sums {
            positions: positions.collect(),
            by_depth,
        }
    }

    fn overview(&self) -> String {
        let count = self.positions.len();
        let bytes = self.by_depth[0][0].bytes;
        let mut text = format!(
            "Node count: {count}\nTotal size: {bytes}\nMax depth: {}\n",
            self.by_depth.len()
        );
        for (depth, sums) in self.by_depth.iter().enumerate() {
            text.push_str(&format!(
                "Count of nodes at depth {depth}: {}\n",
                sums.len()
            ));
        }
        text
    }

    fn at_depth(&self, depth: usize) -> Vec<&Sum> {
        self.by_depth
            .get(depth)
            .map_or_else(Vec::new, |sums| sums.iter().collect())
    }

    /// The children of a node, or `None` if it does not exist.
    fn children(&self, path: &str) -> Option<Vec<&Sum>> {
        let (depth, _) = self.positions.get(path)?;
        let is_child = |sum: &&Sum| {
            sum.label
                .rsplit_once('/')
                .is_some_and(|(parent, _)| parent == path)
        };
        Some(
            self.at_depth(depth + 1)
                .into_iter()
                .filter(is_child)
                .collect(),
        )
    }
}

/// Compares by UTF-16 code units, as Java does.
fn order(a: &str, b: &str) -> Ordering {
    a.encode_utf16().cmp(b.encode_utf16())
}

struct Comparison {
    left: Sums,
    right: Sums,
    /// A difference is shown if it exceeds either threshold.
    bytes: i64,
    nodes: i64,
    /// Also print a line for differences within the thresholds.
    is_detailed: bool,
    debug: bool,
}

impl Comparison {
    fn depths(&self) -> usize {
        self.left.by_depth.len().max(self.right.by_depth.len())
    }

    fn write_limits(&self, out: &mut dyn Write) -> io::Result<()> {
        let bytes = self.bytes;
        let nodes = self.nodes;
        writeln!(
            out,
            "Printing analysis for nodes difference larger than {bytes} bytes or node count \
             difference larger than {nodes}."
        )
    }

    fn write_depth(&self, depth: usize, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "Analysis for depth {depth}")?;
        self.write_pairs(&self.left.at_depth(depth), &self.right.at_depth(depth), out)
    }

    /// Prompts for what to show next, until the last depth has been shown.
    fn run_interactive(&self, console: &mut Console<'_>) -> Outcome {
        let mut depth = 0;
        let last = self.depths() - 1;
        while depth <= last {
            write!(console.out, "Current depth is {depth}\n{PROMPT}")?;
            console.out.flush()?;

            let mut line = String::new();
            if console
                .input
                .read_line(&mut line)
                .map_err(Stopped::uncaught)?
                == 0
            {
                return Err(Stopped::uncaught(
                    "the input ended before all depths were shown",
                ));
            }

            let input = line.trim_end_matches(['\n', '\r']);
            self.write_limits(console.out)?;
            if input.is_empty() {
                self.write_depth(depth, console.out)?;
                depth += 1;
            } else if input.starts_with('/') {
                self.write_children(input, console.out)?;
            } else if let Ok(wanted) = input.parse::<i32>() {
                let Some(wanted) = usize::try_from(wanted)
                    .ok()
                    .filter(|wanted| *wanted <= last)
                else {
                    writeln!(console.out, "Depth must be in range [0, {last}]")?;
                    continue;
                };
                depth = wanted;
                self.write_depth(depth, console.out)?;
            } else {
                writeln!(
                    console.out,
                    "Input {input} is not valid. Depth must be in range [0, {last}]. Path must be \
                     an absolute path which starts with '/'."
                )?;
            }

            writeln!(console.out)?;
        }
        Ok(())
    }

    fn write_children(&self, path: &str, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "Analysis for node {path}")?;
        match (self.left.children(path), self.right.children(path)) {
            (None, None) => writeln!(
                out,
                "Path {path} is neither found in left tree nor right tree."
            ),
            (left, right) => {
                self.write_pairs(&left.unwrap_or_default(), &right.unwrap_or_default(), out)
            }
        }
    }

    /// Merges two sorted lists and prints their differences.
    fn write_pairs(&self, left: &[&Sum], right: &[&Sum], out: &mut dyn Write) -> io::Result<()> {
        let mut left = left.iter().peekable();
        let mut right = right.iter().peekable();
        loop {
            let order = match (left.peek(), right.peek()) {
                (None, None) => return Ok(()),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some(a), Some(b)) => {
                    let order = order(&a.label, &b.label);
                    if self.debug {
                        let which = match order {
                            Ordering::Less => "left is less",
                            Ordering::Equal => "same",
                            Ordering::Greater => "right is less",
                        };
                        writeln!(out, "Comparing {} to {}\n{which}", a.label, b.label)?;
                    }
                    order
                }
            };

            let one = if order.is_le() { left.next() } else { None };
            let other = if order.is_ge() { right.next() } else { None };
            match (one, other) {
                (Some(one), Some(other)) => self.write_both(one, other, out)?,
                (Some(one), None) => self.write_single("left", one, out)?,
                (None, Some(other)) => self.write_single("right", other, out)?,
                (None, None) => unreachable!("one side always advances"),
            }
        }
    }

    fn write_single(&self, side: &str, sum: &Sum, out: &mut dyn Write) -> io::Result<()> {
        let Sum {
            label,
            bytes,
            nodes,
        } = sum;
        if *bytes > self.bytes || *nodes > self.nodes {
            let found = format!("Node {label} found only in {side} tree.");
            return writeln!(
                out,
                "{found} Descendant size: {bytes}. Descendant count: {nodes}"
            );
        }

        if self.is_detailed {
            writeln!(out, "Filtered {side} node {label} of size {bytes}")
        } else {
            Ok(())
        }
    }

    fn write_both(&self, left: &Sum, right: &Sum, out: &mut dyn Write) -> io::Result<()> {
        let label = &left.label;
        let bytes = right.bytes - left.bytes;
        let nodes = right.nodes - left.nodes;
        if bytes.abs() > self.bytes || nodes.abs() > self.nodes {
            return writeln!(
                out,
                "Node {label} found in both trees. Delta: {bytes} bytes, {nodes} descendants"
            );
        }

        if self.is_detailed {
            let left = left.bytes;
            let right = right.bytes;
            writeln!(
                out,
                "Filtered node {label} of left size {left}, right size {right}"
            )
        } else {
            Ok(())
        }
    }
}
