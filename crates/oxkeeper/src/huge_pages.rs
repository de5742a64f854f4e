//! Keeps the kernel from choosing huge pages by itself, and moves a large heap to them after it has
//! grown.
//!
//! The kernel frees a killed process's memory before it closes its sockets, so the other members
//! notice a dead leader only then, and huge pages are freed much faster. `MADV_HUGEPAGE` would work
//! too, but then every partly used huge page counts in full, even in an empty server. This
//! collapses only ranges that are mostly resident, at the cost of one background copy and about a
//! tenth more memory.
//!
//! With `transparent_hugepage=always`, the kernel treats all memory as if it had that advice, and
//! also refills the gaps that the allocator has released. Only `PR_SET_THP_DISABLE` stops that for
//! mappings that do not exist yet. It forbids collapsing too, so it is lifted for each such call.

use std::collections::BTreeSet;
use std::fs::{File, read_to_string};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

const ENABLED: &str = "/sys/kernel/mm/transparent_hugepage/enabled";
const HUGE_SIZE: &str = "/sys/kernel/mm/transparent_hugepage/hpage_pmd_size";

/// How often the process size is checked. The whole tree is covered soon after a start.
const INTERVAL: Duration = Duration::from_millis(200);

/// A process this small is gone in a few milliseconds anyway.
const SMALL: u64 = 32 << 20;

/// Growth since the last pass that makes another one worthwhile.
const GROWTH: u64 = 8 << 20;

/// A range is collapsed if at most one page in this many is not resident; those pages then become
/// resident. The allocator leaves a tenth to a quarter of most ranges unused.
const UNUSED_PART: usize = 4;

/// Huge pages per call. The call does not report which ones failed and may stop at the first
/// failure, so its whole range is retried.
const BATCH_PAGES: usize = 16;

/// Bytes of `pagemap` for one page.
const ENTRY: usize = 8;

/// `libc` lacks this constant for musl.
const MADV_COLLAPSE: libc::c_int = 25;

/// Whether this process has turned huge pages off, and so may allow them again. It is false if they
/// were already off when it started, which is the operator's choice.
static MAY_ALLOW: Mutex<bool> = Mutex::new(false);

/// Call this before the heap grows.
pub(crate) fn turn_off() {
    if are_allowed() {
        *MAY_ALLOW.lock().unwrap_or_else(PoisonError::into_inner) = true;
        allow(false);
    }
}

/// Call this before an `exec`, which keeps the setting.
pub(crate) fn restore_inherited() {
    let mut may_allow = MAY_ALLOW.lock().unwrap_or_else(PoisonError::into_inner);
    if std::mem::take(&mut *may_allow) {
        prctl(libc::PR_SET_THP_DISABLE, 0);
    }
}

fn allow(is_allowed: bool) {
    let may_allow = MAY_ALLOW.lock().unwrap_or_else(PoisonError::into_inner);
    if *may_allow {
        prctl(libc::PR_SET_THP_DISABLE, (!is_allowed).into());
    }
}

fn are_allowed() -> bool {
    prctl(libc::PR_GET_THP_DISABLE, 0) == 0
}

#[allow(unsafe_code)]
fn prctl(option: libc::c_int, value: libc::c_ulong) -> libc::c_int {
    const UNUSED: libc::c_ulong = 0;
    // SAFETY: the two options that this module uses take no pointers.
    unsafe { libc::prctl(option, value, UNUSED, UNUSED, UNUSED) }
}

/// Starts the monitoring thread, unless huge pages are unsupported or disabled. It runs until the
/// process exits.
pub(crate) fn start(memory_limit: &'static AtomicU64) {
    let Some(mut heap) = Heap::open() else { return };

    let spawned = std::thread::Builder::new()
        .name("huge-pages".into())
        .spawn(move || {
            loop {
                std::thread::sleep(INTERVAL);
                // Collapsing adds up to a third, which no budget counts.
                heap.resident_max = memory_limit.load(Relaxed) / 4;
                if let Err(error) = heap.poll() {
                    allow(false);
                    tracing::debug!("no huge pages: {error}");
                    return;
                }
            }
        });
    if let Err(error) = spawned {
        tracing::debug!("no thread for huge pages: {error}");
    }
}

