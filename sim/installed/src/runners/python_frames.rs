//! Finds the project's source lines in Python's tracebacks and stack dumps.

use std::path::Path;

/// If a line of output is a stack frame in the `project` directory, returns its place, such as `shop/cart.py:12`.
pub fn project_line(frame: &str, project: &Path) -> Option<String> {
    let (file, rest) = match frame.trim_start().strip_prefix("File \"") {
        Some(rest) => {
            let (file, rest) = rest.split_once("\", line ")?;
            (Path::new(file).strip_prefix(project).ok()?, rest)
        }
        // pytest prints relative paths.
        None => {
            let (file, rest) =
                frame.split_once(':').filter(|(file, _)| file.ends_with(".py") && !file.contains(' '))?;
            (Path::new(file), rest)
        }
    };
    let number: u64 = rest.split([' ', ',', ':']).next()?.parse().ok()?;
    let is_own = file.is_relative() && file.iter().all(|part| part != "site-packages" && part != "..");
    is_own.then(|| format!("{}:{number}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_frames_in_the_project_count() {
        for (frame, place) in [
            ("  File \"/shop/a/b.py\", line 12 in save", Some("a/b.py:12")),
            ("  File \"/shop/b.py\", line 12, in save", Some("b.py:12")),
            ("a/b.py:12: AssertionError", Some("a/b.py:12")),
            ("  File \"/usr/lib/queue.py\", line 12, in get", None),
            ("/usr/lib/queue.py:12: in get", None),
            ("../lib/queue.py:12: in get", None),
            (".venv/site-packages/a.py:12: in get", None),
            ("a/b.py::test_save", None),
            ("E   see b.py:12", None),
        ] {
            assert_eq!(project_line(frame, Path::new("/shop")).as_deref(), place, "{frame}");
        }
    }
}
