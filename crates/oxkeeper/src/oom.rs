//! Protects a server from a tool that loads a second tree in the same container.

/// Makes Linux kill this process first when memory runs out. It would otherwise choose the largest, which is the server.
pub fn prefer_as_victim() {
    // Other systems have no such file, and a sandbox may deny it.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
}