/// Tracks which parts of the heap are on huge pages.
struct Heap {
    statm: File,
    pagemap: File,
    page: usize,
    huge: usize,
    can_collapse: bool,
    /// The `pagemap` entries of one range.
    entries: Vec<u8>,
    /// Resident bytes at the last pass, or the minimum since then.
    resident: u64,
    resident_max: u64,
    /// The addresses of collapsed ranges.
    done: BTreeSet<usize>,
}

impl Heap {
    fn open() -> Option<Heap> {
        if read_to_string(ENABLED).ok()?.contains("[never]") {
            return None;
        }

        // An empty range tests for kernel support.
        let can_collapse = collapse(&(0..0)).is_ok();

        let huge: usize = read_to_string(HUGE_SIZE).ok()?.trim().parse().ok()?;
        let page = rustix::param::page_size();
        let statm = File::open("/proc/self/statm").ok()?;
        let pagemap = File::open("/proc/self/pagemap").ok()?;
        let entries = vec![0; huge / page * ENTRY];

        (huge > page).then_some(Heap {
            statm,
            pagemap,
            page,
            huge,
            can_collapse,
            entries,
            resident: 0,
            resident_max: u64::MAX,
            done: BTreeSet::new(),
        })
    }

    fn poll(&mut self) -> io::Result<()> {
        let resident = self.resident()?;
        if !self.can_collapse {
            // Only the kernel's own choice can give this heap huge pages.
            allow(self.has_use_and_room(resident));
        } else if self.is_due(resident) {
            self.pass()?;
        }
        Ok(())
    }

    /// The resident size in bytes.
    fn resident(&self) -> io::Result<u64> {
        let mut text = [0; 128];
        let length = self.statm.read_at(&mut text, 0)?;
        let words = std::str::from_utf8(&text[..length]).unwrap_or_default();
        let pages: u64 = words
            .split(' ')
            .nth(1)
            .and_then(|word| word.parse().ok())
            .unwrap_or(0);
        Ok(pages * self.page as u64)
    }

    /// Whether a process of this many bytes is large enough, and far from its limit.
    fn has_use_and_room(&self, resident: u64) -> bool {
        (SMALL..self.resident_max).contains(&resident)
    }

    /// Whether it has also grown by enough for another pass.
    fn is_due(&mut self, resident: u64) -> bool {
        self.resident = self.resident.min(resident);
        let due = self.has_use_and_room(resident) && resident - self.resident >= GROWTH;
        if due {
            self.resident = resident;
        }
        due
    }

    /// Collapses every range that is mostly resident, and returns their number.
    fn pass(&mut self) -> io::Result<usize> {
        let before = self.done.len();
        let huge = self.huge;
        let pages = self.huge / self.page;

        let mut run = 0..0;
        for mapping in anonymous(&read_to_string("/proc/self/maps")?) {
            let whole = mapping.start.next_multiple_of(huge)..mapping.end / huge * huge;
            for start in whole.step_by(huge) {
                if self.pages_in_use(start)? < pages - pages / UNUSED_PART {
                    self.done.remove(&start);
                } else if !self.done.contains(&start) {
                    if run.end != start || run.len() >= BATCH_PAGES * huge {
                        self.collapse_run(std::mem::replace(&mut run, start..start));
                    }
                    run.end = start + huge;
                }
            }
        }

        self.collapse_run(run);
        Ok(self.done.len().saturating_sub(before))
    }

    /// Applies to the huge page that begins at `start`.
    fn pages_in_use(&mut self, start: usize) -> io::Result<usize> {
        const PRESENT: u64 = 1 << 63;
        self.pagemap
            .read_exact_at(&mut self.entries, (start / self.page * ENTRY) as u64)?;

        let present = |entry: &&[u8; ENTRY]| u64::from_ne_bytes(**entry) & PRESENT != 0;
        let (entries, _) = self.entries.as_chunks();
        Ok(entries.iter().filter(present).count())
    }

    /// A range that fails because memory is short or it is busy is retried after further growth.
    fn collapse_run(&mut self, run: Range<usize>) {
        if run.is_empty() {
            return;
        }

        allow(true);
        let collapsed = collapse(&run);
        allow(false);
        if collapsed.is_ok() {
            self.done.extend(run.step_by(self.huge));
        }
    }
}

/// Copies a range to huge pages (`MADV_COLLAPSE`, Linux 6.1).
#[allow(unsafe_code)]
fn collapse(range: &Range<usize>) -> io::Result<()> {
    let start = std::ptr::with_exposed_provenance_mut(range.start);
    // SAFETY: this advice changes which pages hold the bytes and never the bytes, and a range that
    // is not mapped any more is an error and nothing else; so it is sound for any address.
    match unsafe { libc::madvise(start, range.len(), MADV_COLLAPSE) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// The private, writable, anonymous mappings in the text of `/proc/self/maps`.
fn anonymous(maps: &str) -> Vec<Range<usize>> {
    let hex = |text: &str| usize::from_str_radix(text, 16).ok();
    let range = |line: &str| {
        let mut words = line.split_ascii_whitespace();
        let (start, end) = words.next()?.split_once('-')?;
        let access = words.next()?;
        let inode = words.nth(2)?;
        let name = words.next().unwrap_or("");
        let heap = access == "rw-p"
            && inode == "0"
            && (name.is_empty() || name == "[heap]" || name.starts_with("[anon"));
        heap.then_some(hex(start)?..hex(end)?)
    };

    maps.lines().filter_map(range).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reports a skip to `./test`. The harness would capture `eprintln!`.
    fn skip(reason: &str) {
        io::Write::write_all(
            &mut io::stderr(),
            format!("\nskip rust: huge pages: {reason}\n").as_bytes(),
        )
        .unwrap();
    }

    #[test]
    fn finds_anonymous_mappings() {
        let maps = "00400000-00800000 r-xp 00000000 fe:00 4711 /usr/bin/oxkeeper\n\
                    01000000-01021000 rw-p 00000000 00:00 0 [heap]\n\
                    7f0000000000-7f0040000000 rw-p 00000000 00:00 0 \n\
                    7f0040000000-7f0040001000 ---p 00000000 00:00 0 \n\
                    7f0050000000-7f0050001000 rw-p 00000000 00:00 0 [anon: pool]\n\
                    7f0060000000-7f0060001000 rw-p 00001000 fe:00 4712 /usr/lib/libc.so.6\n\
                    7ffd00000000-7ffd00021000 rw-p 00000000 00:00 0 [stack]\n\
                    nonsense\n";
        let expected = [
            0x0100_0000..0x0102_1000,
            0x7f00_0000_0000..0x7f00_4000_0000,
            0x7f00_5000_0000..0x7f00_5000_1000,
        ];
        assert_eq!(anonymous(maps), expected);
    }

    #[test]
    #[ignore = "needs transparent huge pages"]
    fn memory_in_use_goes_to_huge_pages_with_its_content() {
        let Some(mut heap) = Heap::open() else {
            return skip("the kernel has disabled them");
        };

        turn_off();
        let words: Vec<u64> = (0..4u64 << 20).collect();
        let on_huge_pages = || {
            let text = read_to_string("/proc/self/smaps_rollup").unwrap();
            let line = text
                .lines()
                .find_map(|line| line.strip_prefix("AnonHugePages:"))
                .unwrap();
            line.trim()
                .trim_end_matches(" kB")
                .parse::<usize>()
                .unwrap()
                << 10
        };

        let before = on_huge_pages();
        let ranges = heap.pass().unwrap();
        assert!(!are_allowed(), "they are off again");
        match ranges {
            0 => skip("the kernel found no free one"),
            ranges => {
                let collapsed = on_huge_pages().saturating_sub(before);
                assert!(collapsed >= heap.huge, "{ranges} ranges, {collapsed} bytes");
            }
        }

        assert!(
            words
                .iter()
                .enumerate()
                .all(|(index, word)| index as u64 == *word)
        );
    }

    #[test]
    #[ignore = "needs transparent huge pages"]
    fn small_processes_and_those_that_do_not_grow_are_left_alone() {
        let Some(mut heap) = Heap::open() else {
            return skip("the kernel has disabled them");
        };

        assert!(heap.resident().unwrap() > 0, "this process has a size");
        assert!(!heap.is_due(SMALL - 1), "small");
        assert!(heap.is_due(SMALL + GROWTH), "large, and it has grown");
        assert!(!heap.is_due(SMALL + 2 * GROWTH - 1), "hardly grown since");
        assert!(heap.is_due(SMALL + 2 * GROWTH));
        assert!(!heap.is_due(SMALL), "shrunk");
        assert!(heap.is_due(SMALL + GROWTH), "grown from there");

        heap.resident_max = 2 * SMALL;
        assert!(!heap.is_due(3 * SMALL), "near the memory limit");
    }
}
